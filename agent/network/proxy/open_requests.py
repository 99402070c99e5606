"""Asks HAProxy what its log does not tell: which attempts have failed, and which requests wait."""

import csv
import re
from asyncio import Lock
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from agent.network.base import Attempts, Progress
from agent.network.parts import NOBODY
from agent.network.proxy.changes import Order
from agent.network.proxy.socket import NAMED_MAX, MasterSocket, read_sessions

STREAMS_MAX: Final = 10_000
"""A proxy with more open requests and connections is not asked for their list, which has 300 bytes
for each."""
_STREAM: Final = re.compile(
    r"^(0x\w+): .*? be=(\S+) srv=(\S+) .*?epoch=(\w+) .*? rp\[[^\]]*?an=([0-9a-f]+)h"
    r".*? scb=\[\d+,([0-9a-f]+)h",
    re.MULTILINE,
)
"""A line of `show sess`. The address is soon used again, but each such command begins an epoch."""
_AWAITS_HEADERS: Final = 0x400000
"""The analyser `AN_RES_WAIT_HTTP`."""
_IS_SENT: Final = 0x10
"""`SC_FL_NOHALF`, which the server's side gets at the end of the request. The flag for the end of
the input has different places in versions 2.6 and 3.0."""
_ANSWERS: Final = ("hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx")
_FAILED_CHECKS: Final = ("L4TOUT", "L4CON")
_MARK: Final = 0
"""The key in a backend's table of failed requests that turns off the reuse of connections. HAProxy
removes it after a minute, also if the agent has ended."""


def reuse_rule(backend: str) -> str:
    """The rule for `avoid_reuse`. With very many requests, new connections would cost too much.
    A login by NTLM takes several requests on one connection."""
    is_marked = f"{{ int({_MARK}),in_table({backend}) }}"
    is_cheap = "{ be_sess_rate lt 500 } !{ req.hdr(Upgrade) -m found }"
    is_login = "{ req.hdr(Authorization) -i -m beg NTLM Negotiate }"
    return f"    http-request set-header Connection close if {is_marked} {is_cheap} !{is_login}"


async def avoid_reuse(master: MasterSocket, backends: Collection[str]) -> None:
    """Send their requests on new connections for a minute. Raises ProxyFailure."""
    orders = [Order(f"set table {name} key {_MARK} data.http_fail_cnt 0") for name in backends]
    for pid in (await master.processes()).workers:
        await master.order(pid, orders)


async def progress(master: MasterSocket, backends: Collection[str], lock: Lock) -> Progress:
    """The state of the requests to these HTTP backends. It holds the *lock* for one worker at a
    time: with many former ones, new routes would wait for seconds. Raises ProxyFailure."""
    wanted = frozenset(backends)
    names = backends if len(backends) <= NAMED_MAX else ("-1",)

    async def stats(pid: int) -> list[str]:
        return await master.ask([f"@!{pid} show stat {name} 4 -1" for name in names])

    async with lock:  # after a reload, this worker's counters might be gone
        processes = await master.processes()
        answers = {pid: await stats(pid) for pid in processes.workers}
    current = processes.workers[0] if processes.workers else 0
    attempts: dict[tuple[str, str], Attempts] = {}
    for answer in answers.get(current, ()):
        attempts |= read_attempts(answer, wanted)
    used = [pid for pid in answers if _has_sessions(answers[pid])]
    for pid in processes.former:
        async with lock:
            used += [pid] if _has_sessions(await stats(pid)) else []
    # All workers or none: the old revision's long polls may all be in a former one.
    count = 0
    for pid in used:
        async with lock:
            count += sum((await master.sessions(pid)).values())
    waiting: list[tuple[str, str, str]] = []
    if count <= STREAMS_MAX:
        for pid in used:
            async with lock:
                (streams,) = await master.ask([f"@!{pid} show sess"])
            waiting += read_waiting(streams, pid, wanted)
    return Progress(current, attempts, waiting)


def _has_sessions(answers: Iterable[str]) -> bool:
    return any(any(read_sessions(answer).values()) for answer in answers)


def read_attempts(answer: str, backends: Collection[str]) -> Mapping[tuple[str, str], Attempts]:
    """Parse the answer to `show stat`."""
    rows = csv.DictReader(answer.removeprefix("# ").splitlines(), restval="")
    return {
        (row["pxname"], row["svname"]): Attempts(
            fresh=_number(row, "connect"),
            reused=_number(row, "reuse"),
            retried=_number(row, "wretr"),
            moved=_number(row, "wredis"),
            answered=sum(_number(row, name) for name in _ANSWERS),
            is_reachable=not row["check_status"].endswith(_FAILED_CHECKS),
        )
        for row in rows
        if row.get("pxname") in backends and row["svname"] != NOBODY
    }


def read_waiting(
    answer: str, worker: int, backends: Collection[str]
) -> Iterator[tuple[str, str, str]]:
    """Parse the answer to `show sess`: the requests that await their response headers. While a
    client still sends, as in an upload or a stream of gRPC messages, no answer is due."""
    for address, backend, server, epoch, analysers, flags in _STREAM.findall(answer):
        is_due = int(analysers, 16) & _AWAITS_HEADERS and int(flags, 16) & _IS_SENT
        if is_due and backend in backends and server != NOBODY:
            yield backend, server, f"{worker}/{address}/{epoch}"


def _number(row: Mapping[str, str], name: str) -> int:
    text = row.get(name, "")
    return int(text) if text.isdigit() else 0
