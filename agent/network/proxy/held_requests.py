"""Holds requests and connections in HAProxy for a service without a ready task: for some seconds,
or for minutes if the service is started on demand.

A small Lua program in HAProxy holds them. HAProxy's own queue exists only in front of a server, and
its retries would also send a request that kills tasks to one after the other. While requests wait
for a service that is started on demand, HAProxy logs this every second to tell the agent.

A request that still finds no server is sent in again through a socket, with a key of its backend
and its deadline: when the last server has just left, and after a reload, since a former worker gets
no new servers.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from time import monotonic
from typing import Final

from agent.network.layout import Layout, service_of
from agent.network.parts import NOBODY, Backend
from agent.network.proxy import dropped_requests
from agent.network.proxy.lists import Listed, listed
from orb.ids import ServiceKey

GONE_SECONDS: Final = 2.5
"""The proxy logs every second which backends have waiting requests. A backend without such a line
for this long has none any more."""
TOLD_EVERY_SECONDS: Final = 1.0
SERVICES_MAX: Final = 10_000
"""Services in one report; further ones are reported once others are done."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The limits of held requests."""

    seconds: int = 300
    """How long a request waits for the first task. Pulling an image of 1 GB at 100 Mbit/s takes 90
    s, and browsers give up after five minutes."""
    brief_seconds: int = 5
    """The same limit for a service that always has tasks: its task may just be being replaced."""
    count: int = 1_000
    """Requests and connections that wait at one port of a service on one node; more are refused."""


LIMITS: Final = Limits()

LOOK_MS: Final = 50
"""The interval between checks for a ready task; longer for more than MANY requests."""

MANY: Final = 500

BUSY: Final = 500
"""At this many requests per second, only requests that found no task enter the Lua program."""

SAID_EVERY_SECONDS: Final = 1

AGAIN: Final = "again"
"""The prefix of the frontends through which held requests are sent in again."""

WAITING: Final = "waiting"
"""The first word of a log line about a backend with waiting requests."""

RETRY_AFTER_SECONDS: Final = 10

FULL_BYTES: Final = 88 * 1024
"""At this size HAProxy's buffer may be full, as during an upload; it then reads no more."""

SETTLE_MS: Final = 5

HAS_CLOSED: Final = f"""
core.register_fetches("has_closed", function(txn)
  return not txn.req:may_recv() and txn.f:req_len() < {FULL_BYTES}
end)

core.register_action("settle", {{ "tcp-req" }}, function(txn)
  local at = math.floor(now() * 1000)
  local since = txn:get_var("txn.settles") or at
  if not txn.req:may_recv() or math.abs(at - since) >= {SETTLE_MS} then
    return act.CONTINUE
  end
  txn:set_var("txn.settles", since)
  act.wake_time(since + {SETTLE_MS} - at)
  return act.YIELD
end, 0)
"""
"""Whether a client has closed its sending side; and a short wait in which it may do so.

HAProxy 2.6 reads its clock again after `core.msleep`, and a TCP rule then forgets a wake-up time
that has passed. That does not happen with `act.YIELD`, which calls the action anew. All actions
must return a code: otherwise HAProxy may take that of the previous one."""


def program(limits: Limits) -> Listed:
    """The Lua program, which also detects half-closed clients and dropped requests."""
    text = _program(limits) + _actions(limits) + HAS_CLOSED + dropped_requests.ACTION
    return listed("hold", text.splitlines())


def _program(limits: Limits) -> str:
    return f"""\
-- Made by the Orb agent; changes are overwritten.
local known = {{}}

local function now()
  local at = core.now()
  return at.sec + at.usec / 1000000
end

local function is_served(name, is_called)
  local one = known[name]
  if not one then
    one = {{ looked = 0, said = 0, served = false }}
    known[name] = one
  end
  local at = now()
  if one.served or at < one.looked or at - one.looked >= {LOOK_MS / 1000} then
    one.served = tonumber(core.backends[name]:get_stats().act) > 0
    one.looked = at
  end
  if is_called and not one.served and (at < one.said or at - one.said >= {SAID_EVERY_SECONDS}) then
    core.log(core.info, "{WAITING} " .. name)
    one.said = at
  end
  return one.served
end

local function wait(txn, key, seconds, is_called)
  local name = txn.f:be_name()
  if is_served(name, is_called) then
    return
  end
  if is_called and txn.f:be_conn(name) > {limits.count} then
    txn:set_var("txn.refused", "{limits.count} others wait for its first task already")
    return
  end
  local before = txn:get_var("sess.held")
  local till = before and tonumber(before:match("/(%d+)$")) or math.ceil(now()) + seconds
  txn:set_var("txn.held", key .. "/" .. till)
  txn:set_var("txn.refused", "who asked has left")  -- HAProxy ends this function then
  while now() < till do
    core.msleep({LOOK_MS} * (1 + math.floor(txn.f:be_conn(name) / {MANY})))
    local stops = txn.f:stopping()
    if is_served(name, is_called) or stops == 1 or stops == true then
      txn:unset_var("txn.refused")
      return
    end
  end
  txn:set_var("txn.refused", "no task of it was ready within " .. seconds .. " s")
end
"""


def _actions(limits: Limits) -> str:
    return f"""
core.register_action("hold", {{ "http-req", "tcp-req" }}, function(txn, key)
  wait(txn, key, {limits.seconds}, true)
  return act.CONTINUE
end, 1)
core.register_action("wait", {{ "http-req", "tcp-req" }}, function(txn, key)
  wait(txn, key, {limits.brief_seconds}, false)
  return act.CONTINUE
end, 1)
"""


def loaded(limits: Limits) -> tuple[str, ...]:
    """The settings with which HAProxy loads the program."""
    return (
        f"    tune.lua.session-timeout {limits.seconds}s",
        f"    lua-load {program(limits).name}",
    )


NAMED: Final = ("    unique-id-format %[var(txn.held)]",)
"""The information that is passed on with a request that is sent in again."""

_COMES_AGAIN: Final = "{ var(sess.held) -m found }"


def keys(backends: Iterable[Backend]) -> Listed:
    """The backend of each key. A request carries the key because it has no room for the whole
    name."""
    return listed("held", (f"{key_of(backend.name)} {backend.name}" for backend in backends))


def key_of(backend: str) -> str:
    """The short key of a backend."""
    return hashlib.sha256(backend.encode()).hexdigest()[:16]


def entrances(backends: Iterable[Backend], user: str) -> Iterator[str]:
    """The frontends through which held requests are sent in again."""
    owner = f" user {user}" if user else ""
    names = keys(backends).name
    for kind in ("http", "tcp"):
        yield ""
        yield f"frontend {AGAIN}.{kind}"
        yield f"    mode {kind}"
        yield f"    bind unix@{AGAIN}.{kind}.sock mode 600{owner} accept-proxy"
        yield "    tcp-request session set-var(sess.held) fc_pp_unique_id"
        yield f"    use_backend %[fc_pp_unique_id,field(1,/),map_str({names})]"


def rules(backend: Backend, limits: Limits) -> Iterator[str]:
    """The first rules of a backend, which hold requests."""
    refused = "if { var(txn.refused) -m found }"
    seconds = limits.seconds if backend.on_demand else limits.brief_seconds
    # The check has a cost. A request that is sent in again must wait, or it would return at once.
    few = f"{{ nbsrv lt 2 }} {{ be_sess_rate lt {BUSY} }} || {_COMES_AGAIN}"
    held = f"lua.wait {key_of(backend.name)} if {few}"
    if backend.on_demand:
        held = f"lua.hold {key_of(backend.name)} if {{ nbsrv lt 2 }}"
    if backend.is_http:
        service = " of ".join(backend.name.split(".")[2:0:-1])
        if backend.on_demand:
            yield "    option abortonclose"  # do not count clients that have left
        yield f"    http-request set-var(txn.held) str({key_of(backend.name)})"
        yield f"    http-request {held}"
        # A request that kills the task which answers it must not be repeated.
        yield f"    http-request disable-l7-retry if {_COMES_AGAIN}"
        yield (
            "    http-request return status 503 content-type text/plain "
            f"hdr Retry-After {RETRY_AFTER_SECONDS} "
            f'lf-string "The service {service} cannot answer: %[var(txn.refused)].\\n" {refused}'
        )
    else:
        yield f"    tcp-request inspect-delay {seconds + 2}s"
        yield f"    tcp-request content set-var(txn.held) str({key_of(backend.name)})"
        yield f"    tcp-request content {held}"
        yield f"    tcp-request content reject {refused}"


def nobody(backend: Backend) -> str:
    """The server that is used while there is no other: it sends requests in again. Calls stay
    HTTP/2: gRPC loses the status of a failed call in HTTP/1.1."""
    where = f"unix@{AGAIN}.{'http' if backend.is_http else 'tcp'}.sock"
    where += " proto h2" if backend.has_calls else ""
    return f"    server {NOBODY} {where} backup no-check send-proxy-v2 proxy-v2-options unique-id"


class Waiting:
    """The services that clients wait for, and whether to tell the servers."""

    def __init__(self, wake: Callable[[], None], now: Callable[[], float] = monotonic) -> None:
        """*wake* is called when there is something to report."""
        self._wake, self._now = wake, now
        self._heard: dict[ServiceKey, float] = {}
        self._told_at: float | None = None
        """None: the newest entry has not been reported yet."""

    def add(self, line: bytes) -> None:
        """Parse a line of the proxy's log: `waiting backend`."""
        word, _, backend = line.decode(errors="replace").strip().partition(" ")
        if word == WAITING and backend.count(".") >= 3:
            self._hear(service_of(backend))

    def take(self) -> Sequence[ServiceKey]:
        """The services to report now: all of them, as soon as there is a new one, and every
        second."""
        now = self._now()
        self._heard = {key: at for key, at in self._heard.items() if now - at < GONE_SECONDS}
        if self._told_at is not None and now - self._told_at < TOLD_EVERY_SECONDS:
            return ()
        self._told_at = now
        return tuple(sorted(self._heard))

    def restart(self) -> None:
        """Report everything again: a new server knows nothing."""
        self._told_at = None

    def _hear(self, service: ServiceKey) -> None:
        is_new = service not in self._heard
        if is_new and len(self._heard) >= SERVICES_MAX:
            return
        self._heard[service] = self._now()
        if is_new:
            self._told_at = None
            self._wake()


def may_stop(layout: Layout) -> bool:
    """Whether a service stops when it is unused: then idle connections must be reported too."""
    return any(backend.on_demand for backend in layout.backends.values())
