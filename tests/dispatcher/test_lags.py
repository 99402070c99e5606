"""How much work waits for a service, as a command in one of its containers says."""

import shutil
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from controlplane.dispatcher.lags import Lags, read
from controlplane.dispatcher.relays import ExecRelay, Relay
from orb.autoscale import Autoscale, Lag
from orb.errors import Conflict
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import TaskState
from orb.spec import RestartCondition, RestartPolicy
from orb.v1 import agent_pb2 as pb
from tests.factories import NOW, a_replica, a_service, a_service_key, a_state_with, a_task
from tests.virtual_time import LoopClock, run

if TYPE_CHECKING:
    from controlplane.state.own_commands import Happened

WEB = a_service_key()
COMMAND = Lag(target=10, command=("redis-cli", "llen", "jobs"))


KAFKA = Lag(target=10, kafka="kafka:9092", topic="jobs", group="workers")
DONE = pb.ExecFromTask(exit_code=0)


class Containers:
    """Commands in containers, and what they say."""

    def __init__(self, *says: pb.ExecFromTask) -> None:
        self.says = says
        self.asked: list[tuple[str, int, tuple[str, ...]]] = []
        self.asked_kafka: list[pb.KafkaLag] = []

    @asynccontextmanager
    async def execution(self, node: NodeName, start: pb.StartExec) -> AsyncIterator[ExecRelay]:
        self.asked.append((node, start.task, tuple(start.command)))
        if start.HasField("kafka"):
            self.asked_kafka.append(start.kafka)
        relay: ExecRelay = Relay(1, node)
        for message in self.says:
            await relay.incoming.put(message)
        if self.says:
            relay.end()
        yield relay


class Scene:
    """A service with a replica that starts and one that is ready, unless both *are_ready*."""

    def __init__(self, lag: Lag, *says: pb.ExecFromTask, are_ready: bool = False) -> None:
        self.containers = Containers(*says)
        self.heard: list[tuple[ServiceKey, float | None, int | None]] = []
        self.told: list[Happened] = []
        service = a_service(replicas=2)
        spec = replace(service.spec, autoscale=Autoscale(most=9, lag=lag))
        tasks = (a_task(1, "web/1", node="n1", ready=are_ready), a_task(2, "web/2", node="n2"))
        state = a_state_with(replace(service, spec=spec), *tasks)
        self.lags = Lags(
            state,
            self.containers,
            LoopClock(),
            lambda *one: self.heard.append(one),
            self.told.append,
        )

    def hear(self, service: ServiceKey, amount: float | None, most: int | None) -> None:
        self.heard.append((service, amount, most))


def test_the_number_comes_from_a_replica_that_is_ready() -> None:
    scene = Scene(COMMAND, pb.ExecFromTask(stdout=b"412\n"), pb.ExecFromTask(exit_code=0))

    run(scene.lags.ask_all())

    assert scene.containers.asked == [("n2", 2, COMMAND.command)]
    assert scene.heard == [(WEB, 412, None)]
    assert scene.told == []


def test_a_web_address_is_asked_by_what_the_image_has() -> None:
    lag = Lag(target=10, url="http://queue/length")
    scene = Scene(lag, pb.ExecFromTask(stdout=b"7"), pb.ExecFromTask(exit_code=0))

    run(scene.lags.ask_all())

    ((_, _, command),) = scene.containers.asked
    assert (command[:2], command[3]) == (("sh", "-c"), "http://queue/length")
    assert scene.heard == [(WEB, 7, None)]


def fetched_with(folder: Path, programs: dict[str, int]) -> tuple[int, list[str]]:
    """The exit code of the request for a web address in an image that has only these programs, each
    with its exit code. And their calls: `exec` if one has replaced the shell."""
    scene = Scene(Lag(target=10, url="http://queue/length"))
    run(scene.lags.ask_all())
    ((_, _, command),) = scene.containers.asked
    shell = shutil.which(command[0])
    for name, code in programs.items():
        (folder / name).write_text(f'#!{shell}\necho "$$ {name} $*"\nexit {code}\n')
        (folder / name).chmod(0o755)
    with subprocess.Popen(
        command, executable=shell, env={"PATH": str(folder)}, stdout=subprocess.PIPE, text=True
    ) as ran:
        calls = [line.split(" ", 1) for line in ran.communicate()[0].splitlines()]
    return ran.returncode, [f"exec {call}" if int(pid) == ran.pid else call for pid, call in calls]


WGET = "exec wget -q -O - http://queue/length"
"""No `-T`: some builds of busybox crash on it."""
CURL = "exec curl -fsSLg http://queue/length"


@pytest.mark.parametrize(
    ("programs", "expected"),
    [
        ({"wget": 0}, (0, [WGET])),
        ({"wget": 4}, (4, [WGET])),
        ({"curl": 0}, (0, [CURL])),
        ({"wget": 0, "curl": 0}, (0, [CURL])),
        ({"wget": 0, "curl": 22}, (22, [CURL])),
    ],
)
def test_a_web_address_that_hangs_leaves_no_program_in_the_container(
    tmp_path: Path, programs: dict[str, int], expected: tuple[int, list[str]]
) -> None:
    """The agent ends only the process that it has started."""
    assert fetched_with(tmp_path, programs) == expected


def test_after_a_failure_another_replica_is_asked_for_as_long_as_it_answers() -> None:
    scene = Scene(COMMAND, are_ready=True)
    run(scene.lags.ask_all())

    scene.containers.says = (pb.ExecFromTask(stdout=b"7"), DONE)
    run(scene.lags.ask_all())
    run(scene.lags.ask_all())

    assert [node for node, _, _ in scene.containers.asked] == ["n1", "n2", "n2"]


def test_a_command_that_fails_is_told_once_and_nothing_is_known() -> None:
    failed = (pb.ExecFromTask(stderr=b"no such queue\n"), pb.ExecFromTask(exit_code=2))
    scene = Scene(COMMAND, *failed)

    run(scene.lags.ask_all())
    run(scene.lags.ask_all())

    assert scene.heard == [(WEB, None, None)] * 2
    told = (
        "web/2 does not report how much work waits, so no replica is removed: exit code 2: no "
        "such queue"
    )
    assert [one.message for one in scene.told] == [told]


def test_a_command_that_keeps_failing_is_a_problem_until_it_answers() -> None:
    scene = Scene(COMMAND, pb.ExecFromTask(stdout=b"not found\n"), pb.ExecFromTask(exit_code=126))
    problems = []

    for attempt in range(4):
        if attempt == 3:
            scene.containers.says = (pb.ExecFromTask(stdout=b"7"), DONE)
        run(scene.lags.ask_all())
        problems.append(scene.lags.problems)

    why = (
        "web/2 does not report how much work waits, so autoscaling cannot follow the queue: exit "
        "code 126: not found"
    )
    assert problems == [{}, {}, {WEB: why}, {}]


def test_a_command_that_hangs_holds_up_nothing() -> None:
    scene = Scene(COMMAND)

    run(scene.lags.ask_all())

    assert scene.heard == [(WEB, None, None)]
    assert scene.told[0].message.endswith("it has not answered within 10 s")


def test_kafka_says_how_much_waits_and_how_many_replicas_are_of_use() -> None:
    scene = Scene(KAFKA, pb.ExecFromTask(stdout=b"412 4 0\n"), DONE)

    run(scene.lags.ask_all())

    assert scene.heard == [(WEB, 412, 4)]
    asked = pb.KafkaLag(brokers="kafka:9092", topic="jobs", group="workers")
    assert scene.containers.asked_kafka == [asked]


def test_without_a_broker_nothing_is_known() -> None:
    why = b"kafka:9092 does not answer in time\n"
    scene = Scene(KAFKA, pb.ExecFromTask(stderr=why), pb.ExecFromTask(exit_code=1))

    run(scene.lags.ask_all())

    assert scene.heard == [(WEB, None, None)]
    told = "Kafka does not report how much work waits, so no replica is removed: "
    assert [one.message for one in scene.told] == [told + "kafka:9092 does not answer in time"]


def test_an_agent_that_does_not_know_kafka_says_so() -> None:
    scene = Scene(KAFKA)
    run(scene.lags.ask_all())
    ((_, _, command),) = scene.containers.asked

    ran = subprocess.run(command, capture_output=True, text=True, check=False)

    expected = (1, "", "the agent of this node is too old to ask Kafka\n")
    assert (ran.returncode, ran.stdout, ran.stderr) == expected


@pytest.mark.parametrize(
    ("says", "heard"),
    [
        (b"20 4 1", (WEB, None, 4)),  # enough for the two replicas, and nobody knows what else
        (b"21 4 1", (WEB, 21, 4)),
        (b"21 4", (WEB, None, 4)),
        (b"21 4 x", (WEB, None, 4)),
    ],
)
def test_where_the_group_has_committed_nothing_replicas_come_but_do_not_go(
    says: bytes, heard: tuple[ServiceKey, float | None, int]
) -> None:
    scene = Scene(KAFKA, pb.ExecFromTask(stdout=says), DONE)

    run(scene.lags.ask_all())

    assert scene.heard == [heard]


def test_a_second_number_is_the_most_replicas_that_are_of_use() -> None:
    assert read(b"412 12\nmore") == (412, 12)


@pytest.mark.parametrize("output", [b"", b"many", b"-1", b"nan", b"5 0", b"5 x"])
def test_what_is_no_number_is_an_error(output: bytes) -> None:
    with pytest.raises(Conflict):
        read(output)


@pytest.mark.parametrize(
    "output", [b"0\n50\n", b"0\r\n50\r\n", b"     0\n    50\n\n", b"0 1\n50 2"]
)
def test_a_list_of_numbers_is_not_taken_for_its_first(output: bytes) -> None:
    """`rabbitmqctl list_queues -s messages` prints a line for each queue."""
    with pytest.raises(Conflict, match="has numbers on several lines; print only their sum"):
        read(output)


@pytest.mark.parametrize(
    ("output", "amount"),
    [(b"0\n\n\n\n", 0), (b"1\n1798565317399-0\n1798565317399-0\nworker\n1\n", 1)],
)
def test_details_may_follow_the_number(output: bytes, amount: int) -> None:
    """As those of `redis-cli xpending` do."""
    assert read(output) == (amount, None)


@pytest.mark.parametrize(
    ("said", "code", "why"),
    [
        (
            b"Traceback:\n" + b"  File\n" * 999 + b"Refused\n",
            1,
            "exit code 1: Traceback: … Refused",
        ),
        (b"http://me:abc@mq/: no wget", 127, "exit code 127: http://me:***@mq/: no wget"),
        (b"http://me:" + b"x" * 300 + b"@mq/", 1, "exit code 1: http://me:***@mq/"),
        (b"amqp://me:abc@mq/", 0, "'amqp://me:***@mq/' is not a number"),
    ],
    ids=["traceback", "password", "long password", "password in output"],
)
def test_a_problem_has_the_cause_and_no_password(said: bytes, code: int, why: str) -> None:
    output = pb.ExecFromTask(stderr=said) if code else pb.ExecFromTask(stdout=said)
    scene = Scene(COMMAND, output, pb.ExecFromTask(exit_code=code))
    for _ in range(3):
        run(scene.lags.ask_all())

    unknown = "web/2 does not report how much work waits, so autoscaling cannot follow the queue"
    assert scene.lags.problems == {WEB: f"{unknown}: {why}"}


@pytest.mark.parametrize(
    ("condition", "second", "is_problem"),
    [
        (RestartCondition.ON_FAILURE, TaskState.STOPPED, True),
        (RestartCondition.ON_FAILURE, TaskState.RUNNING, False),
        (RestartCondition.ANY, TaskState.STOPPED, False),
    ],
)
def test_a_queue_whose_workers_have_all_completed_is_a_problem(
    condition: RestartCondition, second: TaskState, *, is_problem: bool
) -> None:
    service = a_service(replicas=2)
    restart = replace(service.spec.restart, condition=condition)
    spec = replace(service.spec, restart=restart, autoscale=Autoscale(most=9, lag=COMMAND))
    tasks = [
        replace(a_task(number, f"web/{number}", node="n1", ready=False), state=now, exit_code=0)
        for number, now in enumerate((TaskState.STOPPED, second), 1)
    ]
    state = a_state_with(replace(service, spec=spec), *tasks)
    lags = Lags(state, Containers(), LoopClock(), lambda *_: None, lambda _: None)
    for _ in range(3):
        run(lags.ask_all())

    why = (
        "web/1 does not report how much work waits, so autoscaling cannot follow the queue: all "
        "replicas have ended for good; a worker needs `restart: always`"
    )
    assert lags.problems == ({WEB: why} if is_problem else {})


@pytest.mark.parametrize(
    ("condition", "end", "code"),
    [
        (RestartCondition.ON_FAILURE, TaskState.FAILED, 1),
        (RestartCondition.ANY, TaskState.FAILED, 1),
        (RestartCondition.ANY, TaskState.STOPPED, 0),
    ],
)
def test_workers_without_further_attempts_are_not_told_to_restart_always(
    condition: RestartCondition, end: TaskState, code: int
) -> None:
    service = a_service(replicas=1)
    restart = replace(service.spec.restart, condition=condition, attempts_max=1)
    spec = replace(service.spec, restart=restart, autoscale=Autoscale(most=9, lag=COMMAND))
    task = replace(a_task(node="n1", ready=False), state=end, exit_code=code)
    replica = replace(a_replica(), failures=(NOW, NOW))
    state = a_state_with(replace(service, spec=spec), replica, task)
    lags = Lags(state, Containers(), LoopClock(), lambda *_: None, lambda _: None)
    for _ in range(3):
        run(lags.ask_all())

    why = (
        "web/1 does not report how much work waits, so autoscaling cannot follow the queue: all "
        "replicas have ended, and web/1 has used up its `max_attempts`: correct the cause, then "
        "`orbctl restart` the service"
    )
    assert lags.problems == {WEB: why}


@pytest.mark.parametrize("attempts_max", [0, 3])
def test_a_failed_worker_without_restarts_is_told_to_restart_always(attempts_max: int) -> None:
    service = a_service(replicas=1)
    restart = RestartPolicy(condition=RestartCondition.NONE, attempts_max=attempts_max)
    spec = replace(service.spec, restart=restart, autoscale=Autoscale(most=9, lag=COMMAND))
    task = replace(a_task(node="n1", ready=False), state=TaskState.FAILED, exit_code=1)
    state = a_state_with(replace(service, spec=spec), task)
    lags = Lags(state, Containers(), LoopClock(), lambda *_: None, lambda _: None)
    for _ in range(3):
        run(lags.ask_all())

    why = (
        "web/1 does not report how much work waits, so autoscaling cannot follow the queue: all "
        "replicas have ended for good; a worker needs `restart: always`"
    )
    assert lags.problems == {WEB: why}
