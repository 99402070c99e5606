"""Lets running containers reach services after a change of `service-network`.

The address of a container's DNS server cannot be changed, and programs such as nginx ask for a name
once. Every service keeps its place in the new network, so the firewall of the container translates
the former addresses. These rules outlast the agent and end with the container.
"""

import asyncio
import contextlib
import re
import subprocess
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any, Final

from agent.runtime.containers.body import LABEL_REPLICA, LABEL_SERVICES
from agent.runtime.containers.engine_dns import fault_of
from agent.runtime.containers.network_namespaces import within
from agent.runtime.containers.tasks import read_replica
from agent.runtime.firewall import PATIENCE, SECONDS
from agent.runtime.flows import forget_flows
from agent.runtime.names import Resolving, how_to_restart, search_domains, some_of
from agent.runtime.task_files import Places
from orb.ids import ServiceKey
from orb.logs import Logger

CHAIN: Final = "ORB-SERVICES"
TRIES_MAX: Final = 20
"""Failed attempts to read the rules of a container that is not known to have any."""
CUT_OFF: Final = "find no service by name: they have started before `service-network` was changed"
_RULE: Final = re.compile(rf"^-A {CHAIN} -d (\S+) -j NETMAP --to (\S+)$", re.MULTILINE)
_JUMP: Final = f"OUTPUT -j {CHAIN}"
_OWN_KERNEL: Final = re.compile("runsc|gvisor|kata")
"""The packets of containers with these runtimes do not pass the firewall of their namespace."""

log = Logger("services")


@dataclass(frozen=True, slots=True)
class _Container:
    """A container after the last attempt to lead it to a *network* of services."""

    service: ServiceKey
    pid: int
    network: str
    fault: str
    """Why its `resolv.conf` hides services; empty: it does not."""
    is_cut_off: bool = False
    failures: int = 0
    """Failed attempts in a row: rules of a change that was undone may be left."""


class FormerNetworks:
    """The containers of one node that use its DNS."""

    def __init__(self, resolving: Resolving, places: Places | None = None) -> None:
        self._resolving = resolving
        self._mark = places.former_networks if places else None
        self._may_have_rules = self._mark is not None and self._mark.exists()
        """Until the first change, no firewall is read: that costs a process for each container,
        which may have to wait for the lock of `iptables-legacy`."""
        self._led_away = _named_in(self._mark)
        """The containers whose rules lead away from their first network."""
        self._containers: dict[str, _Container] = {}
        self._listed_in = ""
        """The network of services at the last listing of containers."""

    @property
    def _network(self) -> str:
        resolver = self._resolving()
        return resolver.network if resolver else ""

    @property
    def has_changed(self) -> bool:
        """Whether the network of services has changed since `keep`."""
        return bool(self._containers) and self._network not in {"", self._listed_in}

    @property
    def trouble(self) -> str:
        """The services whose containers miss others, and why."""
        found = self._containers.values()
        why = next((one.fault for one in found if one.fault), "")
        if cut_off := {one.service for one in found if one.is_cut_off}:
            return f"containers of {some_of(cut_off)} {CUT_OFF}; {how_to_restart(cut_off)}"
        faulty = {one.service for one in found if one.fault == why}
        return why and f"containers of {some_of(faulty)} {why}"

    def keep(self, containers: Collection[str]) -> None:
        """Drop all other containers. `follow` comes next, for each of these."""
        self._listed_in = self._network
        self._containers = {key: one for key, one in self._containers.items() if key in containers}
        self._remember(self._led_away.intersection(containers))

    async def follow(self, inspected: Mapping[str, Any]) -> None:
        """Lead an inspected container to the present network, if that is not done yet."""
        identity, pid, network = inspected["Id"], inspected["State"]["Pid"], self._network
        labels = inspected["Config"].get("Labels") or {}
        first = labels.get(LABEL_SERVICES, "")
        replica = read_replica(labels.get(LABEL_REPLICA, ""))
        if not (replica and pid and network and (first or _has_lost_its_dns(inspected, network))):
            self._containers.pop(identity, None)
            return
        last = self._containers.get(identity)
        if last is None or (last.pid, last.network) != (pid, network):
            last = _Container(replica.owner, pid, network, fault_of(inspected))
        elif not last.is_cut_off and last.failures in {0, TRIES_MAX}:
            return
        try:
            is_led, failures = bool(first) and await self._lead(inspected, first, network), 0
        except OSError:  # the firewall is busy, the engine is remote, or the agent is not root
            is_led = first == network and identity not in self._led_away
            failures = last.failures + 1
        self._containers[identity] = replace(last, is_cut_off=not is_led, failures=failures)

    async def _lead(self, inspected: Mapping[str, Any], first: str, network: str) -> bool:
        """Return whether the container reaches its DNS server. Raises OSError."""
        if first != network:
            self._may_have_rules = True
            self._save()
        runtime = inspected["HostConfig"].get("Runtime") or ""
        if not self._may_have_rules or _OWN_KERNEL.search(runtime):
            return first == network
        # Rules may be left even in its first network: the change was undone.
        identity, lead = inspected["Id"], partial(_lead, IPv4Network(first), IPv4Network(network))
        is_led = await asyncio.to_thread(within, inspected["State"]["Pid"], identity, lead)
        others = self._led_away - {identity}
        self._remember(others if first == network else others | {identity})
        return is_led

    def _remember(self, led_away: frozenset[str]) -> None:
        if led_away != self._led_away:
            self._led_away = led_away
            self._save()

    def _save(self) -> None:
        """Tell later agents too: the change may be undone while none runs."""
        if self._mark is not None:
            with contextlib.suppress(OSError):  # a full disk must not keep services from containers
                self._mark.write_text("\n".join(sorted(self._led_away)))


def _named_in(mark: Path | None) -> frozenset[str]:
    with contextlib.suppress(OSError):
        return frozenset(mark.read_text(errors="replace").split() if mark else ())
    return frozenset()


def _has_lost_its_dns(inspected: Mapping[str, Any], network: str) -> bool:
    """Whether an agent before 0.2 has given the container a DNS server in another network. The size
    of that network is not known, so its addresses cannot be translated."""
    labels, config = inspected["Config"]["Labels"], inspected["HostConfig"]
    replica = read_replica(labels[LABEL_REPLICA])
    if replica is None or LABEL_SERVICES in labels or not config.get("Dns"):
        return False
    asks_node = tuple(config.get("DnsSearch") or ())[:2] == search_domains(replica.owner.owner)
    return asks_node and config["Dns"][0] != str(IPv4Network(network).network_address + 1)


def translations(
    formers: Iterable[IPv4Network], network: IPv4Network
) -> Mapping[IPv4Network, IPv4Network]:
    """The addresses of the places that a former network and the present one both have, in each of
    the two. Addresses of the present network are left alone: they may be those of other services.
    """
    found = {}
    for former in sorted(formers):
        prefix = max(former.prefixlen, network.prefixlen)
        old, new = (IPv4Network((each.network_address, prefix)) for each in (former, network))
        if not old.overlaps(network):
            found[old] = new
    return found


def _lead(first: IPv4Network, network: IPv4Network) -> bool:
    """Translate all networks that the container of this thread has known, from its *first* one on.
    Return whether it reaches its DNS server. Raises OSError."""
    if Path("/proc/thread-self/ns/net").samefile("/proc/self/ns/net"):
        raise OSError("it has entered the network of its node, where rules would outlast it")
    saved = _run("iptables", PATIENCE, "-t", "nat", "-S")
    had = {IPv4Network(old): IPv4Network(new) for old, new in _RULE.findall(saved)}
    wanted = translations({first, *had, *had.values()}, network)
    if wanted != had:
        rules = [f"-A {CHAIN} -d {old} -j NETMAP --to {new}" for old, new in wanted.items()]
        jump = [] if f"-A {_JUMP}" in saved else [f"-I {_JUMP}"]
        text = "\n".join(["*nat", f":{CHAIN} -", *rules, *jump, "COMMIT", ""])
        _run("iptables-restore", PATIENCE, "--noflush", text=text)
        # Open connections are refused at their next packet. Otherwise they would hang.
        changed = {old for old, _ in wanted.items() ^ had.items()}
        with contextlib.suppress(OSError):
            forget_flows(lambda flow: any(IPv4Address(flow.asked[0]) in old for old in changed))
    return first.network_address in {each.network_address for each in (network, *wanted)}


def _run(*words: str, text: str = "") -> str:
    """The output of a command. Raises OSError."""
    try:
        done = subprocess.run(  # noqa: S603 - all words are ours
            words, input=text.encode(), capture_output=True, timeout=SECONDS, check=True
        )
    except subprocess.SubprocessError as error:
        log.debug("the firewall of a container cannot be used", why=error)
        raise OSError(str(error)) from error
    return done.stdout.decode(errors="replace")
