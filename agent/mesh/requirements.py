"""Checks and sets what the container network requires of a machine: programs and kernel settings.

`obstacle` names what is missing.
"""

import contextlib
from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from agent.mesh.commands import Commands, MeshFailure, parsed
from agent.mesh.plan import Plan, Way

PROBE: Final = "orbmesh-probe"
PACKAGES: Final = {
    "nft": "nftables",
    "ip": "iproute2",
    "bridge": "iproute2",
    "wg": "wireguard-tools",
}
"""The packages of the programs, on Debian and most other distributions."""

FORWARDING: Final = "net/ipv4/ip_forward"
"""Docker with its nftables backend does not enable it."""
HALF_CLOSED: Final = "net/netfilter/nf_conntrack_tcp_timeout_close_wait"
"""The seconds of silence after which the kernel forgets a connection that one side has closed. A
later answer does not get back the address of the service, and is lost."""
HALF_CLOSED_DEFAULT: Final = "60"
HALF_CLOSED_SECONDS: Final = "3600"
"""As long as the proxy waits. Kubernetes sets the same value."""
MODULE: Final = "br_netfilter"
"""Lets the firewall see packets between two containers of one network: it replaces the address of a
service on the way there and restores it on the way back."""
ON_ALL_BRIDGES: Final = ("bridge-nf-call-iptables", "bridge-nf-call-ip6tables")
"""Settings that have the firewall see the packets of all bridges. The engine's rules would drop
those of virtual machines, so only the bridges of containers get their own setting."""
SYSTEM: Final = Path("/proc/sys")
LOOSE: Final = "2"
"""Reverse path filtering: accept packets whose source is reached by another interface. The kernel
takes the larger of this and the value for all interfaces, which is 1 on some distributions."""
LOOPBACK: Final = "lo"
FIREWALLD: Final = "org.fedoraproject.FirewallD1"
"""Its name on D-Bus."""


async def obstacle(way: Way, commands: Commands, *, is_root: bool) -> str:
    """The first missing requirement, with its remedy; empty: none is missing."""
    if not is_root:
        return "the agent is not root: run it as root to connect containers of all nodes directly"
    needed = ("nft", "ip", "bridge", *(["wg"] if way is Way.WIREGUARD else []))
    for program in needed:
        if not commands.has(program):
            return f"`{program}` is missing: install the package {PACKAGES[program]}"
    if way is Way.WIREGUARD and not commands.has("wireguard-go") and not await _in_kernel(commands):
        return "the kernel has no WireGuard: install the package wireguard-go"
    return ""


async def _in_kernel(commands: Commands) -> bool:
    """Whether the kernel has WireGuard. The test creates an interface and deletes it at once."""
    try:
        await commands.run("ip", "link", "add", PROBE, "type", "wireguard")
        await commands.run("ip", "link", "del", PROBE)
    except MeshFailure:
        return False
    return True


async def have_settings(commands: Commands, system: Path = SYSTEM) -> None:
    """Apply all kernel settings. Raises MeshFailure."""
    if not (system / "net/bridge").exists():
        await commands.run("modprobe", MODULE)
        for name in ON_ALL_BRIDGES:  # the module turns them on
            with contextlib.suppress(OSError):
                (system / "net/bridge" / name).write_text("0")
    with contextlib.suppress(OSError):  # other connections work without it
        if (system / HALF_CLOSED).read_text().strip() == HALF_CLOSED_DEFAULT:
            (system / HALF_CLOSED).write_text(HALF_CLOSED_SECONDS)
    path = system / FORWARDING
    try:
        if path.read_text().strip() != "1":
            path.write_text("1")
    except OSError as error:
        raise MeshFailure(f"the kernel does not take {FORWARDING}=1: {error}") from error


async def have_trust(card: str, commands: Commands) -> None:
    """Put the interface into the trusted zone of firewalld, if that runs, as Docker does with its
    bridges: firewalld rejects packets that pass from other zones to containers. Raises
    MeshFailure."""
    call = ("dbus-send", "--system", "--print-reply")
    bus = ("--dest=org.freedesktop.DBus", "/", "org.freedesktop.DBus.NameHasOwner")
    try:
        if "true" not in await commands.run(*call, *bus, f"string:{FIREWALLD}"):
            return
    except MeshFailure:
        return  # there is no D-Bus, and so no firewalld
    place = (f"--dest={FIREWALLD}", f"/{FIREWALLD.replace('.', '/')}")
    method = f"{FIREWALLD}.zone.changeZoneOfInterface"
    await commands.run(*call, *place, method, "string:trusted", f"string:{card}")


async def have_bridges(plan: Plan, commands: Commands, system: Path = SYSTEM) -> None:
    """Apply the settings of the container bridges on this machine. Raises MeshFailure."""
    ours = dict(_bridges(plan, await commands.run("ip", "-j", "-d", "-4", "addr", "show")))
    unseen = [name for name, is_seen in ours.items() if not is_seen]
    lines = [f"link set dev {name} type bridge nf_call_iptables 1\n" for name in unseen]
    if lines:
        await commands.run("ip", "-force", "-batch", "-", text="".join(lines))
    for name in sorted(ours):
        # A container on several networks answers through its default route, also for its other
        # addresses.
        path = system / "net/ipv4/conf" / name / "rp_filter"
        with contextlib.suppress(OSError):  # the bridge may have been deleted
            if path.read_text().strip() != LOOSE:
                path.write_text(LOOSE)
    # A bridge never sends a packet back through the port it came from, unless the port is in
    # hairpin mode. A container may call its own service, so it needs that.
    ports = parsed(await commands.run("bridge", "-j", "-d", "link", "show"))
    closed = [one for one in ports if one.get("hairpin") is False and one.get("master") in ours]
    lines = [f"link set dev {one['ifname']} hairpin on\n" for one in closed]
    if lines:  # a container may end meanwhile: the others still get their settings
        await commands.run("bridge", "-force", "-batch", "-", text="".join(lines))


def _bridges(plan: Plan, shown: str) -> Iterator[tuple[str, bool]]:
    """The interfaces with an address in the blocks of this machine, and whether the firewall sees
    all their packets."""
    for card in parsed(shown):
        found = [IPv4Address(each["local"]) for each in card.get("addr_info", ())]
        is_bridge = card["ifname"] != LOOPBACK
        if is_bridge and any(address in block for address in found for block in plan.blocks):
            options = card.get("linkinfo", {}).get("info_data", {})
            yield card["ifname"], options.get("nf_call_iptables", 1) == 1
