"""Warns of changed volumes, networks and grace periods where the result differs from what a change
suggests.

An engine can change none of them: a service gets another one, or the former one as it is.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final

from controlplane.state import new_folders, outside_data, route_warnings
from controlplane.state.tables import Release, State
from orb.bridge_options import BRIDGE_NAME
from orb.container import NetworkSpec
from orb.data_folders import runs_database
from orb.same_storage import place_of_volume
from orb.spec import AppSpec, VolumeSpec

WARNS_RULES: Final = 3
"""Since these rules, a release warns of them."""

Subnet = IPv4Network | IPv6Network


def told(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """Warnings for such volumes and networks, new folders, data from before Orb, and routes."""
    spec = release.spec
    yield from new_folders.told(state, release.app, spec, earlier)
    yield from outside_data.told(state, release.app, spec, earlier)
    if earlier is None or state.rules < WARNS_RULES:
        return
    yield from route_warnings.of_aliases(spec, earlier)
    yield from () if release.restores else route_warnings.told(spec, earlier)
    yield from _of_grace_periods(spec, earlier)
    volumes, networks = {one.name: one for one in earlier.volumes}, _networks(earlier)
    back = f"is the one of release {release.restores} again: data in another one stays there"
    for volume in spec.volumes:
        if effect := _of_volume(volumes.get(volume.name, volume), volume):
            yield f"warning: the volume {volume.name} {back if release.restores else effect}"
    for name, network in _networks(spec).items():
        if effect := _of_network(networks.get(name, network), network):
            yield f"warning: the network {name} {effect}"
        if not release.restores and (held := _held(networks.values(), network)):
            yield (
                f"warning: the network {name} cannot be created on nodes where the former one has "
                f"{held[0]}, so the release may fail. Use another {held[1]}, or delete the app "
                "first"
            )


def _of_grace_periods(spec: AppSpec, earlier: AppSpec) -> Iterator[str]:
    """The release that gives a service with data more time is itself the last to kill it."""
    before = {one.name: one for one in earlier.services if one.replicas or one.is_global}
    for one in spec.services:
        old = before.get(one.name, one).task
        is_longer = old.container.stop_grace_period_ms < one.task.container.stop_grace_period_ms
        has_data = one.is_stateful or runs_database(one.task)
        if is_longer and has_data and old.ports == one.task.ports:  # ports change the default
            yield (
                f"warning: running replicas of {one.name} still stop with their former "
                "`stop_grace_period`, and are killed after it"
            )


def _of_volume(old: VolumeSpec, new: VolumeSpec) -> str:
    other = "is another one now: it does not get the former data, which stays where it is"
    if not new.external and (place := place_of_volume(new)) and place == place_of_volume(old):
        other = ""
    names = [one.outside_name or (one.name if one.external else "") for one in (old, new)]
    if names[0] != names[1]:
        may_be_own = not all(names) and "".join(names).startswith("orb-")
        return "" if may_be_own else other
    is_local = {old.driver, new.driver} <= {"", "local"}
    if not is_local or old.driver_opts == new.driver_opts:
        return ""
    return _with_other_options(new, names[1]) if names[1] else other


def _with_other_options(volume: VolumeSpec, name: str) -> str:
    """What becomes of a volume that keeps its *name* in the engine."""
    first = "is the one that first had its name, with the `driver_opts` and data of that one"
    if volume.external:
        return f"{first}. If its `driver_opts` have changed since, that is older data"
    if not volume.driver_opts:
        return f"{first}. For a new, empty one, change its `name` too"
    return (
        f"may not use its new `driver_opts`: {name} keeps its former place and data, also for apps "
        "that have it as `external`. If Orb has created it, this app gets another volume, without "
        "that data; else it stays there. To move it, change its `name` too, in all apps that use it"
    )


def _networks(spec: AppSpec) -> dict[str, NetworkSpec]:
    containers = (service.task.container for service in spec.services)
    return {one.name: one for each in containers for one in each.networking.networks}


def _of_network(old: NetworkSpec, new: NetworkSpec) -> str:
    if new.external or not new.outside or old.outside != new.outside:
        return ""
    if replace(old, external=False, outside_name=new.outside_name) == new:
        return ""
    why = "an engine cannot change a network"
    return f"may keep its former settings: {why}. Change its `name` too, in all apps that use it"


def _held(former: Collection[NetworkSpec], new: NetworkSpec) -> tuple[str, str] | None:
    """A subnet or bridge of a *former* network that *new* needs, unless *new* is one of them; with
    the word for it."""
    held: list[Subnet] = []
    for old in former:
        if old == new or (new.outside and old.outside == new.outside):
            return None
        held += _subnets(old)
    if subnet := next((one for one in held if any(map(one.overlaps, _subnets(new)))), None):
        return str(subnet), "subnet"
    bridge = new.driver_opts.get(BRIDGE_NAME)
    is_held = bridge and any(old.driver_opts.get(BRIDGE_NAME) == bridge for old in former)
    return (f"the bridge {bridge}", "bridge name") if is_held else None


def _subnets(network: NetworkSpec) -> Iterator[Subnet]:
    """Those that the engine's own IPAM driver gives to this network only."""
    for pool in () if network.external or network.ipam.driver else network.ipam.pools:
        with suppress(ValueError):  # a pool need not name one
            yield ip_network(pool.subnet, strict=False)
