"""What an agent may say."""

from dataclasses import replace
from typing import Any

import pytest

from controlplane.dispatcher.checks import (
    BUSY_MAX,
    FACTS_BYTES_MAX,
    FOLDERS_MAX,
    PATH_CHARACTERS_MAX,
    PORTS_MAX,
    TASKS_MEASURED_MAX,
    TROUBLE_CHARACTERS_MAX,
    TROUBLES_MAX,
    checked_counts,
    checked_facts,
    checked_metrics,
    checked_report,
    checked_seen,
    of_own_blocks,
    size_of_facts,
    size_of_report,
)
from controlplane.state import codec
from controlplane.state.commands import Entry, RegisterNode, ReportTasks
from orb.errors import InvalidInput
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import TaskState
from orb.metrics import DiskMetrics, MetricsReport, NodeMetrics, TaskMetrics
from orb.resources import Resources
from orb.routes import LATENCY_BOUNDS_MS, Seen, Traffic, Trouble
from orb.work import MESSAGE_CHARACTERS_MAX, BoundPort, Report
from tests.factories import NOW, a_report, a_service_key, some_facts

N1 = NodeName("n1")
PORT = BoundPort(container=65_535, host=65_535, address="2001:db8:1234:5678:9abc:def0:1234:5678")


def test_facts_must_be_of_the_node_of_the_certificate() -> None:
    assert checked_facts(some_facts("n1"), N1) == some_facts("n1")
    with pytest.raises(InvalidInput, match="the agent has the name 'n2', but"):
        checked_facts(some_facts("n2"), N1)


@pytest.mark.parametrize(
    "capacity", [Resources(-1, 0), Resources(0, -1), Resources(0, 0, {"gpu": -1})]
)
def test_no_amount_may_be_negative(capacity: Resources) -> None:
    with pytest.raises(InvalidInput, match="n1 reports a negative amount"):
        checked_facts(replace(some_facts("n1"), capacity=capacity), N1)


@pytest.mark.parametrize("network", ["off", "10.0.0.1/8", "0.0.0.0/0", "10.0.0.0/255.0.0.0"])
def test_a_reported_container_network_must_be_one_that_servers_accept(network: str) -> None:
    valid = replace(some_facts("n1"), container_network="10.0.0.0/8")
    assert checked_facts(valid, N1) == valid
    with pytest.raises(InvalidInput, match="n1 reports an invalid container network"):
        checked_facts(replace(valid, container_network=network), N1)


def test_facts_have_a_bound() -> None:
    labels = {f"label-{number}": "x" * 100 for number in range(200)}
    with pytest.raises(InvalidInput, match=f"take more than {FACTS_BYTES_MAX} bytes"):
        checked_facts(some_facts("n1", labels=labels), N1)


def test_a_long_message_is_cut_and_a_monstrous_report_refused() -> None:
    assert checked_report(a_report(1)) == a_report(1)
    long = a_report(1, message="x" * (MESSAGE_CHARACTERS_MAX + 5))
    assert checked_report(long).message == "x" * MESSAGE_CHARACTERS_MAX
    for monster in (
        replace(a_report(1), container_id="x" * 1_000),
        replace(a_report(1), ports=(PORT,) * (PORTS_MAX + 1)),
        replace(a_report(1), keeps=("/data",) * (FOLDERS_MAX + 1)),
        replace(a_report(1), keeps=("/" * (PATH_CHARACTERS_MAX + 1),)),
        replace(a_report(1), ports=(replace(PORT, address="x" * 1_000),)),
    ):
        with pytest.raises(InvalidInput, match="the report of task 1 is too large"):
            checked_report(monster)


def test_sizes_are_never_below_what_the_log_takes() -> None:
    reports = [
        a_report(2**63 - 1, message="\N{GRINNING FACE}" * 1_000),
        replace(
            a_report(1),
            ports=(PORT,) * 50,
            image_id="sha256:" + "f" * 64,
            started_at=Millis(NOW),
            finished_at=Millis(NOW),
            exit_code=-(2**31),
        ),
        replace(a_report(1), keeps=("/var/lib/data" * 9,) * 200),
    ]
    for report in reports:
        entry = Entry(command=ReportTasks(node=N1, reports=(report,)), now=NOW)
        assert len(codec.encode_entry(entry)) <= size_of_report(report)
    facts = some_facts("n1", labels={"\N{GRINNING FACE}" * 9: "x"}, volumes=("a.b.c",) * 100)
    entry = Entry(command=RegisterNode(facts=facts), now=NOW)
    assert len(codec.encode_entry(entry)) <= size_of_facts(facts) + 200


def a_trouble(message: str = "port 80 is taken", name: str = "web") -> Trouble:
    return Trouble(service=a_service_key(name), message=message)


def test_a_proxy_is_never_ahead_of_the_routes() -> None:
    seen = Seen(version=9, settled=7)
    assert checked_seen(seen, 9) == seen
    assert checked_seen(seen, 8) == Seen(version=-1, settled=-1)
    assert checked_seen(Seen(version=5, settled=7), 9) == Seen(version=5, settled=5)


def test_troubles_are_cut_and_bounded() -> None:
    long = Seen(troubles=(a_trouble("x" * 999),))
    assert checked_seen(long, 0).troubles == (a_trouble("x" * TROUBLE_CHARACTERS_MAX),)
    with pytest.raises(InvalidInput):
        checked_seen(Seen(troubles=(a_trouble(),) * (TROUBLES_MAX + 1)), 0)
    with pytest.raises(InvalidInput):
        checked_seen(Seen(troubles=(a_trouble(name="w" * 64),)), 0)


REST = (0,) * len(LATENCY_BOUNDS_MS)


@pytest.mark.parametrize(
    "wrong",
    [
        {"requests": -1},
        {"errors": 11},
        {"cancelled": -1},
        {"latency_ms": (1, 2)},
        {"latency_ms": (-1, *[0] * len(LATENCY_BOUNDS_MS))},
        {"requests": 2**60},
        {"latency_ms": (0, *REST), "retried_ms": (1,)},
        {"latency_ms": (0, *REST), "retried_ms": (-1, *REST)},
        {"expired_ms": (1,)},
        {"latency_ms": (0, *REST), "expired_ms": (1, *REST)},
        {"latency_ms": (1, *REST), "expired_ms": (-1, *REST)},
        {"latency_ms": (10, *REST), "expired_ms": (10, *REST), "errors": 9},
    ],
)
def test_counts_that_cannot_be_true_are_refused(wrong: dict[str, Any]) -> None:
    counts = Traffic(service=a_service_key(), revision=1, requests=10, errors=10)
    assert checked_counts(counts) == counts
    with pytest.raises(InvalidInput):
        checked_counts(replace(counts, **wrong))


def test_metrics_are_taken_if_they_may_be_true() -> None:
    """One that is not a number would spoil every sum that it comes into."""
    disk = DiskMetrics(path="/", total_bytes=9, free_bytes=3)
    task = TaskMetrics(task=TaskId(1), cpu_millis=250, throttled_share=0.5)
    report = MetricsReport(node=NodeMetrics(load=0.5, disks=(disk,)), tasks=(task,))
    assert checked_metrics(report) == report
    for monster in (
        replace(report, node=NodeMetrics(load=float("nan"))),
        replace(report, node=NodeMetrics(io_pressure=-2.0)),
        replace(report, node=NodeMetrics(disks=(replace(disk, free_bytes=-1),))),
        replace(report, node=NodeMetrics(disks=(replace(disk, used_inodes_share=-1.0),))),
        replace(report, node=NodeMetrics(disks=(replace(disk, path="/" * 5_000),))),
        replace(report, tasks=(replace(task, throttled_share=float("inf")),)),
        replace(report, tasks=(replace(task, cpu_millis=2**60),)),
        replace(report, tasks=(task,) * (TASKS_MEASURED_MAX + 1)),
    ):
        with pytest.raises(InvalidInput, match="the metrics report"):
            checked_metrics(monster)


def test_ports_lead_only_to_containers_in_the_blocks_of_the_node() -> None:
    port = BoundPort(container=80, host=32_768, address="192.0.2.2", direct="10.9.0.66")
    report = Report(task=TaskId(1), state=TaskState.RUNNING, ports=(port,))
    stripped = replace(report, ports=(replace(port, direct=""),))

    assert of_own_blocks(report, ("10.9.0.64/26",)) == report
    assert of_own_blocks(report, ("10.9.0.0/26",)) == stripped
    assert of_own_blocks(stripped, ()) == stripped


def test_a_password_from_an_older_agent_is_not_stored() -> None:
    report = replace(a_report(1), message='exec: "app --password=hunter2": not found')
    assert checked_report(report).message == 'exec: "app --password=***": not found'


@pytest.mark.parametrize("name", ["busy", "requests", "endless"])
def test_each_list_of_departing_tasks_has_a_limit(name: str) -> None:
    most = Seen(**{name: (1,) * BUSY_MAX})
    assert checked_seen(most, 0) == most
    with pytest.raises(InvalidInput, match="too large"):
        checked_seen(Seen(**{name: (1,) * (BUSY_MAX + 1)}), 0)
