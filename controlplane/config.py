"""The configuration of `orb-server`: the one table of its options."""

import base64
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from orb.address_blocks import (
    AUTO,
    BLOCK_PREFIX,
    BLOCK_PREFIXES,
    NETWORKS,
    OFF,
    WAYS,
    container_network,
)
from orb.config import load, option
from orb.config_kinds import (
    ADDRESS,
    CLIENT_PORT,
    PATH,
    PEER_PORT,
    SERVER_NAME,
    SWITCH,
    TEXT,
    Address,
    Kind,
    ServerAddress,
    choice,
    integer,
    pairs_of,
    parse_server,
)
from orb.errors import InvalidInput, NotFound
from orb.file_permissions import reachable
from orb.ids import ServerName
from orb.logs import LogFormat, LogLevel
from orb.routes import SERVICE_NETWORK, service_network

SERVERS_MAX: Final = 7
"""Servers in one cluster; more make it slower, not safer."""
METRICS_AT: Final = Address("127.0.0.1", 7402)
"""The default address at which monitoring systems on the same machine read metrics."""
METRICS_MIB_MIN: Final = 16
METRICS_MIB_MAX: Final = 1024 * 1024
ABOUT: Final = (
    "A server of an Orb cluster. `orb-server recover …` makes a stopped server the only "
    "one of its cluster, after most of the others are lost for good. "
    "`orb-server backup FOLDER …` copies the data of a server, which may run, to a new folder."
)
MOUNTS: Final = Path("/proc/self/mountinfo")
_PRIVATE_TMP: Final = re.compile(rb"/systemd-private-\w+-orb-server\S*/tmp ")
"""What systemd mounts at /tmp and /var/tmp for the unit of a server (`PrivateTmp`)."""


def _parse(name: str, text: str) -> ServerAddress:
    SERVER_NAME.parse(name)
    return parse_server(text)


def _way(text: str) -> str:
    if text not in {*WAYS, OFF}:
        raise ValueError(f"{text[:40]!r} is none of {', '.join((*WAYS, OFF))}")
    return text


def _directory(text: str) -> str:
    parts = urlsplit(text)
    if parts.scheme != "https" or not parts.netloc or not text.isprintable():
        raise ValueError(f"{text[:80]!r} is no address that begins with https://")
    try:
        _ = urlsplit(text.strip()).port
    except ValueError:
        raise ValueError(f"the port of {text[:80]!r} is no number up to 65535") from None
    # Requests ignore spaces around it. Without them it would be another issuer than before.
    return text


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerConfig:
    """The options of an `orb-server`."""

    name: str = option(SERVER_NAME, "the name of this server, as in its certificate")
    servers: Mapping[str, ServerAddress] = option(
        pairs_of("NAME=HOST[:PORT[:PEER_PORT]],…", _parse),
        "all servers of the cluster, including this one, with the addresses for orbctl "
        f"and agents (PORT, default {CLIENT_PORT}) and for the other servers (PEER_PORT, "
        f"default {PEER_PORT}); default: only this server, on 127.0.0.1",
        default={},
    )
    listen: Address | None = option(
        ADDRESS, "listen for orbctl and agents here instead of at HOST:PORT", default=None
    )
    peer_listen: Address | None = option(
        ADDRESS, "listen for the other servers here instead of at HOST:PEER_PORT", default=None
    )
    certs: Path = option(
        PATH, "the folder of ca.pem, cert.pem and key.pem", default=Path("/etc/orb/certs")
    )
    data: Path = option(
        PATH, "the folder of the log and its snapshots", default=Path("/var/lib/orb/server")
    )
    in_memory: bool = option(
        SWITCH, "store nothing on disk; for tests with a single server", default=False
    )
    join: bool = option(
        SWITCH,
        "join a running cluster: with an empty folder, wait until `orbctl server add` names this "
        "server; once it is a member, this changes nothing",
        default=False,
    )
    service_network: str = option(
        Kind("NETWORK", lambda text: str(service_network(str(text)))),
        "the network for service addresses, which nothing else may use; set the same on "
        f"all servers; default: unchanged, at first {SERVICE_NETWORK}",
        default="",
    )
    container_network: str = option(
        Kind(f"NETWORK|{OFF}", lambda text: container_network(str(text))),
        "give nodes blocks of this network for their containers, which nothing else may use; the "
        f"cluster agrees on it, so say the same on all servers; {OFF}: nodes choose addresses by "
        "themselves, and new ones have no encrypted connections; default: as agreed, at first "
        f"{NETWORKS[0]} or another one if nodes reach that already",
        default="",
    )
    container_block: int = option(
        integer(BLOCK_PREFIXES[0], BLOCK_PREFIXES[-1]),
        "with `container-network`: the prefix of the first block of a node; further ones grow",
        default=BLOCK_PREFIX,
    )
    mesh: str = option(
        Kind("|".join((*WAYS, OFF)), lambda text: _way(str(text))),
        "how packets of containers travel between nodes: encrypted where nodes can (auto, "
        "wireguard), or on a trusted network by vxlan or routes; off: only through proxies; the "
        "cluster agrees on it, so say the same on all servers",
        default=AUTO,
    )
    acme_directory: str = option(
        Kind("URL", lambda text: _directory(str(text))),
        "request certificates for hosts with `tls: auto` from this ACME directory and "
        "accept its terms, for example https://acme-v02.api.letsencrypt.org/directory; "
        "set the same on all servers; default: the cluster's own authority signs them",
        default="",
    )
    acme_email: str = option(TEXT, "the contact address for the ACME directory", default="")
    acme_eab_kid: str = option(
        TEXT,
        "the key ID of an account that you have with the ACME directory already, if it asks for "
        "one (external account binding)",
        default="",
    )
    acme_eab_key: Path | None = option(
        PATH, "the file with the HMAC key of that account, as the directory gives it", default=None
    )
    acme_ca: Path | None = option(
        PATH,
        "trust the authorities in this file for the ACME directory; default: those of the machine",
        default=None,
    )
    metrics_listen: Address | None = option(
        Kind(f"HOST:PORT|{OFF}", lambda text: None if text == OFF else ADDRESS.parse(text)),
        "serve metrics (/metrics), service discovery (/sd) and health (/healthz, /readyz) "
        "at this address, over HTTP without authentication; 0.0.0.0:7402 means all "
        f"addresses; default: {METRICS_AT}, reachable only from this machine, or another "
        "port if that is taken",
        default=METRICS_AT,
    )
    metrics_mib: int = option(
        integer(METRICS_MIB_MIN, METRICS_MIB_MAX),
        "the maximum size of the history of metrics in `data`; the oldest is deleted first",
        default=512,
    )
    log_level: LogLevel = option(
        choice(LogLevel), "the least important messages to log", default=LogLevel.INFO
    )
    log_format: LogFormat = option(
        choice(LogFormat), "log as text or as JSON", default=LogFormat.TEXT
    )
    otlp_endpoint: str = option(
        TEXT,
        "send traces and metrics to this OpenTelemetry collector (http://host:4317); default: off",
        default="",
    )

    @property
    def members(self) -> Mapping[ServerName, ServerAddress]:
        """Every server of the cluster with its addresses, by name."""
        alone = {self.name: parse_server("127.0.0.1")}
        return {ServerName(name): place for name, place in (self.servers or alone).items()}

    @property
    def client_listener(self) -> Address:
        """Where this server listens for orbctl and agents."""
        return self.listen or self.members[ServerName(self.name)].client

    @property
    def peer_listener(self) -> Address:
        """Where this server listens for the other servers."""
        return self.peer_listen or self.members[ServerName(self.name)].peer


def read_config(arguments: Sequence[str], environ: Mapping[str, str]) -> ServerConfig:
    """The configuration of this server. Raises InvalidInput or NotFound; `--help` exits."""
    config = load(ServerConfig, program="server", about=ABOUT, arguments=arguments, environ=environ)
    _check(config)
    binding_key(config)
    return config


def options_among_servers(config: ServerConfig) -> list[str]:
    """The servers that are named like options: in a file, all lines after `[servers]` are
    servers."""
    options = {one.name.replace("_", "-") for one in fields(config)}
    return sorted(name for name in config.servers if name in options)


def _check(config: ServerConfig) -> None:
    names = ", ".join(config.servers)
    if config.servers and config.name not in config.servers:
        raise InvalidInput(
            f"`servers` does not name this server, {config.name!r}: it has {names}",
            remedy="`servers` is the same on all servers, `name` differs",
        )
    if len(config.servers) > SERVERS_MAX:
        raise InvalidInput(
            f"`servers` has {len(config.servers)} names; the maximum is {SERVERS_MAX}"
        )
    if config.in_memory and len(config.servers) > 1:
        raise InvalidInput("`in-memory` needs a single server, but `servers` names more")
    if config.acme_ca is not None:
        _check_acme_ca(config.acme_ca)
    if config.in_memory and config.join:
        raise InvalidInput("`in-memory` and `join` exclude each other")
    _check_places(config)
    if not config.in_memory and _is_deleted_at_stop(config.data):
        raise InvalidInput(
            f"`data` is {config.data}, which systemd deletes whenever this server stops",
            remedy="name a folder outside of /tmp and /var/tmp",
        )


def _is_deleted_at_stop(folder: Path) -> bool:
    """Whether the innermost mount with this folder is a temporary one of the server's unit."""
    try:
        lines = MOUNTS.read_bytes().split(b"\n")
    except OSError:
        return False
    mounts = {os.fsdecode(line.split(b" ")[4]): line for line in lines if line}
    real = Path(os.path.realpath(folder))
    found = (mounts[str(each)] for each in (real, *real.parents) if str(each) in mounts)
    return bool(_PRIVATE_TMP.search(next(found, b"")))


def _check_acme_ca(path: Path) -> None:
    try:
        if not reachable(path).is_file():
            raise NotFound(f"`acme-ca` names the file {path}, which does not exist")
    except OSError as error:
        raise InvalidInput(f"`acme-ca`: {path} cannot be read: {error.strerror}") from None


def _check_places(config: ServerConfig) -> None:
    places = [place for server in config.servers.values() for place in server]
    for place in places:
        if places.count(place) > 1:
            raise InvalidInput(f"`servers` gives the address {place} twice")
    if config.client_listener == config.peer_listener and not config.in_memory:
        raise InvalidInput(
            f"`listen` and `peer-listen` are both {config.client_listener}",
            remedy="clients and the other servers need different ports",
        )


def binding_key(config: ServerConfig) -> bytes:
    """The key in `acme-eab-key`; empty if none is named. Raises InvalidInput, NotFound."""
    path = config.acme_eab_key
    if bool(config.acme_eab_kid) is not (path is not None):
        raise InvalidInput(
            "`acme-eab-kid` and `acme-eab-key` belong together, and one of them is missing",
            remedy="set both, or none",
        )
    if path is None:
        return b""
    try:
        text = path.read_text(encoding="ascii").strip().rstrip("=")
        key = base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except OSError as error:
        raise NotFound(f"`acme-eab-key`: {path} cannot be read: {error.strerror}") from None
    except ValueError:
        key = b""
    if not key:
        raise InvalidInput(
            f"`acme-eab-key`: what is in {path} is no HMAC key",
            remedy="write the key into it as the directory gives it, in base64url",
        )
    return key
