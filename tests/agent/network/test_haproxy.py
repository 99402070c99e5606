"""A real HAProxy on bad days: killed, its file spoilt, nobody there to lead requests to."""

import asyncio
import contextlib
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from agent.network.base import ProxyFailure
from agent.network.layout import Layout, Machine, Place, layout_of
from agent.network.parts import CHECK_EVERY_MS_MIN
from agent.network.proxy.config import RETRIES_MAX, Balancers
from agent.network.proxy.haproxy import Haproxy
from agent.network.proxy.held_requests import keys
from agent.network.proxy.process import (
    CANDIDATE_FILE,
    FILE,
    GOOD_FILE,
    PID_FILE,
    SOCKET,
    HaproxyProcess,
)
from agent.network.proxy.socket import MasterSocket
from orb.clock import SystemClock
from orb.routes import Listen, Target
from tests.agent.mesh.lab import needs_root
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import (
    HERE,
    WEB,
    Bench,
    needs_haproxy,
    start_server,
    with_bench,
)
from tests.cluster.harness import free_port, patiently
from tests.cluster.load import Load
from tests.cluster.wires import wired

INODES = 100
pytestmark = [pytest.mark.slow, needs_haproxy]


def test_requests_wait_while_nobody_is_there(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        await bench.proxy.put(bench.layout())
        waiting = [asyncio.ensure_future(bench.get(method)) for method in ("GET", "POST")]
        await asyncio.sleep(0.5)  # HAProxy would refuse them in this time
        await bench.proxy.put(bench.layout(2))
        assert await asyncio.gather(*waiting) == ["HTTP/1.1 200 OK"] * 2
        await bench.proxy.put(bench.layout())
        assert await bench.get() == "HTTP/1.1 503 Service Unavailable"

    with_bench(tmp_path, story)


def test_who_waits_for_a_task_is_answered_also_if_it_is_reloaded_meanwhile(tmp_path: Path) -> None:
    """Another app is released, or two."""

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        await bench.proxy.put(bench.layout())
        waiting = [asyncio.ensure_future(bench.get(method)) for method in ("GET", "POST")]
        await bench.has_clients(2)
        await bench.proxy.put(bench.layout(others=1))
        await bench.proxy.put(bench.layout(others=2))
        await bench.proxy.put(bench.layout(2, others=2))
        assert await asyncio.gather(*waiting) == ["HTTP/1.1 200 OK"] * 2

    with_bench(tmp_path, story)


@pytest.mark.parametrize("whom", ["master", "worker", "all"])
def test_whoever_of_it_is_killed_it_is_back(tmp_path: Path, whom: str) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        master = bench.process.running()
        workers = (await bench.process.socket.processes()).workers
        for pid in {"master": (master,), "worker": workers, "all": (master, *workers)}[whom]:
            with contextlib.suppress(ProcessLookupError):  # workers end with their master
                os.kill(pid, signal.SIGKILL)

        async def is_another() -> bool:
            return bench.process.running() not in {0, master}

        await patiently(is_another)
        await patiently(bench.answers)

    with_bench(tmp_path, story)


def test_it_is_back_also_while_none_of_its_files_can_be_written(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        for name in (FILE, GOOD_FILE, CANDIDATE_FILE, PID_FILE):
            (bench.folder / f".{name}.partial").mkdir()  # as on a full disk
        os.killpg(bench.process.running(), signal.SIGKILL)
        await patiently(bench.answers)

    with_bench(tmp_path, story)


def test_it_is_back_also_on_a_disk_without_inodes(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    needs_root()
    caplog.set_level("INFO", "orb.proxy")

    async def starts_have_ended(count: int) -> bool:
        return caplog.messages.count("HAProxy runs") == count

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        for turn in range(2):
            with contextlib.suppress(OSError):
                for number in range(INODES):
                    (tmp_path / f"{turn}-{number}").touch()
            os.killpg(bench.process.running(), signal.SIGKILL)
            # A worker also answers for a moment if its master fails right after the start.
            await patiently(partial(starts_have_ended, turn + 2))
            await patiently(bench.answers)

    mounted = ("mount", "-t", "tmpfs", "-o", f"nr_inodes={INODES}", "tmpfs", str(tmp_path))
    subprocess.run(mounted, check=True)
    try:
        with_bench(tmp_path / "proxy", story)
    finally:
        subprocess.run(["umount", "--lazy", str(tmp_path)], check=True)


def test_requests_under_way_are_known_also_after_haproxy_did_not_answer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else their task would be told to stop."""

    async def silent(*_: object) -> None:
        raise ProxyFailure("HAProxy does not answer")

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(
            b"GET /tunnel HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        )
        await reader.readuntil(b"\r\n\r\n")
        await bench.proxy.put(bench.layout(2))
        assert (await bench.proxy.busy(), bench.proxy.answering.tasks) == ({1: 1}, {1})
        for name in ("processes", "sessions"):
            with monkeypatch.context() as patch:
                patch.setattr(MasterSocket, name, silent)
                await bench.proxy._look_again()
                with pytest.raises(ProxyFailure):
                    await bench.proxy.busy()
            assert bench.proxy.answering.tasks == {1}
            assert await bench.proxy.busy() == {1: 1}
        writer.close()

    with_bench(tmp_path, story)


def test_new_tasks_are_asked_also_while_another_service_has_no_room_on_disk(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        old = bench.process.folder.glob("held-*.list")
        after = bench.layout(2, others=1)
        (name,) = {keys(after.backends.values()).name} - {path.name for path in old}
        (bench.folder / f".{name}.partial").mkdir()  # as on a full disk
        with pytest.raises(ProxyFailure, match="cannot write"):
            await bench.proxy.put(after)
        (worker,) = await bench.workers()
        has = (await bench.process.socket.worker(worker)).servers
        web = {server: one.is_draining for (_, server), one in has.items()}
        assert web == {"t1": True, "t2": False}

    with_bench(tmp_path, story)


def test_who_comes_while_it_is_dead_waits_until_it_is_back(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        for others in (0, 1):
            await bench.proxy.put(bench.layout(1, others=others))
            os.killpg(bench.process.running(), signal.SIGKILL)
            assert [await bench.get() for _ in range(50)] == ["HTTP/1.1 200 OK"] * 50

        async def has_none() -> bool:
            """A worker may just be going: then it is tried again, as the node does."""
            with contextlib.suppress(ProxyFailure):
                await bench.proxy.put(layout_of(a_table(), Machine(addresses=(HERE,))))
                return True
            return False

        await patiently(has_none)
        assert await bench.get() == "", "nobody holds a port that is not published any more"

    with_bench(tmp_path, story)


def test_who_stops_it_while_it_is_asked_stops_it_for_a_moment_only(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        os.killpg(bench.process.running(), signal.SIGSTOP)
        asking = asyncio.ensure_future(bench.proxy.sessions())
        async with asyncio.timeout(3):
            assert await bench.answers()
            await asking

    with_bench(tmp_path, story)


def test_a_spoilt_file_harms_neither_what_runs_nor_a_reload_nor_a_start(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        def spoil() -> None:
            for name in (FILE, GOOD_FILE):
                (tmp_path / name).write_text("nonsense\n")

        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        spoil()
        await patiently(bench.answers)
        await bench.proxy.put(bench.layout(1, others=1))
        await patiently(bench.answers)
        assert len((await bench.process.socket.processes()).all_workers) >= 1
        spoil()
        os.killpg(bench.process.running(), signal.SIGKILL)
        await patiently(bench.answers)

    with_bench(tmp_path, story)


def test_an_agent_that_is_told_to_stop_during_a_reload_stops(tmp_path: Path) -> None:
    """The proxy may not answer at that moment. The agent went on without a session, and its node
    counted as lost."""

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        candidate = tmp_path / CANDIDATE_FILE
        candidate.unlink(missing_ok=True)
        putting = asyncio.ensure_future(bench.proxy.put(bench.layout(1, others=1)))

        async def has_begun() -> bool:
            return candidate.exists()

        await patiently(has_begun, pause=0.005)  # a reload takes less than 0.2 s
        os.killpg(bench.process.running(), signal.SIGKILL)
        putting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await putting

    with_bench(tmp_path, story)


@pytest.mark.parametrize("is_restored", [False, True])
def test_the_next_agent_knows_the_ports_that_the_files_lack(
    tmp_path: Path, *, is_restored: bool
) -> None:
    """A reload was cut short, or the files are from an older copy. The agent took its own proxy
    for another program, and reported the new port as taken for good."""

    async def story(bench: Bench) -> None:
        before, more = bench.layout(1), bench.layout(1, others=1)
        await bench.proxy.put(before)
        good = bench.process.good
        await bench.proxy.put(more)
        bench.process.is_good(good)  # the agent has ended before it noted the success
        if is_restored:
            bench.process.use(good)
        bench.proxy._layout = None
        bench.proxy._process.held.drop()
        successor = Haproxy(tmp_path, SystemClock())
        await successor.find()
        added = more.frontends[0].binds[0]
        try:
            assert successor.refused([added]) == {}
            await successor.put(more)
            assert added in successor.listens()
        finally:
            await successor.end()

    with_bench(tmp_path, story)


@pytest.mark.parametrize("lost", ["configurations", "all but its PID", "files", "folder"])
def test_the_next_agent_keeps_the_ports_of_a_proxy_whose_files_were_deleted(
    tmp_path: Path, lost: str
) -> None:
    """It took the proxy for another program, and left all its ports closed for a minute."""
    folder = tmp_path / "proxy"

    async def has_ended() -> bool:
        return not HaproxyProcess(folder).running()

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        bench.proxy._layout = None
        bench.proxy._process.held.drop()  # as at the end of the agent
        shutil.rmtree(folder / "keys")  # the folder in memory, with its messages
        for path in list(folder.glob("*.cfg" if lost == "configurations" else "*")):
            if (lost, path.name) != ("all but its PID", PID_FILE):
                path.unlink()
        if lost == "folder":
            folder.rmdir()
        successor = Haproxy(folder, SystemClock())
        await successor.find()
        assert await bench.answers()  # the servers may be away
        try:
            with socket.create_server((HERE, 0)) as other:
                taken = Place(*other.getsockname())
                assert [*successor.refused([Place(HERE, bench.port), taken])] == [taken]
            if lost == "all but its PID":
                bench.process.kill()  # as the agent does once it has got no answer three times
                await patiently(has_ended)
            await successor.put(bench.layout(2))
            await patiently(bench.answers)
        finally:
            await successor.end()

    with_bench(folder, story)


def test_a_reload_does_not_wait_for_a_process_that_was_killed(tmp_path: Path) -> None:
    """It is not started again while the reload lasts."""

    class Killing(MasterSocket):
        async def reload(self) -> None:
            master = self.owner()
            await super().reload()
            os.killpg(master, signal.SIGKILL)

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        process = bench.process
        process.socket = Killing(tmp_path / SOCKET)
        with pytest.raises(ProxyFailure, match="HAProxy has ended during a reload"):
            await process.reload()
        await patiently(bench.answers)

    with_bench(tmp_path, story)


def test_what_is_refused_when_it_starts_leaves_it_what_it_had(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        wanted = bench.layout(1)
        bad = replace(wanted.frontends[0], name="two words")
        bench.proxy._layout = replace(wanted, frontends=(bad,))
        os.killpg(bench.process.running(), signal.SIGKILL)
        await patiently(bench.answers)
        assert bench.proxy.refused([Place(HERE, bench.port)]) == {}

    with_bench(tmp_path, story)


def test_what_it_does_not_take_changes_nothing(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        here, published = bench.layout(1), [Listen(target=80, published=1)]
        elsewhere = Machine(addresses=("192.0.2.1",))
        there = layout_of(a_table(a_route("far", listens=published)), elsewhere)
        taken = replace(here, frontends=(*here.frontends, *there.frontends))
        taken = replace(taken, backends={**here.backends, **there.backends})
        with pytest.raises(ProxyFailure, match="this machine does not have the address"):
            await bench.proxy.put(taken)
        await patiently(bench.answers)
        await bench.proxy.put(bench.layout(1, others=1))
        await patiently(bench.answers)

    with_bench(tmp_path, story)


def test_a_task_that_wants_to_know_is_told_who_asks(tmp_path: Path) -> None:
    heard: asyncio.Queue[bytes] = asyncio.Queue()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError):  # a check of the proxy
            heard.put_nowait(await reader.readuntil(b"hello"))
        writer.close()

    async def story(bench: Bench) -> None:
        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        route = a_route(
            "web",
            replace(target, proxy_protocol=(80,)),
            listens=[Listen(target=80, published=bench.port)],
        )
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        _, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(b"hello")
        host, port = writer.get_extra_info("sockname")
        header = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + socket.inet_aton(host)
        async with asyncio.timeout(10):
            said = await heard.get()
        assert said.startswith(header)
        assert said[24:26] == port.to_bytes(2)
        writer.close()
        server.close()

    with_bench(tmp_path, story)


SAID = b"PROXY TCP4 203.0.113.7 192.0.2.1 4711 80"


@pytest.mark.parametrize(
    ("behind", "told"),
    [("127.0.0.0/8", [b"x-forwarded-for: 203.0.113.7"]), ("192.0.2.1", [SAID])],
)
def test_only_a_balancer_in_front_is_believed_who_asks(
    tmp_path: Path, behind: str, told: list[bytes]
) -> None:
    """What anybody else says is part of what he sends."""
    heard: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heard.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
        writer.close()

    async def story(bench: Bench) -> None:
        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(SAID + b"\r\nGET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        async with asyncio.timeout(10):
            answer = await reader.read()
        writer.close()
        server.close()
        assert answer.startswith(b"HTTP/1.1 204")
        lines = [line for head in heard for line in head.split(b"\r\n")]
        assert [line for line in lines if b"203.0.113.7" in line] == told

    with_bench(tmp_path, story, Balancers(by_protocol=(behind,)))


def test_the_death_of_a_machine_loses_nothing_that_may_be_asked_again(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        def layout(*targets: Target) -> Layout:
            route = a_route("web", *targets, listens=[Listen(target=80, published=bench.port)])
            return layout_of(a_table(route), Machine(addresses=(HERE,)))

        with wired("far") as wires:
            far = wires.machines["far"]
            web = await asyncio.create_subprocess_exec(
                *("ip", "netns", "exec", far.space, sys.executable, str(WEB), "far"),
                env={**os.environ, "PORT": "8080"},
            )
            here = a_target(1, bench.target, address=HERE)
            await bench.proxy.put(layout(here, a_target(2, 8080, address=far.address)))
            load = Load([(HERE, bench.port)], per_second=100)
            running = asyncio.ensure_future(load.run())

            async def both_answer() -> bool:
                return min(load.answers["far"], load.answers["hello"]) > 10

            await patiently(both_answer)
            far.vanish()
            await asyncio.sleep(3.2)  # the servers notice its silence after this time
            await bench.proxy.put(layout(here))
            await asyncio.sleep(5)  # HAProxy's attempts to reach it have a timer
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
            web.kill()
            await web.wait()
        assert load.failures == {}

    with_bench(tmp_path, story)


def test_a_database_sees_no_connection_but_those_of_its_clients(tmp_path: Path) -> None:
    """Databases log each one that says nothing. One task is in the file, the other comes later."""

    async def story(bench: Bench) -> None:
        seen = []

        async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            seen.append(writer.get_extra_info("sockname")[0])
            writer.write(b"hello")
            writer.close()

        def layout(*numbers: int) -> Layout:
            targets = [a_target(number, port, container=port, address=HERE) for number in numbers]
            direct = [
                replace(one, ports=(replace(one.ports[0], direct=f"127.0.0.{one.task}"),))
                for one in targets
            ]
            listens = [Listen(target=port, published=bench.port)]
            machine = Machine(addresses=(HERE,), direct=frozenset({"127.0.0.0/26"}))
            return layout_of(a_table(a_route("db", *direct, listens=listens)), machine)

        port = free_port()
        hosts = ("127.0.0.1", "127.0.0.2")
        async with await start_server(greet, hosts, port):
            await bench.proxy.put(layout(1))
            await bench.proxy.put(layout(1, 2))
            await asyncio.sleep(3 * CHECK_EVERY_MS_MIN / 1000)  # HAProxy's own checks have a timer
            assert seen == []
            for _ in range(4):
                reader, writer = await asyncio.open_connection(HERE, bench.port)
                assert await reader.read() == b"hello"
                writer.close()
            assert set(seen) == set(hosts)

    with_bench(tmp_path, story)


def test_an_upgrade_takes_over_without_losing_a_connection(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "bin").mkdir()
    program = tmp_path / "bin" / "haproxy"
    shutil.copy(HaproxyProcess(tmp_path).program, program)
    monkeypatch.setenv("PATH", f"{program.parent}:{os.environ['PATH']}")

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        master, (worker,) = bench.process.running(), (await bench.workers())
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        await asyncio.to_thread(shutil.copy, program, tmp_path / "next")
        (tmp_path / "next").replace(program)
        assert bench.process.is_outdated()
        await bench.proxy._look_again()
        assert not bench.process.is_outdated()
        assert bench.process.running() == master
        assert worker not in await bench.workers()
        writer.write(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 200 OK")
        writer.close()

    with_bench(tmp_path, story)


def test_a_request_that_kills_who_answers_it_does_so_to_many_only_once(tmp_path: Path) -> None:
    asked: list[bytes] = []

    async def die(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError):  # it is only looked at
            asked.append(await reader.readuntil(b"\r\n"))
        writer.close()

    async def story(bench: Bench) -> None:
        server = await start_server(die, HERE, 0)
        port = server.sockets[0].getsockname()[1]
        targets = [a_target(task, port, address=HERE) for task in range(1, 10)]
        listens = [Listen(target=80, published=bench.port)]
        route = a_route("web", *targets, listens=listens)
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        counts = []
        for _ in range(3):
            assert await bench.get() == "HTTP/1.1 502 Bad Gateway"
            counts.append(len(asked))
        assert counts == [1 + RETRIES_MAX, 2 + RETRIES_MAX, 3 + RETRIES_MAX]
        server.close()

    with_bench(tmp_path, story)


def test_an_old_error_of_a_busy_path_does_not_keep_requests_from_being_repeated(
    tmp_path: Path,
) -> None:
    statuses = [500, None, 200]

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):  # a health check
            await reader.readuntil(b"\r\n\r\n")
            if status := statuses.pop(0):
                writer.write(b"HTTP/1.1 %d X\r\nConnection: close\r\n\r\n" % status)

    async def story(bench: Bench) -> None:
        server = await start_server(answer, HERE, 0)
        layout = replace(bench, target=server.sockets[0].getsockname()[1]).layout(1, 2)
        await bench.proxy.put(layout)
        assert await bench.get() == "HTTP/1.1 500 X"
        (worker,), master = await bench.workers(), bench.process.socket
        (name,) = (one.name for one in layout.backends.values() if one.is_http)
        (table,) = await master.ask([f"@!{worker} show table {name}"])
        key = table.partition("key=")[2].split()[0]
        # As after minutes of good answers: the entry and its count stay, and only a rate falls.
        await master.ask([f"@!{worker} set table {name} key {key} data.http_fail_rate 0"])
        assert await bench.get() == "HTTP/1.1 200 X"
        server.close()

    with_bench(tmp_path, story)


def test_what_comes_over_a_kept_connection_while_the_only_task_dies_is_answered_by_the_next(
    tmp_path: Path,
) -> None:
    dies = asyncio.Event()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError):
            while await reader.readuntil(b"\r\n\r\n") and not dies.is_set():
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    async def story(bench: Bench) -> None:
        only = await start_server(answer, HERE, 0)
        targets = [a_target(1, only.sockets[0].getsockname()[1], address=HERE)]
        route = a_route("web", *targets, listens=[Listen(target=80, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        for _ in range(3):
            writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200 OK")
        dies.set()
        only.close()
        writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        await asyncio.sleep(1)
        await bench.proxy.put(bench.layout(2))
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200 OK")
        writer.close()

    with_bench(tmp_path, story)


def test_a_port_goes_from_a_removed_service_to_another_without_a_gap(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        listens = [Listen(target=80, published=bench.port)]
        heir = a_route("next", a_target(2, bench.target, address=HERE), place=3, listens=listens)
        taking_over = asyncio.ensure_future(
            bench.proxy.put(layout_of(a_table(heir), Machine(addresses=(HERE,))))
        )
        asked = []
        while not taking_over.done():
            asked.append(asyncio.ensure_future(bench.get()))
            await asyncio.sleep(0.005)
        await taking_over
        assert {*await asyncio.gather(*asked)} == {"HTTP/1.1 200 OK"}

    with_bench(tmp_path, story)


def test_who_is_told_to_listen_where_another_does_turns_nobody_away(tmp_path: Path) -> None:
    """HAProxy tries for two seconds, and takes no connections meanwhile: so it is never told."""

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        upgrade = b"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        key = b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        writer.write(b"GET /tunnel HTTP/1.1\r\nHost: x\r\n" + upgrade + key)
        assert b" 101 " in await reader.readuntil(b"\r\n\r\n")
        more = bench.layout(1, others=1)
        taken = more.frontends[0].binds[0]
        with socket.socket() as stranger:
            stranger.bind((taken.address, taken.port))
            stranger.listen()
            asking = asyncio.gather(*(bench.answers() for _ in range(50)))
            for _ in range(5):
                with pytest.raises(ProxyFailure, match=f"{taken}: it is taken on this machine"):
                    await bench.proxy.put(more)
                assert await bench.answers()
            assert all(await asking)
        await bench.proxy.put(more)
        writer.write(b"still there")
        assert await reader.read(100) == b"still there"
        writer.close()

    with_bench(tmp_path, story)


def test_it_is_started_again_if_somebody_has_removed_its_folder(tmp_path: Path) -> None:
    folder = tmp_path / "proxy"
    folder.mkdir()

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        before = bench.process.running()
        shutil.rmtree(folder)

        async def is_back() -> bool:
            return (folder / PID_FILE).exists()

        await patiently(is_back)
        await patiently(bench.answers)
        assert bench.process.running() not in {0, before}

    with_bench(folder, story)


@pytest.mark.parametrize("how", ["copied", "renamed", "deleted"])
def test_a_proxy_that_stayed_in_a_former_data_folder_is_ended(tmp_path: Path, how: str) -> None:
    """An admin has stopped the agent and moved its data, for example to a larger disk."""
    before, now, name = tmp_path / "before", tmp_path / "now", f"orb-{how}-n1"

    async def story(bench: Bench) -> None:
        left = Haproxy(before / "proxy", SystemClock(), name)
        await left.put(bench.layout(1))
        await patiently(bench.answers)
        left._process.held.drop()  # as at the end of the agent
        if how == "renamed":
            before.rename(now)
        else:
            shutil.copytree(before, now, ignore=shutil.ignore_patterns("*.sock"))
        if how == "deleted":
            shutil.rmtree(before)
        await Haproxy(tmp_path / "other" / "proxy", SystemClock(), "orb-other-n2").find()
        assert await bench.answers()

        moved = Haproxy(now / "proxy", SystemClock(), name)
        await moved.find()
        layout = bench.layout(2)
        assert not moved.refused([place for each in layout.frontends for place in each.binds])
        await moved.put(layout)
        assert await bench.answers()
        await moved.end()
        assert not await bench.answers()
        await left.end()  # waits for its child

    with_bench(tmp_path / "bench", story)


def test_an_agent_that_has_become_root_replaces_the_proxy_of_its_former_user() -> None:
    """That one could not read the files of root, and would never get a new route."""
    needs_root()
    nobody = 65534

    async def story(bench: Bench) -> None:
        (bench.folder / FILE).write_text(f"listen web\n  bind {HERE}:{bench.port}\n")
        os.chown(bench.folder, nobody, nobody)
        command = [bench.process.program, "-W", "-S", f"unix@{SOCKET}", "-f", FILE]
        start = partial(subprocess.Popen, command, cwd=bench.folder, user=nobody)
        former = await asyncio.to_thread(start)

        async def runs() -> bool:
            with contextlib.suppress(ProxyFailure):
                return bool(await bench.workers())
            return False

        try:
            await patiently(runs)
            await bench.proxy.put(bench.layout(1))
            await patiently(bench.answers)
            master = bench.process.running()
            await bench.proxy.put(bench.layout(1, others=1))
            assert (former.wait(), bench.process.running()) == (-signal.SIGKILL, master)
        finally:
            former.kill()
            former.wait()

    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # that user must reach it
        with_bench(Path(folder), story)
