"""Keeps the IPv6 routes that the kernel learns from routers, although the node forwards packets.

The engine turns on forwarding for a network with IPv6. An interface with `accept_ra=1` then drops
its default route and ignores routers; with 2 it goes on as before. At a boot the engine starts
before the agent, so the setting is also written to a file that the system reads.
"""

import contextlib
import socket
from pathlib import Path
from typing import Final

from orb.certificate_files import write_together
from orb.logs import Logger

UNLESS_FORWARDING: Final = "1"
ALWAYS: Final = "2"
_FILE_START: Final = "99-orb-accept-ra-"
_SOLICITATION: Final = bytes([133, 0, 0, 0, 0, 0, 0, 0])
"""Asks routers to advertise themselves now (RFC 4861). The kernel adds the checksum."""

log = Logger("networks")


class Advertisements:
    """The setting `accept_ra` of the machine's interfaces."""

    def __init__(self, settings: Path, files: Path) -> None:
        """*settings* has a folder for each interface. The system reads *files* at a boot."""
        self._settings, self._files = settings, files

    def setting(self, interface: str, name: str = "accept_ra") -> str:
        """The kernel's value; empty if there is none."""
        with contextlib.suppress(OSError):
            return (self._settings / interface / name).read_text().strip()
        return ""

    def keep(self, interface: str) -> None:
        """Let an interface that accepts advertisements go on doing so, if that is permitted."""
        if self.setting(interface) != UNLESS_FORWARDING:
            return
        file = self._files / f"{_FILE_START}{interface}.conf"
        text = f"# Orb: keeps the IPv6 default route while Docker forwards\n{line_for(interface)}\n"
        try:  # the file first: without it, the node would lose the route at its next boot
            write_together((file, text.encode(), 0o644))
            self._accept(interface)
        except OSError as error:
            log.warning("`accept_ra` cannot be set", interface=interface, why=error)

    def restore(self) -> None:
        """Undo a reset, as by `ifup`, of the interfaces that have a file."""
        for file in self._files.glob(f"{_FILE_START}*.conf"):
            interface = file.stem.removeprefix(_FILE_START)
            if self.setting(interface) == UNLESS_FORWARDING:
                with contextlib.suppress(OSError):
                    self._accept(interface)
                    _solicit(interface)

    def _accept(self, interface: str) -> None:
        (self._settings / interface / "accept_ra").write_text(ALWAYS)
        log.info("`accept_ra` is 2 now, so that the IPv6 default route stays", interface=interface)


def line_for(interface: str) -> str:
    """The setting as `sysctl` and its files take it."""
    return f"net.ipv6.conf.{interface.replace('.', '/')}.accept_ra={ALWAYS}"


def _solicit(interface: str) -> None:
    """Otherwise the route returns with the next advertisement, which may take half an hour."""
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as sender:
        sender.settimeout(0)
        sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        sender.sendto(_SOLICITATION, ("ff02::2", 0, 0, socket.if_nametoindex(interface)))
