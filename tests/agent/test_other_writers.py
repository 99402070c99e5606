"""A database starts only after its container by `docker compose up` has ended."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import (
    LABEL_CLUSTER,
    LABEL_OWNER,
    LABEL_REPLICA,
    LABEL_TASK,
    Owner,
    own_volumes,
)
from agent.runtime.containers.images import Images
from agent.runtime.containers.other_writers import OtherWriters
from orb.spec import Mount, MountKind, VolumeSpec
from orb.volumes import nameless
from tests.agent.builders import an_assignment
from tests.agent.test_docker_volumes import Left
from tests.factories import a_replica_key, a_task_spec, a_volume

OWNER = Owner("cluster", "n1")
NAMED = replace(a_volume(), volume=VolumeSpec(name="data", outside_name="shop_data"))
EXTERNAL = replace(a_volume(), volume=VolumeSpec(name="shop_data", external=True))
BIND = Mount(kind=MountKind.BIND, source="/srv/db/", target="/data")
BOUND = {"Type": "bind", "Source": "/srv/db", "Destination": "/data", "RW": True}
MOUNTED = {"Type": "volume", "Name": "shop_data", "Source": "/x", "Destination": "/data"}
WRITTEN = MOUNTED | {"RW": True}
COMPOSE = {"com.docker.compose.service": "web", "com.docker.compose.oneoff": "False"}
IMAGE = {"Entrypoint": ["entry.sh"], "Cmd": ["db"]}
FOLDER = {"type": "none", "o": "bind", "device": "/srv/db"}
SHARE = {"type": "nfs", "o": "addr=192.0.2.1,rw", "device": ":/db"}
MEMORY = {"type": "tmpfs", "device": "tmpfs"}


class Beside(Left):
    """An engine with one container, and the volume shop_data with these *options*."""

    def __init__(self, container: Mapping[str, Any], options: Mapping[str, str] | None) -> None:
        super().__init__(Path("nowhere"))
        self.containers = [{**container, "Id": "1", "Image": "sha256:1", "ImageID": "sha256:1"}]
        self.answers = {
            "inspect_container": {**container, "Config": container, "Name": "/shop-db-1"},
            "inspect_image": {
                "Id": "sha256:2",
                "Config": IMAGE | {"Labels": container.get("LabelsOfImage")},
            },
            "inspect_volume": {"Driver": "local", "Mountpoint": "/x", "Options": options},
        }

    async def read(self, call: Callable[..., Any], *given: Any, **options: Any) -> Any:
        if call.__name__ == "containers":
            states = options["filters"]["status"] if options.get("all") else ["running"]
            listed = (one | {"State": one.get("ListedAs", "running")} for one in self.containers)
            names = options["filters"].get("volume")
            having = (
                one
                for one in listed
                if names is None or any(mount.get("Name") in names for mount in one["Mounts"])
            )
            return [one for one in having if one["State"] in states]
        if call.__name__ == "inspect_container" and "Fails" in self.containers[0]:
            raise self.containers[0]["Fails"]
        if call.__name__ == "inspect_volume" and given != ("shop_data",):
            raise docker.errors.NotFound("no such volume")
        return self.answers.get(call.__name__) or await super().read(call)


def refused(
    mount: Mount,
    data: str = "/data",
    options: Mapping[str, str] | None = None,
    command: tuple[str, ...] | None = None,
    others: tuple[Mount, ...] = (),
    entrypoint: tuple[str, ...] | None = None,
    **changes: Any,
) -> str:
    """Why a task does not start beside a container with both mounts; empty if it does."""
    found = {"Image": "app:v0", "Labels": {}, "Mounts": [WRITTEN, BOUND], "HostConfig": {}}
    engine = Beside(IMAGE | found | {"State": {"Running": True}} | changes, options)
    spec = a_task_spec(image="app:v1", mounts=(mount, *others))
    container = replace(spec.container, command=command, entrypoint=entrypoint)
    task = an_assignment(spec=replace(spec, container=container))
    try:
        asyncio.run(OtherWriters(engine, OWNER, Images(engine)).refuse(task, (data,)))
    except RuntimeFailure as failure:
        return str(failure) if failure.temporary else f"for good: {failure}"
    return ""


def with_options(options: Mapping[str, str], name: str = "") -> Mount:
    volume = VolumeSpec(name="data", driver_opts=options, outside_name=name)
    return replace(a_volume(), volume=volume)


@pytest.mark.parametrize("mount", [NAMED, EXTERNAL, BIND])
def test_two_of_one_program_do_not_write_to_one_folder(mount: Mount) -> None:
    place = "/srv/db" if mount is BIND else "shop_data"
    why = (
        f"the container shop-db-1 on this node still writes to {place}, and two would damage the "
        "data; `docker stop shop-db-1 && docker rm shop-db-1` there ends it, the data stays"
    )
    assert refused(mount) == why
    assert refused(mount, Image="built-by-compose", Labels=COMPOSE) == why
    assert refused(mount, Image="docker.io/library/app") == why
    assert refused(mount, ListedAs="created") == why, "it has started on a full disk"
    assert not refused(mount, ListedAs="created", State={"Running": False})

    assert not refused(mount, Image="backup")
    assert not refused(mount, State={"Running": False}), "a full disk has kept it in the list"
    assert not refused(mount, Mounts=[BOUND | {"Source": "/srv/other"}])
    assert not refused(mount, Mounts=[MOUNTED | {"RW": False}])
    assert not refused(mount, Labels={LABEL_CLUSTER: "cluster"})
    assert not refused(mount, data="/other"), "files that programs may share"
    assert not refused(replace(mount, read_only=True))
    assert not refused(a_volume()), "that is another volume"


@pytest.mark.parametrize(
    ("mount", "key"),
    [
        (a_volume(), "data"),
        (Mount(kind=MountKind.ANONYMOUS, target="/data"), None),
        (replace(a_volume(), source="logs", target="/logs"), None),  # the image declares /data
    ],
)
def test_a_database_waits_for_compose_on_a_volume_that_orb_has_named(mount, key):
    name = OWNER.volume("default", "shop", key or nameless(an_assignment().replica, "/data"))
    theirs = {"Mounts": [WRITTEN | {"Name": name}]}
    assert refused(mount, **theirs).startswith(
        f"the container shop-db-1 on this node still writes to {name}, "
    )
    assert not refused(mount, Image="backup", **theirs)
    shells = theirs | {"command": ("sh", "-c", "exec db"), "Cmd": ["sh", "-c", "backup"]}
    assert (refused(mount, **shells), bool(refused(mount, Labels=COMPOSE, **shells))) == ("", True)
    assert refused(mount, **shells | {"Cmd": ["sh", "-c", "exec db"]}), "the task's own command"
    assert not refused(mount, Labels={LABEL_CLUSTER: "cluster"}, **theirs)
    assert not refused(mount, Mounts=[MOUNTED | {"Name": name, "RW": False}])


def test_a_damaged_container_that_has_never_started_does_not_keep_the_database_down() -> None:
    damaged, slow = RuntimeFailure("no such file"), RuntimeFailure("no answer", temporary=True)
    assert not refused(NAMED, ListedAs="created", Fails=damaged)
    assert refused(NAMED, ListedAs="created", Fails=slow) == "no answer"
    assert refused(NAMED, Fails=damaged) == "for good: no such file"


def test_another_program_of_the_image_does_not_keep_the_database_down() -> None:
    by_run = COMPOSE | {"com.docker.compose.oneoff": "True"}
    assert not refused(NAMED, Cmd=["backup", "--daily"])
    assert not refused(NAMED, Cmd=["sh"], Labels=by_run)
    assert not refused(NAMED, Entrypoint=["/cron.sh"], Cmd=None)
    assert not refused(NAMED, command=("backup",)), "nor does the database keep the backup down"

    assert refused(NAMED, Cmd=["--config=/etc/db"], command=("/bin/db", "--fast"))
    assert refused(NAMED, Entrypoint=["db"], Cmd=None, Labels=by_run)
    assert refused(NAMED, Cmd=["sh", "-c", "db"], command=("sh", "-c", "db -v"))
    assert refused(NAMED, Cmd=["sh", "-c", "db"], Labels=COMPOSE)


def test_data_may_be_in_a_folder_below_the_volume_of_the_image() -> None:
    def below(target: str, *others: Mount) -> str:
        mount = replace(BIND, target=target)
        theirs = [BOUND | {"Destination": target}]
        return refused(mount, others=others, Mounts=theirs, Env=[f"PGDATA={target}"])

    assert below("/data/pgdata") == refused(BIND)
    anonymous = replace(a_volume(), source=nameless(a_replica_key(), "/data"), target="/data")
    assert below("/data/pgdata", anonymous) == refused(BIND)

    assert not below("/database")
    assert not below("/data/.ssh", replace(a_volume(), target="/data")), "its data is elsewhere"


def test_a_file_below_the_volume_of_the_image_may_be_shared(tmp_path: Path) -> None:
    (file := tmp_path / "settings").touch()
    theirs = BOUND | {"Source": str(file), "Destination": "/data/settings"}
    mount = replace(BIND, source=str(file), target="/data/settings")
    assert not refused(mount, Mounts=[theirs], Env=["SETTINGS=/data/settings"])


def test_unrelated_containers_of_one_image_may_share_a_folder_below_its_volume() -> None:
    """Such as two sites with common plugins."""

    def beside(**changes: Any) -> str:
        theirs = [BOUND | {"Destination": "/data/one"}]
        return refused(replace(BIND, target="/data/one"), Mounts=theirs, **changes)

    assert not beside(Env=["HOME=/data", "A=/data/one2", "B=/other/data/one"])
    assert not beside(Labels=COMPOSE | {"com.docker.compose.project": "blog"})

    assert beside(Labels=COMPOSE | {"com.docker.compose.project": "shop"})
    assert beside(Labels={"com.docker.swarm.service.name": "shop_web"})
    assert beside(Env=["PGDATA=/data/one/18"])
    assert beside(Cmd=["db", "--datadir=/data/one/"])
    assert beside(Cmd=["db", "--dbpath", "/data/one"])


def test_folders_for_temporary_files_and_logs_may_be_shared() -> None:
    logs = replace(BIND, target="/var/log")
    assert not refused(logs, data="/var/log", Mounts=[BOUND | {"Destination": "/var/log"}])


def test_different_folders_of_one_volume_are_different_data() -> None:
    theirs = {"Mounts": [{"Target": "/data", "VolumeOptions": {"Subpath": "old"}}]}
    assert not refused(replace(NAMED, subpath="new"), HostConfig=theirs)
    assert refused(replace(NAMED, subpath="old"), HostConfig=theirs)


@pytest.mark.parametrize("name", ["", "another"])
def test_volumes_with_different_names_may_lead_to_the_same_data(name: str) -> None:
    assert refused(with_options(FOLDER, name), options=FOLDER, Mounts=[WRITTEN])
    assert refused(with_options(FOLDER, name), Mounts=[BOUND])
    assert refused(with_options(SHARE, name), options=SHARE)

    assert not refused(with_options(FOLDER | {"device": "/srv/new"}, name), options=FOLDER)
    assert not refused(with_options(SHARE | {"o": "addr=192.0.2.2,rw"}, name), options=SHARE)
    assert not refused(with_options(MEMORY, name), options=MEMORY)


def test_a_volume_of_a_plugin_is_known_by_its_name() -> None:
    assert refused(EXTERNAL, Mounts=[WRITTEN | {"Driver": "cloud"}])
    assert not refused(EXTERNAL, Mounts=[WRITTEN | {"Driver": "cloud", "Name": "other"}])


def test_a_bind_may_lead_to_the_data_of_a_volume_or_through_a_link(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to("/srv")
    assert refused(BIND, options=FOLDER, Mounts=[WRITTEN])
    assert refused(replace(BIND, source="/x"), Mounts=[WRITTEN])
    assert refused(replace(BIND, source=f"{tmp_path}/link/db"), Mounts=[BOUND])


def test_a_service_of_swarm_must_be_removed_because_its_container_would_return() -> None:
    assert refused(NAMED, Labels={"com.docker.swarm.service.name": "shop_db"}) == (
        "the container shop-db-1 on this node still writes to shop_data, and two would damage the "
        "data; `docker service rm shop_db` on a manager ends it, but deletes its anonymous volumes "
        "unless you first run `docker create --volumes-from shop-db-1 app:v0 true` on this node"
    )


def test_a_container_that_is_removed_when_it_stops_would_take_its_data_along() -> None:
    assert refused(NAMED, HostConfig={"AutoRemove": True}) == (
        "the container shop-db-1 on this node still writes to shop_data, and two would damage the "
        "data; `docker stop shop-db-1 && docker rm shop-db-1` there ends it, but deletes its "
        "anonymous volumes unless you first run `docker create --volumes-from shop-db-1 app:v0 "
        "true` on this node"
    )


def test_a_committed_copy_of_a_task_is_another_writer() -> None:
    labels = {LABEL_CLUSTER: OWNER.cluster, LABEL_OWNER: OWNER.label, LABEL_TASK: "1"}
    assert refused(BIND, Image="app:debug", Labels=labels, LabelsOfImage=labels) == (
        "the container shop-db-1 on this node still writes to /srv/db, and two would damage the "
        "data; `docker stop shop-db-1 && docker rm shop-db-1` there ends it, the data stays"
    )
    assert not refused(BIND, Image="app:debug", Labels=labels)


@pytest.mark.parametrize(
    ("changes", "is_refused"),
    [
        ({"Image": "rescue", "Labels": {LABEL_REPLICA: "default/shop/web/2"}}, True),
        (
            {"Image": "rescue", "Labels": {LABEL_REPLICA: "default/shop/web/2"}, "Cmd": ["sh"]},
            False,
        ),
        ({"Image": "rescue", "Labels": {LABEL_REPLICA: "default/shop/backup/1"}}, False),
        ({"Image": "sha256:2"}, True),
        ({"Image": "sha256:3"}, False),
    ],
)
def test_the_program_of_a_task_is_known_under_another_name_of_its_image(changes, is_refused):
    assert ("still writes to /srv/db" in refused(BIND, **changes)) is is_refused


def test_a_volume_of_orb_does_not_hide_the_writer_of_a_bound_folder():
    below = replace(BIND, target="/data/db")
    theirs = {"Mounts": [BOUND | {"Destination": "/data/db"}], "Env": ["PGDATA=/data/db"]}
    assert "still writes to /srv/db" in refused(below, **theirs)


def test_a_volume_is_found_under_the_name_that_it_has_kept():
    def names(app):
        return replace(own_volumes(OWNER, app), name=lambda _: "kept")

    found = {"Image": "app", "Labels": {}, "HostConfig": {}, "State": {"Running": True}}
    engine = Beside(IMAGE | found | {"Mounts": [WRITTEN | {"Name": "kept"}]}, None)
    task = an_assignment(spec=a_task_spec(image="app:v1", mounts=(a_volume(),)))
    with pytest.raises(RuntimeFailure, match="still writes to kept"):
        asyncio.run(OtherWriters(engine, OWNER, Images(engine), names).refuse(task, ("/data",)))


@pytest.mark.parametrize(("script", "is_refused"), [("/start.sh", True), ("/backup.sh", False)])
def test_a_twin_with_its_shell_in_the_entrypoint_is_no_backup(script, is_refused):
    name = OWNER.volume("default", "shop", "data")
    theirs = {"Entrypoint": ["bash", script], "Cmd": None, "Mounts": [WRITTEN | {"Name": name}]}
    assert bool(refused(a_volume(), entrypoint=("bash", "/start.sh"), **theirs)) is is_refused
