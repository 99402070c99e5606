"""The shapes of all values in `x-orb`, which are checked first."""

from typing import Final

from orb.manifest.keys import Table
from orb.manifest.other_keys import SHORT_FORM as OF_SHORT_FORM
from orb.manifest.other_keys import X_ORB, X_ORB_TOP, X_ORB_VOLUME
from orb.manifest.shapes import (
    Count,
    Duration,
    Each,
    Either,
    Field,
    Fields,
    Flag,
    Named,
    Percent,
    Shape,
    Size,
    Text,
    Word,
)
from orb.spec import REPLICAS_MAX, Priority
from orb.validate.shapes import PORT_MAX

COUNT_MAX: Final = 1_000_000_000

_RATE: Final = Text(r"[0-9]{1,9}(\.[0-9]{1,3})?/(s|m|h)", "50/s")
_CRON: Final = r"[0-9*,/-]+( [0-9A-Za-z*,/?#-]+){4}|@(hourly|daily|weekly|monthly)"
_ZONE: Final = Text(r"[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+){0,2}", "Europe/Oslo")
_LETTERS: Final = r"A-Za-z0-9\u00c0-\u1fff\u3002-\ud7ff"
_HOST: Final = Text(
    rf"(\*\.)?[{_LETTERS}]([{_LETTERS}.-]{{0,251}}[{_LETTERS}])?", "shop.example.com"
)
_PATH: Final = Text(r"/[!-~]*", "/api")
_SECRET: Final = Text(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,127}", "shop_certificate")
_NIGHTLY: Final = Text(_CRON, "0 3 * * *")
_MANY: Final = Count(0, COUNT_MAX)
_REPLICAS: Final = Count(0, REPLICAS_MAX)
_PORT: Final = Count(1, PORT_MAX)

_COMMAND: Final = Each(Text(), or_one=True)
_URL: Final = Text(r"https?://[!-~]+", "http://queue:8080/length")
_LAG: Final = Fields(
    {
        "command": Field(_COMMAND, "a command in a container of the service that prints a number"),
        "url": Field(_URL, "a web address that answers with a number"),
        "kafka": Field(Text(), "the brokers, such as `kafka:9092`, separated by commas"),
        "topic": Field(Text(), "the topic that is read"),
        "group": Field(Text(), "the consumer group"),
        "target": Field(Count(1, COUNT_MAX), "the permitted backlog per replica"),
    },
    required=("target",),
)
_AT_TIMES: Final = Fields(
    {
        "cron": Field(Text(_CRON, "0 8 * * 1-5"), "the start time"),
        "timezone": Field(_ZONE, "the time zone of `cron`; default UTC"),
        "min": Field(_REPLICAS, "the minimum from then on"),
        "max": Field(Count(1, REPLICAS_MAX), "the maximum from then on"),
    },
    required=("cron",),
)
_AUTOSCALE: Final = Fields(
    {
        "min": Field(_REPLICAS, "the minimum number of replicas"),
        "max": Field(Count(1, REPLICAS_MAX), "the maximum number of replicas"),
        "cpu": Field(Percent(), "the target use of the reservation, per replica"),
        "memory": Field(Percent(), "the target use of the reservation, per replica"),
        "requests": Field(_RATE, "the target rate per replica"),
        "latency": Field(Duration(), "the target for the 99th percentile"),
        "lag": Field(_LAG, "the backlog of work"),
        "schedule": Field(Each(_AT_TIMES, or_one=True), "other limits at certain times"),
        "down_after": Field(
            Duration(), "how long fewer replicas must suffice before any is removed"
        ),
    }
)
_CONTAINER_PORT: Final = Field(
    _PORT, "the port of the container; default: the first in `ports`, or else in `expose`"
)
_INGRESS: Final = Fields(
    {
        "host": Field(_HOST, "the host name; `*.example.com` for all names one level below"),
        "path": Field(_PATH, "the start of the path; default `/`"),
        "port": _CONTAINER_PORT,
        "tls": Field(
            Either(Flag(), _SECRET),
            "`true` or `auto` (default): Orb obtains a certificate; `false` or `off`: plain HTTP; "
            "else the name of a secret with certificate chain and key",
        ),
        "sticky": Field(Flag(), "a cookie keeps each visitor on the same replica"),
        "strip": Field(Flag(), "removes `path` from requests: `/api/carts` becomes `/carts`"),
    },
    required=("host",),
)
_ROLLOUT: Final = Fields(
    {
        "steps": Field(Each(Percent()), "the growing shares of requests for the new version"),
        "bake": Field(Duration(), "how long each step is monitored; default 1m"),
        "gate": Field(
            Fields(
                {
                    "errors": Field(Percent(), "the maximum share of failed requests"),
                    "p99": Field(Duration(), "the maximum 99th percentile of the latency"),
                    "min_requests": Field(
                        _MANY, "with fewer requests, only the health decides; default 100"
                    ),
                }
            ),
            "limits for the new version, compared with the old one",
        ),
        "approve": Field(Flag(), "each step waits for `orbctl rollout promote`"),
        "deadline": Field(Duration(), "the time limit without progress"),
    }
)
_READY: Final = Fields(
    {
        "path": Field(_PATH, "the path for HTTP requests: 2xx and 3xx mean ready"),
        "port": _CONTAINER_PORT,
        "interval": Field(Duration(), "the time between two requests"),
        "timeout": Field(Duration(), "the time limit of a request"),
    },
    required=("path",),
)
_SCHEDULE: Final = Fields(
    {
        "cron": Field(Text(_CRON, "15 2 * * *"), "the start times"),
        "timezone": Field(_ZONE, "the time zone of `cron`; default UTC"),
        "overlap": Field(
            Word(("allow", "forbid", "replace")), "what happens while the previous run continues"
        ),
        "deadline": Field(Duration(), "the time limit of a run"),
        "history": Field(Count(0, 1_000), "the number of runs in the history"),
    },
    required=("cron",),
)
_SLO: Final = Fields(
    {
        "availability": Field(Percent(), "the share of successful requests"),
        "p99": Field(Duration(), "the maximum 99th percentile of the latency"),
        "freshness": Field(Duration(), "the maximum age of unprocessed records"),
        "window": Field(Duration(), "the period of the measurement"),
    }
)
_STATEFUL: Final = Fields(
    {
        "failover": Field(Word(("auto", "manual")), "whether Orb moves it from a lost node"),
        "lease": Field(Duration(), "how long a silent node keeps it"),
    }
)
_BUDGET: Final = Fields(
    {
        "max_unavailable": Field(
            Either(Percent(), _REPLICAS), "the maximum number of unavailable replicas"
        )
    }
)
_ADDRESSES: Final = Each(Text("[!-~]+", "mailto:web-team@example.com"), or_one=True)
_WORDS: Final = Each(Text("[a-z][a-z-]{0,62}", "engine-socket"))

_SERVICE: Final[dict[str, Shape]] = {
    "autoscale": _AUTOSCALE,
    "budget": _BUDGET,
    "hold": Flag(),
    "ingress": Each(_INGRESS, or_one=True),
    "owner": Text(),
    "priority": Word(tuple(each.name.lower() for each in Priority)),
    "ready": _READY,
    "rollout": _ROLLOUT,
    "schedule": _SCHEDULE,
    "slo": _SLO,
    "stateful": _STATEFUL,
}
_VOLUME: Final[dict[str, Shape]] = {
    "backup": _NIGHTLY,
    "class": Text(),
    "keep": Count(0, 10_000),
    "on_node_loss": Word(("wait", "restore", "empty")),
    "size": Size(),
}
_TOP: Final[dict[str, Shape]] = {
    "notify": Named(_ADDRESSES),
    "policy": Fields(
        {
            "allow": Field(_WORDS, "permissions of its services"),
            "deny": Field(_WORDS, "permissions that its services never get"),
        }
    ),
    "retention": Fields(
        {
            "releases": Field(Count(1, 1_000), "the number of releases that can be restored"),
            "events": Field(Duration(), "how long events are kept"),
        }
    ),
    "unselected": Each(Text()),
    "awaited": Each(Text()),
    "links": Named(Each(Text())),
    "origins": Named(Text()),
    "not_sent": Each(Text()),
    "overridden": Named(Each(Text())),
}


def _with(shapes: dict[str, Shape], table: Table) -> Fields:
    return Fields({name: Field(shapes[name], key.says) for name, key in table.items()})


_A_PORT: Final = (
    r"([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])"
)
_SHORT: Final[dict[str, Shape]] = {
    "application": Text(r"[a-z0-9][a-z0-9_-]{0,62}", "my-app"),
    "port": Either(_PORT, Text(rf"({_A_PORT}:)?{_A_PORT}(/(tcp|udp))?", "80:8080")),
    "replicas": _REPLICAS,
}

SERVICE: Final = _with(_SERVICE, X_ORB)
"""`x-orb` of a service."""
VOLUME: Final = _with(_VOLUME, X_ORB_VOLUME)
"""`x-orb` of a volume."""
TOP: Final = _with(_TOP, X_ORB_TOP)
"""`x-orb` of a file."""
SHORT_FORM: Final = _with(_SHORT, OF_SHORT_FORM)
"""The short form's own keys. The loader converts them into the keys of a service."""
