"""The views of the ports and requests of a service. Import them from `orb.cluster`."""

from dataclasses import dataclass

from orb.work import BoundPort


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedView:
    """A port of a service. *published* is empty if it is only exposed inside the cluster."""

    target: int
    published: int | None = None
    protocol: str = "tcp"
    mode: str = "ingress"
    host_ip: str = ""
    """The only address of the nodes at which it is published; empty: all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrafficView:
    """The traffic of a service through the proxies of all nodes in the last *seconds*."""

    seconds: float
    requests: int
    requests_per_second: float
    error_ratio: float
    """The share of requests with status 500 or higher or without a response, from 0 to 1."""
    p50_ms: int | None = None
    """The median latency; 10,001 stands for more than ten seconds. None: not known yet."""
    p99_ms: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class EndpointView:
    """A task that gets requests, or still has open ones: *state* is serving or leaving."""

    replica: str
    node: str
    release: int
    state: str
    weight: float
    """Its share of the requests, from 0 to 1."""
    ports: tuple[BoundPort, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RuleView:
    """An ingress rule, by host and path. *tls* is auto, off or the name of a secret."""

    host: str
    path: str
    port: int
    tls: str
