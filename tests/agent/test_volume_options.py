"""Which volume of the engine a task uses after its manifest has changed the place of the data."""

from asyncio import run
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import docker.errors
import pytest

from agent.runtime.containers.body import Owner, container_body
from agent.runtime.containers.plugin_volumes import folders_only_here
from agent.runtime.containers.volumes import Volumes
from orb.spec import VolumeSpec
from tests.agent.builders import an_assignment
from tests.agent.test_docker_volumes import Left
from tests.factories import a_task_spec, a_volume

PLAIN = VolumeSpec(name="data")


def nfs(address: str) -> VolumeSpec:
    options = {"type": "nfs", "o": f"addr={address}", "device": ":/data"}
    return VolumeSpec(name="data", driver_opts=options)


class Kept(Left):
    """An engine that keeps volumes as they were created, and lists the containers that use them."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.there: dict[str, Mapping[str, Any]] = {}
        self.folders: tuple[str, ...] = ()
        """Those of the last container with data that other nodes do not reach."""

    async def read(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if call.__name__ == "inspect_container":
            return next(each for each in self.containers if each["Id"] == given[0])
        if call.__name__ != "inspect_volume":
            return await super().read(call, *given, **more)
        if given[0] not in self.there:
            raise docker.errors.NotFound("no such volume")
        return self.there[given[0]]

    async def change(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        name, driver, options, labels = given
        self._keep(name, driver, options, labels)
        if driver != "local":
            return self.there[name]
        return await super().change(call, *given, **more)

    def _keep(self, name: str, driver: str, options: Any, labels: Any) -> None:
        made = {"Name": name, "Driver": driver, "Options": options, "Labels": labels}
        made["Scope"] = "global" if driver == "cloud" else "local"
        made["Mountpoint"] = str(self.root / "volumes" / name / "_data")
        self.there.setdefault(name, made)

    def start(self, volume: VolumeSpec, node: str = "n1") -> Mapping[str, Any]:
        """Start a task with the volume; returns the volume that its container uses."""
        owner = Owner("cluster", node)
        volumes = Volumes(self, owner, self.root / "volumes.json")
        mount = replace(a_volume(), volume=volume)
        task = run(volumes.have(an_assignment(spec=a_task_spec(mounts=(mount,)))))
        names = volumes.of(task.replica.owner.owner)
        body: Any = container_body("1.41", owner, task, "127.0.0.1", (), names)
        (asked,) = body["HostConfig"]["Mounts"]
        self.folders = folders_only_here({"Config": {"Labels": body["Labels"]}})
        options = asked["VolumeOptions"]
        driver = options.get("DriverConfig", {"Name": "local", "Options": {}})
        self._keep(asked["Source"], driver["Name"], driver["Options"], options["Labels"])
        return self.there[asked["Source"]]


def test_data_is_where_the_manifest_says_after_a_change_of_options(tmp_path: Path) -> None:
    """The engine would go on with the former NFS server in silence."""
    engine = Kept(tmp_path)
    folder, old, new = PLAIN, nfs("10.0.0.5"), nfs("10.0.0.6")

    first = engine.start(folder)
    for volume in (old, new):
        assert engine.start(volume)["Options"] == volume.driver_opts
    assert engine.start(folder) == first
    assert engine.start(old)["Options"] == old.driver_opts

    engine = Kept(tmp_path)
    engine.start(old)
    assert engine.start(folder)["Options"]["type"] == "none"


def test_a_volume_stays_if_its_manifest_has_the_options_that_the_agent_uses(tmp_path: Path) -> None:
    engine, unlimited = Kept(tmp_path), replace(PLAIN, driver_opts={"size": "0b"})

    assert engine.start(unlimited) == engine.start(unlimited)


def test_data_stays_where_an_older_agent_left_it_in_spite_of_a_change(tmp_path: Path) -> None:
    engine = Kept(tmp_path)
    used = engine.start(nfs("10.0.0.5"))
    wanted = {"Name": "local", "Options": nfs("10.0.0.6").driver_opts}
    mount = {"Source": used["Name"], "VolumeOptions": {"DriverConfig": wanted}}
    container = {"Id": "c", "HostConfig": {"Mounts": [mount]}}

    engine.containers = [{**container, "State": {"StartedAt": "2026-01-01T00:00:00Z"}}]
    assert engine.start(nfs("10.0.0.6")) == used
    assert engine.start(nfs("10.0.0.7")) != used

    engine.containers = [{**container, "State": {"StartedAt": "0001-01-01T00:00:00Z"}}]
    assert engine.start(nfs("10.0.0.6")) != used  # the former address was wrong


def test_a_volume_of_a_person_is_used_as_it_is(tmp_path: Path) -> None:
    engine = Kept(tmp_path)
    mine = {"Name": "pgdata", "Driver": "local", "Options": {"type": "nfs"}, "Labels": None}
    engine.there["pgdata"] = mine

    assert engine.start(replace(PLAIN, outside_name="pgdata")) == mine


def test_an_app_shares_a_named_volume_whose_place_another_app_declares(tmp_path: Path) -> None:
    engine = Kept(tmp_path)
    theirs = engine.start(replace(nfs("10.0.0.5"), outside_name="shared"))

    assert engine.start(replace(PLAIN, outside_name="shared")) == theirs


def test_a_replica_finds_the_volume_of_a_plugin_on_another_node(tmp_path: Path) -> None:
    """Plugins of clouds and clusters know a volume by its name only."""
    engine, volume = Kept(tmp_path), replace(PLAIN, driver="cloud")
    assert engine.start(volume, "n1") == engine.start(volume, "n2")

    older = Owner("cluster", "n1").volume("default", "shop", "data")
    engine.there[older] = {"Name": older, "Driver": "cloud:latest", "Options": {}, "Labels": None}
    assert engine.start(volume, "n1")["Name"] == older  # an older agent has named it


def test_a_volume_gets_another_name_with_another_plugin(tmp_path: Path) -> None:
    """The engine refuses a name that a volume of another plugin has."""
    engine = Kept(tmp_path)
    first, second = (replace(PLAIN, driver=driver) for driver in ("local-persist", "cloud"))
    used = engine.start(first)
    assert engine.start(second)["Driver"] == "cloud"
    assert engine.start(first) == used

    older = "orb-cluste-9640e406-shop-data"  # without the plugin in its digest
    engine.there = {older: {"Name": older, "Driver": "cloud", "Scope": "global"}}
    assert engine.start(second, "n2")["Name"] == older


def test_an_agent_says_which_volumes_of_plugins_other_nodes_do_not_reach(tmp_path: Path) -> None:
    engine, target = Kept(tmp_path), a_volume().target
    cloud, folder = (replace(PLAIN, driver=driver) for driver in ("cloud", "local-persist"))
    for volume, folders in ((cloud, ()), (folder, (target,)), (PLAIN, ())):
        engine.there.clear()
        engine.start(volume)
        assert engine.folders == folders

    # Other nodes look for another name than that by an older agent, until the manifest has it.
    older = Owner("cluster", "n1").volume("default", "shop", "data")
    engine.there[older] = {"Name": older, "Driver": "cloud", "Scope": "global"}
    for volume, folders in ((cloud, (target,)), (replace(cloud, outside_name=older), ())):
        assert engine.start(volume)["Name"] == older
        assert engine.folders == folders


@pytest.mark.parametrize(
    ("option", "is_on_a_server"),
    [
        ("10.0.0.5:/data", True),
        (":/data", True),
        ("me@files.example:data", True),
        ("//files/data", True),
        ("nfs://files/data", True),
        ("/srv/data", False),
        ("10G", False),
        ("", False),
    ],
)
def test_volumes_of_plugins_for_file_servers_are_on_all_nodes(
    option: str, tmp_path: Path, *, is_on_a_server: bool
) -> None:
    """Their plugins say `local`. A replica stayed with its lost node."""
    engine, options = Kept(tmp_path), {"share": option}
    for name in ("", "media"):
        volume = replace(PLAIN, driver="netshare", driver_opts=options, outside_name=name)
        engine.start(volume)
        assert engine.folders == (() if is_on_a_server else ("/data",))
    engine.start(replace(volume, driver_opts={}))
    assert engine.folders == (() if is_on_a_server else ("/data",))

    older = {"Driver": "netshare", "Name": "orb-cluste-n1-default-shop-a", "Destination": "/data"}
    asked = {"Target": "/data", "VolumeOptions": {"DriverConfig": {"Options": options}}}
    labels = {"orb.owner": "cluster/n1", "orb.replica": "default/shop/db/1"}
    container = {"Config": {"Labels": labels}, "Mounts": [older], "HostConfig": {"Mounts": [asked]}}
    assert folders_only_here(container) == (() if is_on_a_server else ("/data",))


def test_an_agent_knows_the_volumes_of_plugins_that_an_older_one_has_named() -> None:
    labels = {"orb.owner": "cluster/n1", "orb.replica": "default/shop/db/1"}
    mounts = [
        {"Driver": "cloud", "Name": "orb-cluste-n1-default-shop-data", "Destination": "/data"},
        {"Driver": "cloud", "Name": "pgdata", "Destination": "/pg"},
        {"Driver": "local", "Name": "orb-cluste-n1-default-shop-a", "Destination": "/a"},
        {"Type": "bind", "Destination": "/b"},
    ]
    container = {"Config": {"Labels": labels}, "Mounts": mounts}
    assert folders_only_here(container) == ("/data",)
