"""The DNS settings of containers: their resolvers and search domains."""

import contextlib
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Final, Protocol

from orb.ids import AppKey, ReplicaKey, ServiceKey
from orb.spec import DEFAULT_ENVIRONMENT


@dataclass(frozen=True, slots=True)
class Resolver:
    """The DNS server for the containers of a node."""

    address: str
    others: tuple[str, ...] = ()
    """Fallback resolvers while it does not answer; they do not know services."""
    network: str = ""
    """The network of services, which contains *address*."""


@dataclass(frozen=True, slots=True)
class MachineDns:
    """The DNS settings that the engine copies into containers which have none of their own."""

    options: tuple[str, ...] = ()
    search: tuple[str, ...] = ()


def machine_dns(path: Path = Path("/etc/resolv.conf")) -> MachineDns:
    """The current settings of this machine."""
    options: list[str] = []
    search: list[str] = []
    with contextlib.suppress(OSError):
        for line in path.read_text(errors="replace").splitlines():
            match line.partition("#")[0].partition(";")[0].split():
                case ["options", *words]:
                    options += words
                case ["search" | "domain", *words]:
                    search = [word for word in words if word != "."]
                case _:
                    pass
    return MachineDns(tuple(options), tuple(search))


@dataclass(frozen=True, slots=True)
class Caller:
    """The service whose container sends a DNS query."""

    service: ServiceKey
    resolvers: tuple[str, ...] | None = None
    """The container's own resolvers that the node asks for names that are not services; None: those
    of the node."""


class Callers(Protocol):
    """Finds the container that has an address."""

    @property
    def known(self) -> Mapping[str, Caller | None]:
        """Known addresses; None: no container of ours."""
        ...

    async def look(self, address: str) -> Caller | None:
        """Look up an address again; None: no container of ours. Raises nothing."""
        ...

    def here(self, service: ServiceKey) -> Mapping[int, str]:
        """The container addresses of a service, by replica number."""
        ...


class _Strangers(dict[str, Caller | None]):
    """Reports every address as known and not ours."""

    def __contains__(self, address: object) -> bool:
        return True

    def __missing__(self, address: str) -> None:
        return None


class NoCallers:
    """For nodes without containers: callers must use full service names."""

    known: Mapping[str, Caller | None] = _Strangers()

    async def look(self, address: str) -> Caller | None:  # noqa: ARG002 - part of the interface
        """None."""
        return None

    def here(self, service: ServiceKey) -> Mapping[int, str]:  # noqa: ARG002 - part of the interface
        """None."""
        return {}


Resolving = Callable[[], Resolver | None]
"""Returns the current DNS server; None: containers use the engine's DNS, which knows those on the
same machine."""


def search_domains(app: AppKey) -> tuple[str, str]:
    """The search domains for short names: the app, then its environment."""
    return f"{app.app}.{app.environment}.orb", f"{app.environment}.orb"


def some_of(services: Collection[ServiceKey]) -> str:
    """Services in a message: `shop.web and 2 more`."""
    first, others = min(services), len(services) - 1
    where = "" if first.environment == DEFAULT_ENVIRONMENT else f" in {first.environment}"
    return f"{first.app}.{first.service}{where}" + (f" and {others} more" if others else "")


def how_to_restart(services: Collection[ServiceKey]) -> str:
    """The remedy that restarts the apps of these services; there may be none that are known.
    Without names, the command would restart the app of the reader's folder."""
    apps = {key.owner for key in services}
    if not apps:
        return "run `orbctl restart APP -e ENV` for their apps"
    first = min(apps)
    others = ", and the same for their other apps" if len(apps) > 1 else ""
    return f"run `orbctl restart {first.app} -e {first.environment}`{others}"


def no_resolver() -> Resolver | None:
    """This node has no DNS server of its own."""
    return None


def no_variables(app: AppKey) -> Mapping[str, str]:  # noqa: ARG001 - part of the interface
    """No variables."""
    return {}


@dataclass(frozen=True, slots=True)
class Addresses:
    """Where tasks without DNS find services."""

    variables: Callable[[AppKey], Mapping[str, str]] = no_variables
    """Returns the environment variables with the addresses of an app's services."""
    network: Callable[[], str] = str
    """Returns the network of these addresses; empty: it is not known yet."""


NO_ADDRESSES: Final = Addresses()


def lasting_name(replica: ReplicaKey) -> str:
    """The host name of a replica with data: `db-1-3fa9c2d1`. Data depend on it, so it must stay the
    same in later versions.

    It has no underscores, which Java refuses in URLs. It differs from Compose's name for the
    container, because the engine would then answer that one with an address that does not last.
    """
    words = replica.service[:20].lower().replace("_", "-").rstrip("-")
    return f"{words}-{replica.number}-{lasting_mark(replica.owner)}"


def lasting_mark(service: ServiceKey) -> str:
    """The end of these names. It tells apart the services of other apps and environments."""
    return sha256("/".join(service).encode()).hexdigest()[:8]
