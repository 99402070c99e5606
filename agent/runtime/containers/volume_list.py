"""Lists the volumes of an engine, also while a file server hangs.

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
from agent.runtime.containers.volume_places import Volume
from agent.runtime.lookups import Lookups
from agent.runtime.mount_table import mount_entries, mount_table
from orb.volumes import is_on_one_node

ALWAYS_LISTS: Final = "1.45"
"""The API version of Docker 26, which does not look into volumes."""
LOOK_SECONDS: Final = 1.0
"""A volume that takes longer is left out of the request."""
_MOUNTED: Final = re.compile(r".*/volumes/([\w.-]+)/_data")
_LOOKUPS: Final[Lookups[bool]] = Lookups()


async def all_volumes(engine: Engine, table: Callable[[], str] = mount_table) -> Sequence[Volume]:
    """The volumes as the engine lists them; one that does not answer has only its name. Raises
    RuntimeFailure."""
    api = await engine.connect()
    hanging = [] if at_least(api.api_version, ALWAYS_LISTS) else await _hanging(table())
    filters = {"name": f"^{other_than(hanging)}"} if hanging else None
    try:
        listed = (await engine.read(api.volumes, filters))["Volumes"] or ()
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
