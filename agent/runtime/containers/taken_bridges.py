"""Decides how long a task waits while another network has the bridge that its network needs.

A changed network is a new one. If the manifest names its bridge, it cannot be created until the
former one is gone, and a task that is replaced start-first keeps that for ever.
"""

import asyncio
from typing import Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.cluster_networks import ClusterNetworks
from agent.runtime.containers.refusals import Refusals
from orb.bridge_options import BRIDGE_NAME
from orb.container import NetworkSpec

SAME_BRIDGE: Final = "same bridge name"
"""The engine's words for this."""
LOOK_SECONDS: Final = 0.1
LOOKS_MAX: Final = 100
"""A busy engine takes a while to list a network that it refuses to create again."""
WAITS_S: Final = 150.0
"""Time for the old tasks to stop. Afterwards the task fails, so that its release is rolled back."""


async def created_by_another_node(
    known: ClusterNetworks, name: str, spec: NetworkSpec, failure: RuntimeFailure
) -> str | None:
    """Find a network that another node has just created, once the engine lists it. A bridge that
    the manifest names is rather that of a former network, whose removal must not wait."""
    is_hidden = SAME_BRIDGE in str(failure) and BRIDGE_NAME not in spec.driver_opts
    for _ in range(LOOKS_MAX if is_hidden else 1):
        if found := await known.id_of(name, ours=True):
            return found
        await asyncio.sleep(LOOK_SECONDS)
    return None


class TakenBridges:
    """Remembers since when networks are refused."""

    def __init__(self) -> None:
        self._refusals = Refusals()

    def refusal(self, name: str, spec: NetworkSpec, failure: RuntimeFailure) -> RuntimeFailure:
        """The failure of a task whose network the engine has refused for this reason."""
        bridge = spec.driver_opts.get(BRIDGE_NAME)
        if not bridge:  # another node that shares the engine is creating it
            return RuntimeFailure(str(failure), temporary=True)
        return RuntimeFailure(
            f"the network {spec.name} needs the bridge {bridge}, which another network of this "
            "node has: to change its settings, rename the bridge too, or run `orbctl down` first",
            temporary=self._refusals.note(name) < WAITS_S,
        )
