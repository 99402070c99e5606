"""The parts of the machine's network that a runtime needs."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from agent.runtime.blocks import Blocks
from agent.runtime.firewall import Firewall
from agent.runtime.needed_addresses import NeededAddresses
from agent.runtime.task_ports import TaskPorts
from orb.ids import ServiceKey
from orb.routes import CONTAINER_RANGES, Route
from orb.spec import Port


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The parts of the machine's network that a runtime needs."""

    firewall: Firewall | None = None
    """The firewall whose rules are checked; None: the agent may not change it."""
    is_reached: bool = True
    """Whether other nodes reach containers at every port, also on internal networks. Requires a
    firewall."""
    ranges: tuple[str, ...] = CONTAINER_RANGES
    """The ranges for subnets, see `orb.routes`, if the node has no `blocks`."""
    blocks: Blocks = field(default_factory=Blocks)
    free_at: Callable[[Port], Iterable[str]] = field(default=lambda _: ())
    """Returns the addresses of this machine at which a port in host mode can be published."""
    routes: Callable[[ServiceKey], Route | None] = field(default=lambda _: None)
    """Returns the route of a service, if this node knows it."""
    needed: NeededAddresses = field(default_factory=NeededAddresses)
    """Those that no network of an app may take."""
    task_ports: TaskPorts = field(default_factory=TaskPorts)
