"""The cost of measuring, for an agent with many containers and a leader with many agents.

    python -m bench.usage [containers] [agents]

The agent reads real control groups and processes, which this program creates; that needs root. The
leader receives the reports of all agents, with ten tasks each, for ten seconds.
"""

import asyncio
import gc
import hashlib
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from agent.metrics.gauge import KernelGauge
from agent.metrics.node import NodeReader
from agent.metrics.tasks import TaskReader
from agent.runtime.base import Running
from agent.runtime.cgroups import ROOT
from controlplane.dispatcher.checks import checked_metrics
from controlplane.leader import Leader
from controlplane.raft.local import LocalLog
from controlplane.raft.log import Software
from controlplane.scheduler import Scheduler
from controlplane.state.machine import Machine
from controlplane.state.tables import RULES
from orb.clock import SystemClock
from orb.ids import NodeName, ServerName, TaskId
from orb.metrics import MetricsReport, NodeMetrics, TaskMetrics
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from tests.factories import a_task

READINGS: Final = 20
EVERY_SECONDS: Final = 10.0
TASKS_PER_AGENT: Final = 10
REPLICAS: Final = 25
CONTROLLERS_V1: Final = ("cpu", "cpuacct", "memory", "pids", "blkio")


def main() -> None:
    containers, agents = (*map(int, sys.argv[1:]), *(100, 2_000)[len(sys.argv) - 1 :])
    with some_containers(containers) as running:
        asyncio.run(measure_agent(running))
    measure_leader(agents)


@contextmanager
def some_containers(count: int) -> Iterator[list[Running]]:
    """Sleeping processes in control groups with the names of containers."""
    is_v2 = (ROOT / "cgroup.controllers").exists()
    parents = [ROOT / "orb-bench"] if is_v2 else [ROOT / c / "orb-bench" for c in CONTROLLERS_V1]
    groups: list[Path] = []
    processes: list[subprocess.Popen[bytes]] = []
    running = []
    try:
        for parent in parents:
            parent.mkdir(exist_ok=True)
            groups.insert(0, parent)
            if is_v2:
                (parent / "cgroup.subtree_control").write_text("+cpu +memory +io +pids")
        for number in range(1, count + 1):
            name = hashlib.sha256(str(number).encode()).hexdigest()
            process = subprocess.Popen(["sleep", "3600"])
            processes.append(process)
            for parent in parents:
                group = parent / name
                group.mkdir()
                groups.insert(0, group)
                (group / "cgroup.procs").write_text(str(process.pid))
            running.append(
                Running(
                    task=TaskId(number),
                    container_id=name,
                    started=True,
                    running=True,
                    pid=process.pid,
                    has_network=True,
                    started_at=SystemClock().now(),
                )
            )
        yield running
    finally:
        for process in processes:
            process.kill()
            process.wait()
        for group in groups:
            group.rmdir()


async def measure_agent(running: list[Running]) -> None:
    clock = SystemClock()
    with tempfile.TemporaryDirectory() as data:
        gc.collect()
        before = resident_kib()
        gauge = KernelGauge(TaskReader(clock), NodeReader(clock), Path(data), None, clock)
        report, size = await gauge.read(running), 0
        started = time.process_time()
        for _ in range(READINGS):
            report = await gauge.read(running)
            message = to_message(report, types_pb2.MetricsReport)
            size = len(pb.AgentMessage(metrics=message).SerializeToString())
        seconds = (time.process_time() - started) / READINGS
        grown = resident_kib() - before
    assert len(report.tasks) == len(running), "not all containers were measured"
    print(
        f"agent with {len(running)} containers: {seconds * 1000:.1f} ms of CPU for a reading, "
        f"{100 * seconds / EVERY_SECONDS:.2f}% of a core; {grown / 1024:.1f} MiB; "
        f"{size / 1024:.1f} KiB sent"
    )


def resident_kib() -> int:
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * resource.getpagesize() // 1024


def measure_leader(agents: int) -> None:
    """From the bytes of a report to what decisions and users see of it."""
    machine = Machine()
    log = LocalLog(machine, ServerName("s1"), Software("bench", RULES, frozenset()))
    clock = SystemClock()
    leader = Leader(log, machine.state, Scheduler().schedule, clock)
    for number in range(agents * TASKS_PER_AGENT):
        name = f"s{number // REPLICAS}/{number % REPLICAS + 1}"
        machine.state.tasks[TaskId(number)] = a_task(number, name, node="n1")
    messages = [
        to_message(a_report(number), types_pb2.MetricsReport).SerializeToString()
        for number in range(agents)
    ]
    gc.collect()
    before, started = resident_kib(), time.process_time()
    for number, message in enumerate(messages):
        said = types_pb2.MetricsReport.FromString(message)
        report = checked_metrics(to_record(said, MetricsReport, "metrics"))
        leader.metered(NodeName(f"n{number}"), report, clock.now())
    seconds = time.process_time() - started
    print(
        f"leader with {agents} agents of {TASKS_PER_AGENT} tasks: {seconds * 1000:.0f} ms of CPU "
        f"every {EVERY_SECONDS:.0f} s, {100 * seconds / EVERY_SECONDS:.1f}% of a core; "
        f"{(resident_kib() - before) / 1024:.0f} MiB"
    )


def a_report(agent: int) -> MetricsReport:
    task = TaskMetrics(
        task=TaskId(0),
        cpu_millis=250,
        memory_bytes=2**27,
        memory_limit_bytes=2**28,
        received_bytes_s=12_345,
        sent_bytes_s=67_890,
        processes=5,
    )
    first = agent * TASKS_PER_AGENT
    tasks = (replace(task, task=TaskId(first + one)) for one in range(TASKS_PER_AGENT))
    return MetricsReport(node=NodeMetrics(cpu_millis=2_500, load=2.5), tasks=tuple(tasks))


if __name__ == "__main__":
    main()
