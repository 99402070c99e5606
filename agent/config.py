"""The configuration of `orb-agent`: the one table of its options."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields
from enum import Enum
from ipaddress import ip_network
from pathlib import Path
from typing import Final

from orb.config import load, option
from orb.config_kinds import (
    NODE_NAME,
    PATH,
    SERVERS,
    SWITCH,
    TEXT,
    Address,
    choice,
    integer,
    pairs_of,
    words_of,
)
from orb.constraints import check_label
from orb.errors import InvalidInput
from orb.logs import LogFormat, LogLevel
from orb.routes import CONTAINER_RANGES, container_range

ABOUT: Final = (
    "The agent of an Orb cluster runs tasks on its machine. `orb-agent leave …` removes "
    "everything of Orb from a machine that leaves its cluster. `orb-agent change-cluster "
    "…` lets the machine join a cluster that replaces its own, or return to servers from "
    "before a recovery."
)
CPUS_MAX: Final = 65_536
MEMORY_MIB_MAX: Final = 64 * 1024 * 1024
DEVICES_MAX: Final = 1_024
IMAGE_DAYS_MAX: Final = 3_650


class RuntimeKind(Enum):
    """What runs the tasks."""

    AUTO = "auto"
    """What ran tasks here before; else Docker where an engine answers, else processes."""
    DOCKER = "docker"
    PROCESS = "process"
    FAKE = "fake"


class ProxyKind(Enum):
    """What brings requests to tasks."""

    AUTO = "auto"
    """HAProxy where it is installed."""
    OFF = "off"


def _network(text: str) -> str:
    with suppress(ValueError):
        if "%" not in text:  # neither HAProxy nor nft takes the name of an interface
            return str(ip_network(text))
    raise ValueError(f"{text!r} is no IP address or network like 10.0.0.0/24")


def _label(key: str, text: str) -> str:
    try:
        check_label(key, text)
    except InvalidInput as error:
        raise ValueError(error.message) from None
    return text


def _count(key: str, text: str) -> int:
    digits = text.lstrip("0")
    if not (text.isascii() and text.isdigit()) or int(digits[:9] or 0) > DEVICES_MAX:
        raise ValueError(f"{key}={text}: the count is not between 0 and {DEVICES_MAX}")
    return int(digits or 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentConfig:
    """What an `orb-agent` must know."""

    name: str = option(NODE_NAME, "the name of this node, as in its certificate")
    servers: tuple[Address, ...] = option(
        SERVERS,
        "the addresses of servers, with port 7400 by default; one that answers is enough "
        "to find the others",
    )
    certs: Path = option(
        PATH, "the folder of ca.pem, cert.pem and key.pem", default=Path("/etc/orb/certs")
    )
    data: Path = option(PATH, "the data folder of the agent", default=Path("/var/lib/orb/agent"))
    memory: str = option(
        TEXT,
        "the folder for secrets of running tasks, on a tmpfs; default: /run/orb or /dev/shm/orb",
        default="",
    )
    runtime: RuntimeKind = option(
        choice(RuntimeKind),
        "what runs the tasks; auto uses the same as before, otherwise Docker if an engine "
        "answers, otherwise processes",
        default=RuntimeKind.AUTO,
    )
    docker_host: str = option(
        TEXT, "the address of the Docker Engine", default="unix:///var/run/docker.sock"
    )
    address: str = option(
        TEXT,
        "the host name or IP address at which other machines reach this one; default, also "
        "for 0.0.0.0: the address that it uses to reach the first server",
        default="",
    )
    proxy: ProxyKind = option(
        choice(ProxyKind),
        "auto uses HAProxy if it is installed; off disables published ports, service "
        "names and encrypted connections on this machine",
        default=ProxyKind.AUTO,
    )
    proxy_address: str = option(
        TEXT,
        "the only IP address for published ports; default: all addresses of this machine",
        default="",
    )
    proxy_behind: tuple[str, ...] = option(
        words_of("NETWORK,…", _network),
        "load balancers in front of this machine, by address or network, that use the "
        "PROXY protocol",
        default=(),
    )
    proxy_behind_http: tuple[str, ...] = option(
        words_of("NETWORK,…", _network),
        "HTTP load balancers or CDNs in front of ports 80 and 443, by address or network, "
        "whose X-Forwarded-For, X-Forwarded-Proto and X-Forwarded-Host are trusted",
        default=(),
    )
    close_task_ports: bool = option(
        SWITCH,
        "let only nodes and `task-clients` reach the ports at which containers answer other nodes",
        default=False,
    )
    task_clients: tuple[str, ...] = option(
        words_of("NETWORK,…", _network),
        "with `close-task-ports`, further addresses or networks that reach these ports",
        default=(),
    )
    container_ranges: tuple[str, ...] = option(
        words_of("NETWORK,…", container_range),
        "the address ranges for networks of apps on this machine, in order of preference; "
        "ranges that the machine already routes are skipped. A new node with this option has no "
        "direct or encrypted connections to others; one with address blocks uses these first",
        default=CONTAINER_RANGES,
    )
    labels: Mapping[str, str] = option(
        pairs_of("KEY=VALUE,…", _label),
        "labels of this node; replicas are spread over different values of `zone`",
        default={},
    )
    cpus: int = option(integer(0, CPUS_MAX), "the number of CPUs to offer; default: all", default=0)
    memory_mib: int = option(
        integer(0, MEMORY_MIB_MAX), "the memory to offer; default: all", default=0
    )
    devices: Mapping[str, int] = option(
        pairs_of("KIND=COUNT,…", _count),
        "the devices to offer, such as gpu=2; default: all that were found",
        default={},
    )
    image_days: int = option(
        integer(0, IMAGE_DAYS_MAX),
        "how many days to keep unused images that Orb has loaded, and untagged builds that it has "
        "run; fewer if less than 15 % of the disk is free",
        default=7,
    )
    log_level: LogLevel = option(
        choice(LogLevel), "the least important messages to log", default=LogLevel.INFO
    )
    log_format: LogFormat = option(
        choice(LogFormat), "log as text or as JSON", default=LogFormat.TEXT
    )
    otlp_endpoint: str = option(
        TEXT,
        "send traces, metrics and the output of tasks to this OpenTelemetry collector "
        "(http://host:4317); default: off",
        default="",
    )
    otlp_logs: bool = option(
        SWITCH, "with `otlp-endpoint`, also send the output of tasks", default=True
    )


def options_among_labels(config: AgentConfig) -> list[str]:
    """The labels that are named like options: in a file, all lines after `[labels]` are labels.
    Words such as `memory` and `runtime` are usual labels too."""
    names = (one.name.replace("_", "-") for one in fields(config))
    options = {"address", "certs", *(name for name in names if "-" in name)}
    options |= {"data"} if config.labels.get("data", "").startswith("/") else set()
    return sorted(key for key in config.labels if key.replace("_", "-") in options)


def read_config(arguments: Sequence[str], environ: Mapping[str, str]) -> AgentConfig:
    """The configuration of this agent. Raises InvalidInput or NotFound; `--help` exits."""
    config = load(AgentConfig, program="agent", about=ABOUT, arguments=arguments, environ=environ)
    if not config.servers:
        raise InvalidInput("`servers` is empty", remedy="name at least one server: host:7400")
    if config.task_clients and not config.close_task_ports:
        raise InvalidInput(
            "`task-clients` has no effect, because the ports of tasks are open to all clients",
            remedy="also set `close-task-ports = true`",
        )
    if "/" in config.proxy_address or config.proxy_address.count(":") == 1:
        raise InvalidInput(
            f"`proxy-address` is {config.proxy_address!r}, which is not an address",
            remedy="write it without a port or prefix length, as 10.0.0.5",
        )
    may_use_engine = config.runtime in {RuntimeKind.AUTO, RuntimeKind.DOCKER}
    if may_use_engine and not re.match(r"unix:/|\w+://[^/]", config.docker_host):
        raise InvalidInput(
            f"`docker-host` is {config.docker_host!r}, which is not the address of an engine",
            remedy="write it as unix:///var/run/docker.sock or tcp://host:2375",
        )
    return config
