"""How much of a topic of Kafka a group has not read, asked of brokers."""

import json
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.runtime import kafka_lag
from agent.runtime.kafka_lag import Answer, Brokers, Problem, lag
from tests.kafka import GROUP, TOPIC, Kafka


@pytest.fixture
def kafka() -> Kafka:
    return Kafka()


def program(brokers: list[tuple[str, int]], topic: str = TOPIC) -> tuple[int, str, str]:
    request = {"pid": 0, "container": "", "brokers": brokers, "topic": topic, "group": GROUP}
    command = [sys.executable, "-P", "-S", "-E", "-s", kafka_lag.__file__, json.dumps(request)]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    return ran.returncode, ran.stdout, ran.stderr


@pytest.fixture
def closed_port() -> Iterator[int]:
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield held.getsockname()[1]


def test_it_is_the_sum_over_all_partitions(kafka: Kafka) -> None:
    kafka.commit({0: 10, 1: 9, 2: 0, 3: 5})

    assert program(kafka.brokers) == (0, "16 4 0\n", "")


def test_partitions_in_which_nothing_is_committed_are_told(kafka: Kafka) -> None:
    assert program(kafka.brokers) == (0, "0 4 4\n", "")

    kafka.commit({0: 3, 1: 10})

    assert program(kafka.brokers) == (0, "7 4 2\n", "")


def test_another_broker_answers_for_one_that_is_away(kafka: Kafka, closed_port: int) -> None:
    kafka.commit({0: 10, 1: 10, 2: 10, 3: 9})

    assert program([("127.0.0.1", closed_port), *kafka.brokers]) == (0, "1 4 0\n", "")


def test_another_broker_answers_for_one_that_hangs(kafka: Kafka) -> None:
    kafka.commit({0: 10, 1: 10, 2: 10, 3: 9})

    with socket.create_server(("127.0.0.1", 0)) as frozen:
        assert program([frozen.getsockname(), *kafka.brokers]) == (0, "1 4 0\n", "")


def test_asking_for_a_topic_does_not_create_it(kafka: Kafka) -> None:
    assert program(kafka.brokers, "jbos") == (1, "", "there is no such topic\n")
    assert kafka.topics() == {TOPIC}


def test_there_is_no_number_without_a_broker(closed_port: int) -> None:
    why = f"127.0.0.1:{closed_port} cannot be asked: Connection refused\n"

    assert program([("127.0.0.1", closed_port)]) == (1, "", why)


def test_a_broker_that_says_nothing_is_not_waited_for() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        closing(Brokers(within_s=0.05)) as brokers,
        pytest.raises(Problem, match="does not answer in time"),
    ):
        lag(brokers, [silent.getsockname()], TOPIC, GROUP)


def test_a_broker_that_wants_tls_is_told_from_one_that_is_away() -> None:
    ours, theirs = socket.socketpair()
    theirs.sendall(b"\x15\x03\x03\x00\x02\x02\x46")

    with theirs, closing(Brokers(within_s=10)) as brokers:
        brokers._open["kafka", 9093] = ours
        with pytest.raises(Problem, match="does not speak Kafka's protocol without TLS"):
            lag(brokers, [("kafka", 9093)], TOPIC, GROUP)


class Said(Brokers):
    """Brokers that give these answers, by the number of the request."""

    def __init__(self, answers: Mapping[int, bytes]) -> None:
        super().__init__(within_s=10)
        self._answers = answers

    def ask(self, address: tuple[str, int], request: tuple[int, int], body: bytes) -> Answer:
        del address, body
        return Answer(self._answers[request[0]])


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


ONE = struct.pack(">i", 1)
RIGHT = {
    3: bytes(4) + ONE + ONE + text("kafka") + struct.pack(">ih", 9092, -1) + text("id") + ONE
    + ONE + bytes(2) + text(TOPIC) + b"\0" + ONE + bytes(6) + ONE + ONE + ONE + ONE + ONE,
    10: bytes(6) + struct.pack(">h", -1) + ONE + text("kafka") + struct.pack(">i", 9092),
    9: ONE + text(TOPIC) + ONE + struct.pack(">iqhhh", 0, 5, -1, 0, 0),
    2: ONE + text(TOPIC) + ONE + struct.pack(">ihqq", 0, 0, -1, 7),
}  # fmt: skip
"""One partition, of which the group has read 5."""


@pytest.mark.parametrize("listed", [1, 3, 9])
def test_a_slow_first_answer_counts_however_many_brokers_are_listed(
    monkeypatch: pytest.MonkeyPatch, listed: int
) -> None:
    class Slow(Said):
        def ask(self, address: tuple[str, int], request: tuple[int, int], body: bytes) -> Answer:
            left, needed = self._left(), 4 if request[0] == 3 else 0
            now[0] += min(left, needed)
            if left < needed:
                raise Problem("it does not answer in time")
            return super().ask(address, request, body)

    now = [0.0]
    monkeypatch.setattr(kafka_lag, "time", SimpleNamespace(monotonic=lambda: now[0]))

    assert lag(Slow(RIGHT), [("kafka", 9092)] * listed, TOPIC, GROUP) == (0, 1, 0)


def test_messages_that_were_deleted_unread_do_not_wait() -> None:
    assert lag(Said(RIGHT), [("kafka", 9092)], TOPIC, GROUP) == (0, 1, 0)


@given(
    st.sampled_from(sorted(RIGHT)),
    st.integers(0, 80),
    st.integers(0, 80),
    st.binary(max_size=12),
)
def test_whatever_brokers_answer_there_is_a_number_or_a_reason(
    request: int, start: int, end: int, data: bytes
) -> None:
    right = RIGHT[request]
    said = Said({**RIGHT, request: right[:start] + data + right[end:]})

    try:
        waiting, partitions, unknown = lag(said, [("kafka", 9092)], TOPIC, GROUP)
    except Problem:
        return
    assert waiting >= 0
    assert 0 <= unknown <= partitions
    assert partitions >= 1
