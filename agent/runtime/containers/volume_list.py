"""Lists the volumes of an engine, also while a file server or a volume plugin hangs.

Older engines, such as Docker 20.10, look into each mounted volume to tell its age. Their list then
hangs with one file server, and the whole engine would count as not answering.
"""

import asyncio
import re
from collections.abc import Callable, Collection, Sequence
from functools import partial
from os.path import exists
from typing import Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine, at_least
from agent.runtime.containers.volume_options import LOCAL
from agent.runtime.containers.volume_places import Volume
from orb.lookups import Lookups
from orb.mount_table import mount_entries, mount_table
from orb.volumes import is_on_one_node

ALWAYS_LISTS: Final = "1.45"
"""The API version of Docker 26, which does not look into volumes."""
LOOK_SECONDS: Final = 1.0
"""A volume that takes longer is left out of the request."""
PLUGINS_SECONDS: Final = 5.0
"""After this long, the plugins' last answer counts. The engine waits a minute for each of them."""
SLOW_PLUGIN: Final = (
    "a volume plugin is slow or hangs, and holds up tasks with new volumes: restart it if it hangs"
)
_MOUNTED: Final = re.compile(r".*/volumes/([\w.-]+)/_data")
_LOOKUPS: Final[Lookups[bool]] = Lookups()


class VolumeList:
    """The volumes of an engine. Those of plugins are as last listed while one of them hangs."""

    def __init__(self, engine: Engine, seconds: float = PLUGINS_SECONDS) -> None:
        self._engine, self._seconds = engine, seconds
        self._asked: asyncio.Task[Sequence[Volume]] | None = None
        self._of_plugins: Sequence[Volume] | None = None
        """None: not known yet. Then `read` waits: servers take a missing volume for deleted."""
        self._turn = asyncio.Lock()
        self.trouble = ""

    async def read(self) -> Sequence[Volume]:
        """The volumes. Raises RuntimeFailure."""
        async with self._turn:  # another caller's request would look like one that hangs
            return await self._read()

    async def _read(self) -> Sequence[Volume]:
        is_new, is_known = self._asked is None, self._of_plugins is not None
        asked = self._asked = self._asked or self._ask()
        if is_new or not is_known:
            await asyncio.wait([asked], timeout=self._seconds if is_known else None)
        if asked.done():
            self._asked = None
            if is_new or not is_known or asked.exception() is None:
                listed = asked.result()
                self._of_plugins = [one for one in listed if one.get("Driver", LOCAL) != LOCAL]
                if is_new:  # else it is too old for the engine's own volumes
                    self.trouble = ""
                    return listed
        own = await all_volumes(self._engine, driver=LOCAL)
        if not asked.done():  # an engine that is only busy answers the earlier request first
            self.trouble = SLOW_PLUGIN
        return [*own, *(self._of_plugins or ())]

    def _ask(self) -> asyncio.Task[Sequence[Volume]]:
        asked = asyncio.create_task(all_volumes(self._engine))  # noqa: TID251 - it outlasts a `read`
        # An error that nobody fetches would be logged.
        asked.add_done_callback(lambda done: done.cancelled() or done.exception())
        return asked


async def all_volumes(
    engine: Engine, table: Callable[[], str] = mount_table, driver: str = ""
) -> Sequence[Volume]:
    """The volumes as the engine lists them, or those of one *driver*; one that does not answer has
    only its name. Raises RuntimeFailure."""
    api = await engine.connect()
    hanging = [] if at_least(api.api_version, ALWAYS_LISTS) else await _hanging(table())
    filters = {"name": f"^{other_than(hanging)}"} if hanging else {}
    filters |= {"driver": driver} if driver else {}
    try:
        listed = (await engine.read(api.volumes, filters or None))["Volumes"] or ()
    except RuntimeFailure as failure:
        why = f"{failure}; a volume plugin can hold up its list of volumes"
        raise RuntimeFailure(why, temporary=failure.temporary, status=failure.status) from failure
    return [*listed, *({"Name": name, "Labels": None} for name in hanging)]


def other_than(names: Collection[str]) -> str:
    """A regular expression for the start of all other texts. Those of the engine cannot negate."""
    firsts = sorted({name[0] for name in names if name})
    ways = [
        *(() if "" in names else ("$",)),
        f"[^{re.escape(''.join(firsts))}]" if firsts else ".",
        *(re.escape(x) + other_than([one[1:] for one in names if one[:1] == x]) for x in firsts),
    ]
    return f"(?:{'|'.join(ways)})"


async def _hanging(table: str) -> list[str]:
    """The names of the mounted volumes whose file server does not answer."""
    names = {
        mount.point: found[1]
        for mount in mount_entries(table)
        if (found := _MOUNTED.fullmatch(mount.point)) and _may_hang(mount.kind)
    }
    answers = await asyncio.gather(*map(_answers, names))
    return sorted({name for name, does in zip(names.values(), answers, strict=True) if not does})


def _may_hang(kind: str) -> bool:
    return kind.startswith("fuse") or not is_on_one_node("", {"type": kind})


async def _answers(point: str) -> bool:
    try:
        async with asyncio.timeout(LOOK_SECONDS):
            await _LOOKUPS.result(point, partial(exists, point))
    except TimeoutError:
        return False
    return True
