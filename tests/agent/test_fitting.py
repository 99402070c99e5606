"""A task with more to tell than servers take must not cost its node the session."""

import asyncio
from dataclasses import replace
from pathlib import Path
from threading import Event

from agent.runtime.base import RuntimeFailure, missing_path, without_room
from agent.runtime.containers.exposed_ports import EXPOSED_MAX, known_ports
from agent.task_reports import Lacks, fitting
from controlplane.dispatcher.checks import checked_report
from orb.ids import TaskId
from orb.lifecycle import TaskState
from orb.spec import Mount, MountKind, Port, Protocol
from orb.work import (
    MESSAGE_CHARACTERS_MAX,
    REPORT_FOLDERS_MAX,
    REPORT_PORTS_MAX,
    Assignment,
    BoundPort,
    Report,
)
from tests.agent.builders import an_assignment
from tests.factories import a_task_spec
from tests.virtual_time import run


def test_a_report_is_cut_to_what_servers_take_and_keeps_the_ports_that_are_named() -> None:
    ports = [
        BoundPort(container=number, host=number, address="10.0.0.1") for number in range(2_000)
    ]
    report = Report(
        task=TaskId(1),
        state=TaskState.RUNNING,
        message="x" * 2_000,
        ports=tuple(ports),
        keeps=tuple(f"/{number}" for number in range(2_000)),
    )

    told = fitting(report, (Port(target=1_999),))

    assert checked_report(told) == told
    assert told.ports == (ports[1_999], *ports[: REPORT_PORTS_MAX - 1])
    assert len(told.keeps or ()) == REPORT_FOLDERS_MAX
    assert len(told.message) <= MESSAGE_CHARACTERS_MAX
    assert fitting(told, ()) == told


def test_of_an_image_that_exposes_thousands_of_ports_those_for_connections_come_first() -> None:
    exposed = [*(f"{number}/udp" for number in range(10_000, 20_000)), "8443/tcp"]

    ports = known_ports((Port(target=19_999, protocol=Protocol.UDP),), exposed)

    assert ports == (
        Port(target=19_999, protocol=Protocol.UDP),
        Port(target=8_443),
        *(
            Port(target=number, protocol=Protocol.UDP)
            for number in range(10_000, 10_000 + EXPOSED_MAX - 1)
        ),
    )


BEGAN = Report(task=TaskId(1), state=TaskState.FAILED)
FULL = without_room(RuntimeFailure("full"))


def binding(*paths: Path) -> Assignment:
    mounts = (Mount(kind=MountKind.BIND, source=str(path), target="/data") for path in paths)
    return an_assignment(spec=a_task_spec(mounts=tuple(mounts)))


def reported(failure: RuntimeFailure, *paths: Path) -> Report:
    return asyncio.run(Lacks().told(BEGAN, failure, binding(*paths)))


def test_a_full_disk_is_reported_with_whether_the_bound_paths_are_there(tmp_path: Path) -> None:
    told = [reported(FULL, tmp_path)]  # an empty folder hides nothing elsewhere
    (tmp_path / "file").touch()
    told += [reported(FULL, tmp_path), reported(FULL, tmp_path / "nowhere"), reported(FULL)]
    told.append(reported(missing_path("/nowhere"), tmp_path))
    assert [one.path_missing for one in told] == [True] * 5
    assert [one.has_paths for one in told] == [False, True, False, False, False]


def test_the_bound_path_of_a_replica_is_found_by_its_number(tmp_path: Path) -> None:
    (tmp_path / "db-1").touch()
    assert reported(FULL, tmp_path / "db-{{.Task.Slot}}").has_paths
    assert not reported(FULL, tmp_path / "{{.Node.Hostname}}").has_paths


def test_a_bound_path_that_answers_with_an_error_may_have_files(tmp_path: Path) -> None:
    told = reported(FULL, tmp_path / ("x" * 300))
    assert told == replace(BEGAN, path_missing=True, has_paths=True)


def test_a_bound_path_that_does_not_answer_stops_neither_the_agent_nor_the_report(
    tmp_path: Path,
) -> None:
    # With content it is found, whether its real lookup ends before the virtual time limit or not.
    (tmp_path / "file").touch()
    answers = Event()
    told = run(Lacks(lambda _: not answers.wait()).told(BEGAN, FULL, binding(tmp_path)))
    answers.set()
    assert told == replace(BEGAN, path_missing=True, has_paths=True, found_paths=(str(tmp_path),))


def test_a_password_is_hidden_before_a_cut_removes_its_option() -> None:
    report = Report(task=TaskId(1), state=TaskState.FAILED)
    long = replace(report, message=f"{'x ' * 2_000}--password={'hunter2' * 400} -v")
    assert fitting(long, ()).message.endswith("x --password=*** -v")
