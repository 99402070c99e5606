"""The names that a manifest shows a service to call, and the services to which they lead.

It follows the common cases of `agent.network.names`, but reads manifests instead of routes.
"""

import re
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Final, NamedTuple

from controlplane.routing.derive import networks_in
from orb.container import DEFAULT_NETWORK
from orb.ids import AppKey, ServiceKey
from orb.mentions import plain
from orb.spec import AppSpec, ServiceSpec

_NAME: Final = r"([\w.-]{1,253}+)"
_HOST: Final = re.compile(
    rf"(?<!s3)(?<!gs)://(?:[^/@\s]{{0,500}}+@)?+{_NAME}|(?<![\w./-]){_NAME}:\d\d++(?![\w.@-])"
    rf"|(?:(?<!\S)-h |host(?:name)?[= ]){_NAME}",
    re.IGNORECASE,
)
"""A name in a URL, before a port, or after an option such as `--host`."""
_FOR_HOSTS: Final = re.compile(r"(?<!ALLOWED_)(HOST(NAME)?|ADDR(ESS)?|SERVER)S?$", re.IGNORECASE)
"""Variables whose whole value names hosts."""

_CONTAINER: Final = re.compile(r"[-_](.+)[-_]\d+|_(.+)")
"""What follows the name of the app in Compose's and Swarm's names: `shop-web-1`, `shop_web`."""


class _Holder(NamedTuple):
    """A service, and the networks on which it has a name."""

    key: ServiceKey
    networks: tuple[str, ...]


class Directory:
    """The names of the services of some *apps*."""

    def __init__(self, apps: Mapping[AppKey, AppSpec]) -> None:
        self._apps = apps

    def holders(self, app: AppKey, name: str) -> list[_Holder]:
        """The services with a name that *app* writes: `db`, `db.shop`, `db.shop.prod.orb`."""
        parts = name.split(".")
        if len(parts) > 3 and parts[-1] == "orb":
            return self._named(AppKey(parts[-2], parts[-3]), ".".join(parts[:-3]))
        rest, _, other = name.rpartition(".")
        found = self._named(app, name) or self._named(AppKey(app.environment, other), rest)
        container = name.startswith(app.app) and _CONTAINER.fullmatch(name.removeprefix(app.app))
        return found or (self._named(app, container[1] or container[2]) if container else [])

    def reached(self, app: AppKey, caller: ServiceSpec, name: str) -> set[ServiceKey]:
        """The services that the *caller* finds: its own app's, else those on a shared network."""
        found = [one for one in self.holders(app, name) if _share(app, caller, one)]
        if not found:
            shared = {one for one in networks_in(caller) if _is_shared(one)}
            others = self._by_name.get((app.environment, name)) or self._containers(app, name)
            found = [one for one in others if shared.intersection(one.networks)]
        return {one.key for one in found}

    def _containers(self, app: AppKey, name: str) -> list[_Holder]:
        """The services of any app whose containers Compose or Swarm calls so."""
        owners = (AppKey(app.environment, name[: one.start()]) for one in re.finditer("[-_]", name))
        return [one for key in owners if key in self._apps for one in self.holders(key, name)]

    def _named(self, app: AppKey, name: str) -> list[_Holder]:
        found = self._by_name.get((app.environment, name), ())
        return [one for one in found if one.key.owner == app]

    @cached_property
    def _by_name(self) -> Mapping[tuple[str, str], list[_Holder]]:
        found: dict[tuple[str, str], list[_Holder]] = {}
        for app, spec in self._apps.items():
            for service in spec.services:
                for name, networks in names_of(service).items():
                    holder = _Holder(ServiceKey(*app, service.name), networks)
                    found.setdefault((app.environment, name), []).append(holder)
        return found


def names_of(service: ServiceSpec) -> dict[str, tuple[str, ...]]:
    """The names of a service in its app, each with the networks on which it has that name."""
    container, networks = service.task.container, networks_in(service)
    known = dict(zip(container.networks or (DEFAULT_NETWORK,), networks, strict=False))
    found: dict[str, tuple[str, ...]] = {}
    for one in (one for one in container.networking.endpoints if one.network in known):
        for alias in map(plain, one.aliases):
            found[alias] = (*found.get(alias, ()), known[one.network])
    own = filter(None, (service.name, container.hostname, container.container_name))
    return found | dict.fromkeys(map(plain, own), networks)


def has_shared_network(service: ServiceSpec) -> bool:
    """Whether other apps may find it by its name alone."""
    return any(map(_is_shared, networks_in(service)))


def texts_of(service: ServiceSpec) -> tuple[str, ...]:
    """Its command, and the values of its variables."""
    container = service.task.container
    command = " ".join((*(container.entrypoint or ()), *(container.command or ())))
    return command, *container.environment.values()


def hosts_of(service: ServiceSpec) -> set[str]:
    """The words of these texts that stand for hosts, unless `extra_hosts` has them."""
    networking = service.task.container.networking
    if networking.mode in {"host", "none", "bridge"}:
        return set()
    fixed = (one.partition(":")[0] for one in networking.extra_hosts)
    return {*map(plain, _hosts(service))} - {*map(plain, fixed)}


def _hosts(service: ServiceSpec) -> Iterator[str]:
    for text in texts_of(service):
        yield from (found[found.lastindex or 0] for found in _HOST.finditer(text))
    for name, text in service.task.container.environment.items():
        if _FOR_HOSTS.search(name):
            yield from text.replace(",", " ").split()


def _share(app: AppKey, caller: ServiceSpec, holder: _Holder) -> bool:
    """A sidecar has no networks of its own, and counts as being on all."""
    mine, theirs = networks_in(caller), holder.networks
    common = (one for one in theirs if one in mine)
    is_own = holder.key.owner == app
    return not (mine and theirs) or any(
        is_own or x == DEFAULT_NETWORK or _is_shared(x) for x in common
    )


def _is_shared(network: str) -> bool:
    return network.startswith("/")
