"""A file server that hangs does not keep the agent from the other volumes."""

import asyncio
import re
from collections.abc import Callable, Iterator, Mapping
from itertools import product
from threading import Event
from typing import Any

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers import volume_list
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.volume_list import SLOW_PLUGIN, VolumeList, all_volumes, other_than

NAMES = ("db", "nas", "nas-2")


class Listing(Engine):
    """An engine with the volumes NAMES, which remembers those that it has looked into."""

    def __init__(self, version: str) -> None:
        self.version_of_api = version
        self.looked: list[str] = []

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url="unix:///nowhere", version=self.version_of_api)

    async def read(self, call: Callable[..., Any], *given: Any, **_: Any) -> Any:
        assert call.__name__ == "volumes"
        filters: Mapping[str, str] = given[0] or {"name": ""}
        self.looked = [name for name in NAMES if re.search(filters["name"], name)]
        return {"Volumes": [{"Name": name, "Labels": {}} for name in self.looked]}


@pytest.fixture
def point(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[str]:
    """Where the volume `nas` is mounted; a look at it hangs."""
    back, path = Event(), f"/{request.node.name}/volumes/nas/_data"
    monkeypatch.setattr(volume_list, "LOOK_SECONDS", 0)
    monkeypatch.setattr(volume_list, "exists", lambda _: back.wait())
    yield path
    back.set()


@pytest.mark.parametrize("kind", ["nfs4", "cifs", "fuse.sshfs"])
async def test_an_old_engine_is_not_asked_for_a_volume_that_hangs(point: str, kind: str) -> None:
    engine = Listing("1.41")

    listed = await all_volumes(engine, lambda: f"9 1 0:50 / {point} rw - {kind} :/data rw")

    assert engine.looked == ["db", "nas-2"]
    assert listed == [
        {"Name": "db", "Labels": {}},
        {"Name": "nas-2", "Labels": {}},
        {"Name": "nas", "Labels": None},
    ]


@pytest.mark.parametrize(("version", "kind"), [("1.45", "nfs4"), ("1.41", "ext4")])
async def test_otherwise_the_engine_lists_all(point: str, version: str, kind: str) -> None:
    table = f"9 1 0:50 / {point} rw - {kind} :/data rw"

    listed = await all_volumes(Listing(version), lambda: table)

    assert listed == [{"Name": name, "Labels": {}} for name in NAMES]


async def test_a_list_that_fails_points_to_the_plugins() -> None:
    class Silent(Listing):
        async def read(self, *_given: Any, **_: Any) -> Any:
            raise RuntimeFailure("the engine does not answer", temporary=True)

    with pytest.raises(RuntimeFailure) as failure:
        await all_volumes(Silent("1.45"))

    assert (str(failure.value), failure.value.temporary) == (
        "the engine does not answer; a volume plugin can hold up its list of volumes",
        True,
    )


def test_the_filter_leaves_out_exactly_the_given_names() -> None:
    names = ["a", "a-", "a.z", "az", "z-a"]
    texts = ["".join(one) for size in range(1, 5) for one in product("-.abz", repeat=size)]

    assert sorted(text for text in texts if not re.match(other_than(names), text)) == names


class WithPlugin(Listing):
    """It lists all volumes only while the plugin `answers`."""

    def __init__(self) -> None:
        super().__init__("1.45")
        self.own, self.answers, self.fails, self.full_lists = ["db"], asyncio.Event(), False, 0

    async def read(self, _call: Callable[..., Any], *given: Any, **_: Any) -> Any:
        own = [{"Name": name, "Driver": "local"} for name in self.own]
        if given[0] == {"driver": "local"}:
            return {"Volumes": own}
        self.full_lists += 1
        await self.answers.wait()
        if self.fails:
            raise RuntimeFailure("the engine does not answer", temporary=True)
        return {"Volumes": [*own, {"Name": "cloud", "Driver": "ebs"}]}


async def names_in(volumes: VolumeList) -> tuple[list[str], str]:
    return [one["Name"] for one in await volumes.read()], volumes.trouble


@pytest.mark.parametrize("fails", [False, True])
async def test_a_plugin_that_hangs_hides_no_volume_and_is_named(*, fails: bool) -> None:
    volumes = VolumeList(engine := WithPlugin(), seconds=0)
    engine.answers.set()
    await volumes.read()
    engine.answers.clear()
    assert await names_in(volumes) == (["db", "cloud"], SLOW_PLUGIN)
    engine.own = ["new"]
    assert (await names_in(volumes), engine.full_lists) == ((["new", "cloud"], SLOW_PLUGIN), 2)
    engine.fails = fails
    engine.answers.set()
    await asyncio.sleep(0)
    assert await names_in(volumes) == (["new", "cloud"], SLOW_PLUGIN)
    engine.fails = False
    assert await names_in(volumes) == (["new", "cloud"], "")


async def test_the_first_list_waits_for_the_plugins() -> None:
    volumes = VolumeList(engine := WithPlugin(), seconds=0)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await volumes.read()
    asyncio.get_running_loop().call_soon(engine.answers.set)
    assert await names_in(volumes) == (["db", "cloud"], "")


async def test_two_callers_at_once_do_not_blame_a_plugin() -> None:
    volumes = VolumeList(engine := WithPlugin(), seconds=3_600)
    engine.answers.set()
    await volumes.read()
    engine.answers.clear()
    both = asyncio.gather(names_in(volumes), names_in(volumes))
    asyncio.get_running_loop().call_soon(engine.answers.set)
    assert await both == [(["db", "cloud"], "")] * 2
