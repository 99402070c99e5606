"""Which volumes are remembered, and what becomes of data that an engine keeps."""

import asyncio
import datetime as dt
import shutil
from asyncio import run
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import docker
import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.anonymous_volumes import nameless_data
from agent.runtime.containers.body import (
    LABEL_OWNER,
    LABEL_REPLICA,
    LABEL_TASK,
    Owner,
    volume_labels,
)
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.volumes import Volumes
from orb.ids import ReplicaKey
from orb.spec import ContainerSpec, TaskSpec, VolumeSpec
from orb.volumes import VOLUMES_FOLDER, nameless
from tests.agent.builders import an_assignment
from tests.factories import a_grant, a_task_spec, a_volume

OWNER = Owner("cluster", "n1")


class Left(Engine):
    """An engine with a volume that an older agent has made."""

    def __init__(self, root: Path) -> None:
        self.host = "unix:///nowhere"
        self.root = root
        labels = volume_labels(OWNER, "default", "shop", "data")
        self.volumes = [{"Name": "v", "Labels": labels}]
        self.containers: list[Mapping[str, Any]] = []

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url=self.host, version="1.41")

    async def read(self, call: Callable[..., Any], *_: Any, **__: Any) -> Any:
        match call.__name__:
            case "volumes":
                return {"Volumes": self.volumes}
            case "containers":
                return self.containers
            case "inspect_volume" | "inspect_image":
                raise docker.errors.NotFound("there is none")
        assert call.__name__ == "info"
        return {"DockerRootDir": str(self.root)}

    async def change(self, call: Callable[..., Any], *given: Any, **_: Any) -> Any:
        assert call.__name__ == "create_volume"
        return {"Mountpoint": given[2]["device"]}


def test_a_full_disk_hides_no_volume_and_the_book_is_written_once_there_is_room(
    tmp_path: Path,
) -> None:
    book, full = tmp_path / "volumes.json", tmp_path / "volumes.new"
    volumes = Volumes(Left(tmp_path), OWNER, book)
    full.mkdir()  # the disk takes nothing

    assert run(volumes.here()) == ["default.shop.data"]
    assert not book.exists()

    full.rmdir()
    assert run(volumes.here()) == ["default.shop.data"]
    assert book.read_text() == '{"v":"default.shop.data"}'


def test_a_folder_that_cannot_be_made_is_no_error_of_the_agent(tmp_path: Path) -> None:
    (tmp_path / VOLUMES_FOLDER).touch()
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))
    with pytest.raises(RuntimeFailure) as caught:
        run(Volumes(Left(tmp_path), OWNER, None).have(task))
    why = f"[Errno 17] File exists: '{tmp_path / VOLUMES_FOLDER}'"
    told = f"cannot make the folder of a volume: {why}"
    assert (str(caught.value), caught.value.no_room) == (told, False)


def test_another_node_may_have_an_external_volume(tmp_path: Path) -> None:
    there = VolumeSpec(name="data", external=True, outside_name="pgdata")
    mount = replace(a_volume(), volume=there)
    with pytest.raises(RuntimeFailure) as caught:
        run(
            Volumes(Left(tmp_path), OWNER, None).have(
                an_assignment(spec=a_task_spec(mounts=(mount,)))
            )
        )
    told = "the external volume pgdata is not on this node"
    assert (str(caught.value), caught.value.path_missing) == (told, True)


def a_container(identity: str, created: int, data: Path) -> Mapping[str, Any]:
    """As an older agent has made it: the engine has named the volume."""
    data.mkdir()
    (data / "rows").write_text(identity)
    mount = {
        "Type": "volume",
        "Name": identity * 64,
        "Source": str(data),
        "Destination": "/var/lib/db",
    }
    labels = {LABEL_OWNER: OWNER.label, LABEL_REPLICA: "default/shop/db/1"}
    return {"Id": identity, "ImageID": "i", "Created": created, "Labels": labels, "Mounts": [mount]}


class Damaged(Left):
    """An engine that lists its containers but cannot inspect them."""

    async def read(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ == "inspect_container":
            raise RuntimeFailure("RWLayer of container is unexpectedly nil", status=500)
        if volume := more.get("filters", {}).get("volume"):
            return [each for each in self.containers if each["Mounts"][0]["Name"] == volume]
        return await super().read(call, *given, **more)


@pytest.mark.parametrize("is_on_another_disk", [False, True])
def test_data_that_would_be_deleted_with_the_last_container_of_its_replica_is_kept(
    tmp_path: Path, *, is_on_another_disk: bool
) -> None:
    elsewhere = TemporaryDirectory(dir="/dev/shm" if is_on_another_disk else tmp_path)  # noqa: S108 - a disk of its own
    with elsewhere as disk:
        engine = Damaged(tmp_path)
        old = a_container("a", 1, Path(disk, "old"))
        new = a_container("b", 2, Path(disk, "new"))
        engine.containers = [new, old]
        volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")

        run(volumes.rescue(old))
        assert list(tmp_path.glob(f"{VOLUMES_FOLDER}/*/rows")) == []

        run(volumes.rescue(new))
        (kept,) = tmp_path.glob(f"{VOLUMES_FOLDER}/*/rows")
        assert kept.read_text() == "b"
        volume = nameless(ReplicaKey("default", "shop", "db", 1), "/var/lib/db")
        assert run(volumes.here()) == ["default.shop.data", f"default.shop.{volume}"]


def test_the_data_of_the_last_task_is_kept_although_the_clock_was_set_back(tmp_path: Path) -> None:
    """Else a database continued with the data of an earlier task, and its own were deleted."""
    old, new = a_container("a", 3_600, tmp_path / "old"), a_container("b", 2, tmp_path / "new")
    old["Labels"][LABEL_TASK], new["Labels"][LABEL_TASK] = "9", "10"
    engine = Damaged(tmp_path)
    engine.containers = [old, new]
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")

    for container in (old, new):
        run(volumes.rescue(container))

    assert [each.read_text() for each in tmp_path.glob(f"{VOLUMES_FOLDER}/*/rows")] == ["b"]


class Ending(Damaged):
    """An engine that ends before it creates a volume."""

    async def change(self, call: Callable[..., Any], *_: Any, **__: Any) -> Any:
        raise RuntimeFailure(f"no answer to {call.__name__}", temporary=True)


def test_kept_data_is_reported_although_its_first_rescue_was_broken_off(tmp_path: Path) -> None:
    old = a_container("a", 1, tmp_path / "old")
    ending, engine = Ending(tmp_path), Damaged(tmp_path)
    ending.containers = engine.containers = [old]
    with pytest.raises(RuntimeFailure, match="create_volume"):
        run(Volumes(ending, OWNER, tmp_path / "volumes.json").rescue(old))

    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")
    run(volumes.rescue(old))

    volume = nameless(ReplicaKey("default", "shop", "db", 1), "/var/lib/db")
    assert run(volumes.here()) == ["default.shop.data", f"default.shop.{volume}"]


def test_a_removal_and_a_start_do_not_copy_the_same_data_at_once(tmp_path: Path) -> None:
    with TemporaryDirectory(dir="/dev/shm") as disk:
        engine, old = Damaged(tmp_path), a_container("a", 1, Path(disk, "old"))
        engine.containers = [{**old, "State": "exited"}]
        volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")
        task = replace(an_assignment(), replica=ReplicaKey("default", "shop", "db", 1))

        async def both() -> None:
            start = volumes.with_nameless(task, ["/var/lib/db"], ())
            await asyncio.gather(volumes.rescue(old), start)

        run(both())

    assert [each.name for each in tmp_path.glob(f"{VOLUMES_FOLDER}/*/*")] == ["rows"]


class Outdated(Damaged):
    """An engine whose disk was full: its list need not show that a container has ended."""

    runs: bool | None = None

    async def read(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ == "inspect_container" and self.runs is not None:
            return {"State": {"Running": self.runs}, "HostConfig": {}}
        return await super().read(call, *given, **more)


@pytest.mark.parametrize(("runs", "files"), [(False, ["rows"]), (True, []), (None, [])])
def test_a_task_gets_the_data_of_an_ended_container_that_is_listed_as_running(
    tmp_path: Path, *, runs: bool | None, files: list[str]
) -> None:
    engine = Outdated(tmp_path)
    engine.containers = [{**a_container("a", 1, tmp_path / "old"), "State": "running"}]
    engine.runs = runs
    task = replace(an_assignment(), replica=ReplicaKey("default", "shop", "db", 1))

    run(Volumes(engine, OWNER, None).with_nameless(task, ["/var/lib/db"], ()))

    assert [each.name for each in tmp_path.glob(f"{VOLUMES_FOLDER}/*/*")] == files


class Elsewhere(Left):
    """An engine whose folders the agent does not see, with a volume from when it did."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.host = "tcp://192.0.2.1:2375"

    async def read(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ != "inspect_volume":
            return await super().read(call, *given, **more)
        labels = volume_labels(OWNER, "default", "shop", "data")
        device = str(self.root / VOLUMES_FOLDER / given[0])
        options = {"device": device}
        return {"Name": given[0], "Driver": "local", "Labels": labels, "Options": options}


def test_a_volume_is_used_where_only_the_engine_sees_its_folder(tmp_path: Path) -> None:
    volumes = Volumes(Elsewhere(tmp_path), OWNER, tmp_path / "volumes.json")

    run(volumes.have(an_assignment(spec=a_task_spec(mounts=(a_volume(),)))))

    name = OWNER.volume("default", "shop", "data")
    assert run(volumes.here()) == ["default.shop.data"]
    assert name in (tmp_path / "volumes.json").read_text()


def test_the_longest_names_still_make_a_folder(tmp_path: Path) -> None:
    owner, replica = Owner("c" * 12, "n" * 63), ReplicaKey("e" * 63, "a" * 63, "s" * 63, 9_999)
    folders = [f"/var/lib/{'x' * 99}{end}" for end in "ab"]

    names = [owner.volume("e" * 63, "a" * 63, nameless(replica, each)) for each in folders]

    for name, folder in zip(names, folders, strict=True):
        (tmp_path / name).mkdir()
        assert name.endswith(nameless(replica, folder))


class Pruned(Left):
    """An engine that has created an empty volume with the name of one that was pruned."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.there = {OWNER.volume("default", "shop", "data"): root / "volumes" / "_data"}
        self.is_in_use = False

    async def read(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ != "inspect_volume" or given[0] not in self.there:
            return await super().read(call, *given, **more)
        return {"Name": given[0], "Options": None, "Mountpoint": str(self.there[given[0]])}

    async def change(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ != "remove_volume":
            self.there[given[0]] = Path(given[2]["device"])
            return await super().change(call, *given, **more)
        if self.is_in_use:
            raise RuntimeFailure("volume is in use", status=409)
        return self.there.pop(given[0])


@pytest.mark.parametrize("file", ["pruned", "engine", "unseen"])
def test_an_empty_volume_of_the_same_name_hides_no_data(tmp_path: Path, file: str) -> None:
    engine = Pruned(tmp_path)
    (name,), (new,) = engine.there.keys(), engine.there.values()
    old = tmp_path / VOLUMES_FOLDER / name
    for folder in (old, new):
        folder.mkdir(parents=True)
    (old / "rows").touch()
    if file == "engine":  # it has been used meanwhile
        (new / "rows").touch()
    if file == "unseen":  # by an agent in a container: the engine may have data there
        new.rmdir()
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))

    engine.is_in_use = file == "pruned"
    if engine.is_in_use:
        with pytest.raises(RuntimeFailure, match=f"hides the data in {old}") as failure:
            run(volumes.have(task))
        assert failure.value.temporary
    engine.is_in_use = False
    run(volumes.have(task))

    assert engine.there == {name: old if file == "pruned" else new}


class Relocated(Pruned):
    """An engine whose data was copied from *former*, with one ended container of a volume."""

    def __init__(self, root: Path, former: Path, ended_at: float) -> None:
        super().__init__(root)
        self.there = {name: former / name for name in self.there}
        self.containers = [{"Id": "c", "Labels": {}, "Created": 1}]
        ended = dt.datetime.fromtimestamp(ended_at, dt.UTC).isoformat()
        self.ended = {"Status": "exited", "FinishedAt": f"{ended[:19]}.1Z"}

    async def read(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ == "inspect_container":
            return {"Config": {"Labels": {LABEL_OWNER: OWNER.label}}, "State": self.ended}
        if call.__name__ == "inspect_volume" and given[0] in self.there:
            return self.seen(given[0])
        if call.__name__ == "volumes":
            return {"Volumes": [self.seen(name) for name in self.there]}
        return await super().read(call, *given, **more)

    def seen(self, name: str) -> Mapping[str, Any]:
        labels = volume_labels(OWNER, "default", "shop", "data")
        options = {"device": str(self.there[name])}
        return {"Name": name, "Driver": "local", "Labels": labels, "Options": options}

    async def change(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ != "remove_container":
            assert call.__name__ != "remove_volume" or not self.containers
            return await super().change(call, *given, **more)
        return self.containers.clear()


@pytest.mark.parametrize("situation", ["copied", "used", "moved", "linked"])
def test_a_volume_follows_the_data_of_its_engine_to_another_disk(
    tmp_path: Path, situation: str
) -> None:
    """People delete the former folder afterwards."""
    former, new = (tmp_path / disk / VOLUMES_FOLDER for disk in ("old", "new"))
    new.mkdir(parents=True)
    name = OWNER.volume("default", "shop", "data")
    (new / name).mkdir()
    (new / name / "rows").touch()
    if situation == "linked":
        former.parent.symlink_to(new.parent)
    else:
        former.mkdir(parents=True)
    if situation in {"copied", "used"}:
        shutil.copytree(new / name, former / name)
    hour = 3600 if situation in {"used", "moved"} else -3600
    engine = Relocated(new.parent, former, (new / name).stat().st_ctime + hour)
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")

    run(volumes.here())
    assert (f"do not delete {former / name}" in volumes.trouble) is (situation == "used")
    run(volumes.have(an_assignment(spec=a_task_spec(mounts=(a_volume(),)))))

    follows = situation in {"copied", "moved"}
    assert engine.there == {name: (new if follows else former) / name}
    assert (former / name).exists() is (situation != "moved")  # nothing is deleted


@pytest.mark.parametrize(
    ("left", "moved", "disk"),
    [("", "rows", "new"), ("rows", "rows", "old"), ("", "", "old")],
)
def test_a_volume_leaves_a_former_place_that_has_only_folders(
    tmp_path: Path, left: str, moved: str, disk: str
) -> None:
    """`rsync --remove-source-files` leaves them. The service was scaled to 0."""
    name = OWNER.volume("default", "shop", "data")
    for place, file in (("old", left), ("new", moved)):
        inner = tmp_path / place / VOLUMES_FOLDER / name / "base"
        inner.mkdir(parents=True)
        (inner / file).touch()
    engine = Relocated(tmp_path / "new", tmp_path / "old" / VOLUMES_FOLDER, 0)
    engine.containers = []
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")

    run(volumes.have(an_assignment(spec=a_task_spec(mounts=(a_volume(),)))))
    assert engine.there == {name: tmp_path / disk / VOLUMES_FOLDER / name}


@pytest.mark.parametrize("content", ["link", "too deep to search"])
def test_a_volume_stays_in_a_former_place_that_may_have_data(tmp_path: Path, content: str) -> None:
    name = OWNER.volume("default", "shop", "data")
    former, new = (tmp_path / disk / VOLUMES_FOLDER / name for disk in ("old", "new"))
    former.mkdir(parents=True)
    new.mkdir(parents=True)
    (new / "rows").touch()
    if content == "link":
        (tmp_path / "empty").mkdir()
        (former / "wal").symlink_to(tmp_path / "empty")
    else:
        for depth in range(1, 600):
            (former / ("a/" * depth)).mkdir()
    engine = Relocated(tmp_path / "new", former.parent, 0)
    engine.containers = []
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")

    run(volumes.have(an_assignment(spec=a_task_spec(mounts=(a_volume(),)))))
    assert engine.there == {name: former}


def test_users_are_told_to_compare_two_copies_of_which_no_container_tells(tmp_path: Path) -> None:
    name = OWNER.volume("default", "shop", "data")
    former, new = (tmp_path / disk / VOLUMES_FOLDER / name for disk in ("old", "new"))
    former.mkdir(parents=True)
    new.mkdir(parents=True)
    (new / "rows").touch()
    (former / "lock").touch()
    engine = Relocated(tmp_path / "new", former.parent, 0)
    engine.containers = []
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")

    run(volumes.here())
    assert volumes.trouble == (
        f"do not delete {former}: a volume still leads there, although the engine's data is in "
        f"{tmp_path / 'new'} now; scale its services to 0, and when their containers have ended, "
        f"compare it with {new}. If it has the newest data, replace that folder by it; otherwise "
        "rename it, and the volume gets that folder"
    )

    former.rename(former.with_name("aside"))
    run(volumes.have(an_assignment(spec=a_task_spec(mounts=(a_volume(),)))))
    assert engine.there == {name: new}


class WithoutSizes(Left):
    """An engine that refuses the option `size`, as Docker does before 20.10."""

    async def change(self, call: Callable[..., Any], *given: Any, **_: Any) -> Any:
        assert call.__name__ == "create_volume"
        if given[2]:
            raise RuntimeFailure('invalid option: "size"', status=400)
        self.volumes = [{"Name": given[0], "Labels": given[3]}]


def test_an_engine_that_cannot_protect_a_volume_still_gets_it(tmp_path: Path) -> None:
    engine = WithoutSizes(tmp_path / "not-ours")
    run(Volumes(engine, OWNER, None).have(an_assignment(spec=a_task_spec(mounts=(a_volume(),)))))
    assert [each["Name"] for each in engine.volumes] == [OWNER.volume("default", "shop", "data")]


def renamed(root: Path, former: Owner, files: tuple[str, ...] = ("rows",)) -> tuple[Volumes, Path]:
    """The volumes of n1, whose data folder is that of a *former* node, and that node's folder."""
    folder = root / VOLUMES_FOLDER / former.volume("default", "shop", "data")
    folder.mkdir(parents=True)
    for name in files:
        (folder / name).touch()
    book = root / "volumes.json"
    book.write_text(f'{{"{folder.name}":"default.shop.data"}}')
    return Volumes(Left(root), OWNER, book), folder


@pytest.mark.parametrize("cure", [Path.rename, lambda _former, new: new.mkdir()])
def test_a_renamed_node_starts_no_task_empty_beside_its_data(
    tmp_path: Path, cure: Callable[[Path, Path], object]
) -> None:
    volumes, former = renamed(tmp_path, replace(OWNER, node="old"))
    new = former.with_name(OWNER.volume("default", "shop", "data"))
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))
    with pytest.raises(RuntimeFailure) as caught:
        run(volumes.have(task))
    told = (
        "this node has data of the volume from before it was renamed; if that is the newest, "
        f"`mv -T {former} {new}` there continues with it. `mkdir {new}` lets it start empty"
    )
    assert (str(caught.value), caught.value.temporary, new.exists()) == (told, True, False)

    cure(former, new)
    assert run(volumes.have(task)) == task


@pytest.mark.parametrize(
    ("former", "files"), [(replace(OWNER, node="old"), ()), (Owner("other", "n1"), ("rows",))]
)
def test_an_empty_volume_of_a_former_name_or_one_of_another_ca_holds_up_no_task(
    tmp_path: Path, former: Owner, files: tuple[str, ...]
) -> None:
    volumes, _ = renamed(tmp_path, former, files)
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))
    assert run(volumes.have(task)) == task


def test_a_volume_of_the_image_gives_way_to_a_config_at_its_path() -> None:
    """As in Docker. Else the engine refuses the container: "Duplicate mount point"."""
    container = ContainerSpec(image="i", files=(a_grant("app", target="/etc/app.conf"),))
    task = an_assignment(spec=TaskSpec(container=container))

    mounts = nameless_data(task, ["/etc/app.conf", "/data"], ())

    assert [mount.target for mount in mounts] == ["/data"]


class WithoutFileServer(Left):
    """An old engine, which hangs when it is asked for the volume `nas`."""

    async def read(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ == "inspect_volume" and given[0].endswith("nas"):
            await asyncio.Event().wait()
        return await super().read(call, *given, **more)


def test_a_volume_that_hangs_does_not_delay_a_task_with_another(tmp_path: Path) -> None:
    volumes = Volumes(WithoutFileServer(tmp_path), OWNER, None)
    nas = replace(a_volume(), source="nas", volume=VolumeSpec(name="nas"))
    served, local = (an_assignment(spec=a_task_spec(mounts=(one,))) for one in (nas, a_volume()))

    async def start_both() -> None:
        async with asyncio.TaskGroup() as group:
            hanging = group.create_task(volumes.have(served))
            await asyncio.sleep(0)
            assert await asyncio.wait_for(volumes.have(local), 60) == local
            hanging.cancel()

    run(start_both())


def test_the_options_of_a_new_volume_reach_the_disk(tmp_path, monkeypatch) -> None:
    class Storing(Left):
        async def change(self, *_):
            (tmp_path / "_data").mkdir()
            (tmp_path / "opts.json").write_text("{}")
            return {"Mountpoint": str(tmp_path / "_data")}

    synced = []
    monkeypatch.setattr("os.fsync", lambda at: synced.append(Path(f"/proc/self/fd/{at}").resolve()))
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))

    run(Volumes(Storing(tmp_path), OWNER, None).have(task))

    assert synced == [tmp_path / "opts.json"]


class Restored(Left):
    """An engine that stores the volume of the *folder* itself, as after `docker volume rm`."""

    def __init__(self, folder: Path, files: tuple[str, ...]) -> None:
        super().__init__(folder.parent.parent)
        self.point = self.root / "volumes" / folder.name
        self.point.mkdir(parents=True)
        for name in files:
            (self.point / name).touch()
        self.volumes = [{"Name": folder.name, "Mountpoint": str(self.point), "Labels": None}]

    async def read(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ == "inspect_volume" and given[0] == self.point.name:
            return self.volumes[0]
        return await super().read(call, *given, **more)


def restored(root: Path, owner: Owner, files=("newer rows",)) -> tuple[Volumes, Path]:
    _, folder = renamed(root, owner)
    return Volumes(Restored(folder, files), OWNER, root / "volumes.json"), folder


def told_of_two_copies(name: str, folder: Path) -> str:
    return (
        f"the volume {name} has its data in {folder.parent.parent}/volumes/{name}, and {folder} "
        "has another copy that is not in use, as after a restore with `docker volume rm`: back up "
        f"the first one, and if it is the newest, run `mv -T {folder} "
        f"{folder.parent}/outdated-{folder.name}` there"
    )


def used_name(volumes: Volumes) -> str:
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))
    run(volumes.have(task))
    return volumes.of(task.replica.owner.owner).name("data")


def test_the_folder_of_a_restored_volume_is_named_until_it_is_moved_aside(tmp_path: Path) -> None:
    volumes, folder = restored(tmp_path, OWNER)
    run(volumes.here())
    assert volumes.trouble == told_of_two_copies(folder.name, folder)
    folder.rename(folder.with_name(f"outdated-{folder.name}"))
    assert (run(volumes.here()), volumes.trouble) == (["default.shop.data"], "")


def test_a_renamed_node_continues_with_a_restored_volume(tmp_path: Path) -> None:
    volumes, folder = restored(tmp_path, replace(OWNER, node="old"))
    assert used_name(volumes) == folder.name


@pytest.mark.parametrize("node", ["old", "n1"])
def test_it_also_does_if_the_folder_is_empty(tmp_path: Path, node: str) -> None:
    volumes, folder = restored(tmp_path, replace(OWNER, node="old"))
    (folder / "rows").unlink()
    folder.rename(folder.with_name(replace(OWNER, node=node).volume("default", "shop", "data")))
    assert used_name(volumes) == folder.name


def test_it_waits_if_the_outdated_folder_has_got_the_new_name(tmp_path: Path) -> None:
    volumes, folder = restored(tmp_path, replace(OWNER, node="old"))
    new = folder.rename(folder.with_name(OWNER.volume("default", "shop", "data")))
    with pytest.raises(RuntimeFailure) as caught:
        used_name(volumes)
    told = told_of_two_copies(folder.name, new)
    assert (str(caught.value), caught.value.temporary) == (told, True)
    new.rename(new.with_name(f"outdated-{new.name}"))
    assert used_name(volumes) == folder.name


def test_an_empty_volume_of_the_former_name_does_not_replace_the_folder(tmp_path: Path) -> None:
    volumes, folder = restored(tmp_path, replace(OWNER, node="old"), files=())
    new = folder.rename(folder.with_name(OWNER.volume("default", "shop", "data")))
    assert used_name(volumes) == new.name
