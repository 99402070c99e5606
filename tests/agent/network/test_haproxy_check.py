"""The process that checks a configuration, and what it accepts."""

import asyncio
import os
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from agent.network.base import ProxyFailure
from agent.network.layout import Layout, Machine, layout_of, task_of
from agent.network.proxy.process import GOOD_FILE, HaproxyProcess, state_of
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, with_bench
from tests.cluster.harness import patiently


async def test_a_check_that_is_cancelled_leaves_no_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program, told = tmp_path / "haproxy", tmp_path / "pid"
    program.write_text(f"#!/bin/sh\necho $$ > {told}\nexec sleep 30\n")
    program.chmod(0o755)
    told.touch()
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    checking = asyncio.ensure_future(HaproxyProcess(tmp_path / "proxy").check(""))

    async def its_number() -> str:
        return told.read_text()

    process = int(await patiently(its_number, pause=0.01))
    checking.cancel()
    await asyncio.wait([checking])
    assert (checking.cancelled(), state_of(process)) == (True, "")


@pytest.fixture
def few_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """HAProxy has 600 open files, and cannot raise that limit."""
    program = tmp_path / "haproxy"
    unprivileged = "setpriv --bounding-set -sys_resource" if os.geteuid() == 0 else ""
    real = HaproxyProcess(tmp_path).program
    program.write_text(f'#!/bin/sh\nexec {unprivileged} prlimit --nofile=600 {real} "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr("agent.network.proxy.haproxy.connections_max", lambda: 100)


@pytest.mark.slow
@needs_haproxy
@pytest.mark.usefixtures("few_files")
def test_a_proxy_runs_with_more_servers_than_its_limit_of_files_could_check_at_once(
    tmp_path: Path,
) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(*range(1, 201)))
        assert await patiently(bench.answers)

    with_bench(tmp_path / "proxy", story)


def at_too_many_addresses(bench: Bench) -> Layout:
    """A layout that passes HAProxy's check, but with which it does not start."""
    listens = [Listen(target=80, published=bench.port)]
    route = a_route("web", a_target(1, bench.target, address=HERE), listens=listens)
    addresses = tuple(str(IPv4Address(HERE) + number) for number in range(550))
    return layout_of(a_table(route), Machine(addresses=addresses))


@pytest.mark.slow
@needs_haproxy
@pytest.mark.usefixtures("few_files")
def test_a_proxy_refuses_ports_that_would_leave_no_files_for_connections(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        before = bench.proxy.listens()
        with pytest.raises(ProxyFailure, match="FD limit"):
            await bench.proxy.put(at_too_many_addresses(bench))
        assert (bench.proxy.listens(), await patiently(bench.answers)) == (before, True)

    with_bench(tmp_path / "proxy", story)


@pytest.mark.slow
@needs_haproxy
@pytest.mark.usefixtures("few_files")
def test_a_proxy_that_does_not_start_with_new_ports_has_its_former_ones(tmp_path: Path) -> None:
    """Else all ports of the node stayed closed after a reboot or a crash of the proxy."""

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(2))
        before = bench.proxy.listens()
        await bench.proxy.end()
        bench.proxy.why_down = "an earlier failure"
        with pytest.raises(ProxyFailure, match="FD limit"):
            await bench.proxy.put(at_too_many_addresses(bench))
        assert (bench.proxy.listens(), bench.proxy.why_down) == (before, "")
        (worker,) = await bench.workers()
        known = await bench.process.socket.worker(worker)
        assert {task_of(name) for _, name in known.leaving} == {2}
        assert await patiently(bench.answers)

    with_bench(tmp_path / "proxy", story)


@pytest.mark.slow
@needs_haproxy
@pytest.mark.parametrize("is_disk_full", [False, True])
def test_a_proxy_says_why_it_stays_down_until_it_runs_again(tmp_path, monkeypatch, is_disk_full):
    program, broken = tmp_path / "haproxy", tmp_path / "broken"
    fails = f"[ -e {broken} ] && echo '[ALERT] (1) : no memory' && exit 1"
    program.write_text(f'#!/bin/sh\n{fails}\nexec {HaproxyProcess(tmp_path).program} "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        broken.touch()
        bench.process.kill()

        async def why_down() -> str:
            return bench.proxy.why_down

        assert await patiently(why_down) == "HAProxy does not start: no memory"
        other = tmp_path / "other"
        other.write_text(program.read_text().replace("no memory", "no files"))
        other.chmod(0o755)
        other.replace(program)

        async def has_failed_otherwise() -> bool:
            return bench.process.last_alert() == "no files"

        await patiently(has_failed_otherwise)
        await bench.proxy.busy()  # waits for the end of that attempt
        assert bench.proxy.why_down == "HAProxy does not start: no memory"
        if is_disk_full:  # it starts with new servers, but their file cannot be kept as good
            (bench.process.folder / f".{GOOD_FILE}.partial").mkdir()
            with pytest.raises(ProxyFailure):
                await bench.proxy.put(bench.layout(1, 2))
        broken.unlink()
        await patiently(bench.answers)
        await bench.proxy.busy()  # waits for the end of the start
        assert bench.proxy.why_down == ""

    with_bench(tmp_path / "proxy", story)
