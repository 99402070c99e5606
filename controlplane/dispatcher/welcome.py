"""What an agent is told about the cluster, at the start of its session and after each change."""

from dataclasses import dataclass, field

from controlplane.pace import starting_factor
from controlplane.state.tables import State
from orb.v1 import agent_pb2 as pb
from orb.work import HEARTBEAT_EVERY_MS


@dataclass(slots=True)
class Welcome:
    """The welcome of one session."""

    is_expected: bool = False
    """Whether the agent remembers to which cluster it belongs; older ones take no welcome."""
    servers: tuple[str, ...] = ()
    """Where agents reach the servers."""
    heartbeat_ms: int = HEARTBEAT_EVERY_MS
    """The time between heartbeats that the agent is asked for."""
    lost_volumes: tuple[str, ...] = ()
    """The volumes that the node had before, and that the agent's machine does not have; and the
    bound folders that it may lack. Empty once the agent was told."""
    _told: tuple[object, ...] = field(default=(), init=False)

    def is_due(self, state: State) -> bool:
        """Whether the agent must be told."""
        return self.is_expected and self._told != self._content(state)

    def message(self, state: State) -> pb.ServerMessage:
        """The message, which counts as sent."""
        self._told = self._content(state)
        welcome = pb.Welcome(
            cluster=state.cluster,
            recoveries=state.recoveries,
            servers=self.servers,
            lost_volumes=self.lost_volumes,
            heartbeat_ms=self.heartbeat_ms,
            patience=starting_factor(len(state.nodes)),
        )
        self.lost_volumes = ()  # the agent forgets a folder that turns up
        return pb.ServerMessage(welcome=welcome)

    def _content(self, state: State) -> tuple[object, ...]:
        return of_cluster(state), self.servers, self.heartbeat_ms


def of_cluster(state: State) -> tuple[object, ...]:
    """The part of all welcomes that comes from the state."""
    return state.cluster, state.recoveries, starting_factor(len(state.nodes))
