"""The machine and the certificate with which an agent calls."""

from dataclasses import dataclass
from typing import Final, NamedTuple

from orb.ids import Millis


@dataclass(frozen=True, slots=True)
class Claim:
    """A machine that uses the certificate of a node."""

    machine: str
    """The machine's identity, `boot-folder`, as the agent reports it; empty from older agents."""
    address: str

    def __str__(self) -> str:
        return f"{self.address} (machine {self.machine or 'unknown'})"

    def differs(self, other: Claim) -> bool:
        """Whether the other agent is certainly a different one."""
        return bool(self.machine and other.machine) and self.machine != other.machine

    def has_other_folder(self, other: Claim) -> bool:
        """Whether its agent certainly has another data folder than the *other*."""
        folders = (each.machine.partition("-")[2] for each in (self, other))
        return self.differs(other) and next(folders) != next(folders)

    def has_booted_with(self, other: Claim) -> bool:
        """Whether both run on one machine, whose agent has a new data folder."""
        return self.machine.partition("-")[0] == other.machine.partition("-")[0]


NOBODY: Final = Claim("", "")


class Certified(NamedTuple):
    """When the certificate of an agent was created, and when it expires; None if unknown."""

    at: Millis | None = None
    ends: Millis | None = None


UNDATED: Final = Certified()
