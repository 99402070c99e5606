"""What the Docker Engine adds to the DNS settings of containers. Its API does not tell."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from agent.runtime.containers.engine_settings import command_of_engine, config_of, values_of
from agent.runtime.docker_endpoints import networks_of
from agent.runtime.names import MachineDns, machine_dns

FILE: Final = "/etc/resolv.conf"
HIDDEN: Final = (
    "find no service by its short name: their Docker Engine sets `ndots`; set it in their "
    "`dns_opt` instead"
)
ASKED_BESIDE: Final = (
    "may miss services: this Docker Engine lets them ask their IPv6 `dns` servers beside the node; "
    "add an IPv4 server to `dns`"
)
_NDOTS: Final = re.compile(r"^options\s.*\bndots:[1-9]", re.MULTILINE)
_FORWARDS: Final = re.compile(r"^options\s.*\bndots:0\b", re.MULTILINE)
"""The engine writes this if it forwards short names. Another value is then the program's own."""
_OWN_DOMAIN: Final = re.compile(r"^search\s.*\.orb\b", re.MULTILINE)
_IPV6_SERVER: Final = re.compile(r"^nameserver\s+(?!::1$)\S*:", re.MULTILINE)


def inherited_dns(root: Path = Path("/")) -> MachineDns:
    """The settings that a container without its own would get: the engine's, else the machine's.

    The engine's options count only with `ndots`. It may not have read its file yet, and a container
    would then get that option from the machine unnoticed.
    """
    machine, words = machine_dns(root / FILE.lstrip("/")), command_of_engine(root / "proc")
    config = config_of(words, root)
    options = (*values_of(words, "--dns-opt"), *_texts(config.get("dns-opts")))
    search = (*values_of(words, "--dns-search"), *_texts(config.get("dns-search")))
    return MachineDns(
        options if any("ndots" in option for option in options) else machine.options,
        tuple(domain for domain in search if domain != ".") if search else machine.search,
    )


def fault_of(inspected: Mapping[str, Any]) -> str:
    """Why a running container misses services because of what the engine has written into its
    `resolv.conf`, with the remedy; empty: it does not, or the agent cannot read that file."""
    if any(mount["Destination"] == FILE for mount in inspected.get("Mounts") or ()):
        return ""
    try:
        text = Path(inspected.get("ResolvConfPath") or "").read_text(errors="replace")
    except OSError:
        return ""
    if _NDOTS.search(text) and not (_FORWARDS.search(text) or _OWN_DOMAIN.search(text)):
        return HIDDEN
    networks = networks_of(inspected).values()
    has_ipv6 = any(network.get("GlobalIPv6Address") for network in networks)
    return ASKED_BESIDE if has_ipv6 and _IPV6_SERVER.search(text) else ""


def _texts(value: object) -> Sequence[str]:
    return [each for each in value if isinstance(each, str)] if isinstance(value, list) else []
