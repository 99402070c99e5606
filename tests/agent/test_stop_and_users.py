"""Stopping a container with `pre_stop` commands, and the groups of a process."""

import asyncio
import os
from collections.abc import Callable
from typing import Any, cast

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_PRE_STOP
from agent.runtime.containers.hooks import after_start, before_stop, stop
from agent.runtime.processes.plan import user_of
from orb.container import Hook
from orb.ids import Millis
from tests.virtual_time import run


@pytest.mark.parametrize("text", ["{", '[{"command": 5}]'])
def test_unreadable_commands_do_not_prevent_a_stop(text: str) -> None:
    no_engine = cast("Any", None)  # nothing may run
    asyncio.run(before_stop(no_engine, "c1", {LABEL_PRE_STOP: text}))


class Saving:
    """An engine with a container whose commands never end, and whose program saves its data for 8 s
    after the signal to stop."""

    def __init__(self) -> None:
        self.sent: list[tuple[int, str]] = []
        """Each signal, with its time in seconds."""

    async def connect(self) -> Saving:
        return self

    async def change(self, call: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        return call(*args, **kwargs)

    read = end = change

    async def open(self, *_: Any) -> tuple[asyncio.StreamReader, Saving]:
        return asyncio.StreamReader(), self

    def exec_create(self, *_: Any, **__: Any) -> dict[str, str]:
        return {"Id": "e1"}

    def exec_inspect(self, _: str) -> dict[str, Any]:
        return {"Running": False, "ExitCode": 137}

    def kill(self, _: str, signal: str) -> None:
        self.sent.append((round(asyncio.get_running_loop().time()), signal))

    def inspect_container(self, _: str) -> dict[str, Any]:
        is_saving = asyncio.get_running_loop().time() < self.sent[0][0] + 8
        return {"State": {"Running": is_saving}}

    def wait(self, _: str) -> None:
        """Return at once."""

    def close(self) -> None:
        """Close the connection."""

    async def wait_closed(self) -> None:
        """Return at once."""


def test_a_program_has_the_whole_grace_period_after_a_long_command() -> None:
    """As in Compose. Such commands often wait until no more requests arrive."""
    engine, labels = Saving(), {LABEL_PRE_STOP: '[{"command": ["sleep", "60"]}]'}

    run(stop(cast("Any", engine), {"Id": "c1", "Labels": labels}, "SIGTERM", Millis(10_000)))

    assert engine.sent == [(10, "SIGTERM")]


class Cutting(Saving):
    """Its commands end at once. It does not answer the calls of one *kind* in some *seconds*."""

    def __init__(self, kind: str, seconds: range) -> None:
        super().__init__()
        self.kind, self.seconds = kind, seconds
        self.ran: list[str] = []

    async def read(self, call: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        is_cut = round(asyncio.get_running_loop().time()) in self.seconds
        if is_cut and self.kind in {call.__name__, *map(str, args)}:
            raise RuntimeFailure("no answer", temporary=True)
        return call(*args, **kwargs)

    def exec_create(self, *words: Any, **__: Any) -> dict[str, str]:
        self.ran += words[1]
        return {"Id": "e1"}

    async def open(self, *_: Any) -> tuple[asyncio.StreamReader, Saving]:
        reader = asyncio.StreamReader()
        reader.feed_eof()
        return reader, self


@pytest.mark.parametrize(
    ("kind", "seconds", "ran", "signal_at"),
    [
        ("exec_create", range(5), ["flush", "leave"], 7),
        ("['leave']", range(1), ["flush", "leave"], 1),
        ("exec_inspect", range(2), ["flush", "leave"], 3),
        ("inspect_container", range(2, 4), ["flush", "leave"], 0),
        ("exec_create", range(100), [], 7),
    ],
)
def test_calls_that_are_cut_neither_skip_nor_repeat_a_step_of_the_stop(
    kind: str, seconds: range, ran: list[str], signal_at: int
) -> None:
    engine = Cutting(kind, seconds)
    labels = {LABEL_PRE_STOP: '[{"command": ["flush"]}, {"command": ["leave"]}]'}

    run(stop(cast("Any", engine), {"Id": "c1", "Labels": labels}, "SIGTERM", Millis(10_000)))

    assert (engine.ran, engine.sent) == (ran, [(signal_at, "SIGTERM")])


def test_one_answer_about_its_end_keeps_a_command_from_running_again() -> None:
    class Flaky(Cutting):
        asked = 0

        def exec_inspect(self, _: str) -> dict[str, Any]:
            self.asked += 1
            if self.asked % 2 == 0:
                raise RuntimeFailure("no answer", temporary=True)
            return super().exec_inspect(_)

    engine = Flaky("", range(0))

    run(before_stop(cast("Any", engine), "c1", {LABEL_PRE_STOP: '[{"command": ["flush"]}]'}))

    assert engine.ran == ["flush"]


class WithoutContainerd(Cutting):
    """It cannot reach containerd in the first second, and so does not start the first command."""

    def __init__(self) -> None:
        super().__init__("", range(0))

    def exec_inspect(self, _: str) -> dict[str, Any]:
        code = 126 if len(self.ran) == 1 else 0
        return {"Running": False, "ExitCode": code, "Pid": 0, "ContainerID": "c1"}

    def top(self, *_: str) -> None:
        if asyncio.get_running_loop().time() < 1:
            raise RuntimeFailure("connection refused", status=503)

    def inspect_container(self, _: str) -> dict[str, Any]:
        return {"State": {"Running": True, "Paused": False}}


def test_a_pre_stop_command_that_containerd_has_missed_runs_again() -> None:
    engine = WithoutContainerd()

    run(before_stop(cast("Any", engine), "c1", {LABEL_PRE_STOP: '[{"command": ["flush"]}]'}))

    assert engine.ran == ["flush", "flush"]


def test_a_post_start_command_that_containerd_has_missed_does_not_fail_the_task() -> None:
    with pytest.raises(RuntimeFailure, match="cannot reach containerd") as caught:
        run(after_start(cast("Any", WithoutContainerd()), "c1", (Hook(command=("warm",)),)))
    assert caught.value.temporary


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may choose the user of a process")
def test_a_user_has_the_same_groups_by_name_and_by_id() -> None:
    assert user_of("0") == user_of("root")


class Exiting(Cutting):
    """Its commands end with this *code*."""

    def __init__(self, code: int) -> None:
        super().__init__("exec_create", range(1))
        self.code = code

    def exec_inspect(self, _: str) -> dict[str, Any]:
        return {"Running": False, "ExitCode": self.code}


@pytest.mark.parametrize(
    ("engine", "why"),
    [
        (Exiting(0), ""),
        (Exiting(3), "`pre_stop`: flush failed with 3"),
        (Exiting(137), "`pre_stop`: flush ended with its container or was killed"),
        (Cutting("exec_create", range(100)), "`pre_stop`: flush was broken off: no answer"),
        (Saving(), "`pre_stop` did not end within `stop_grace_period`"),
    ],
)
def test_the_first_failure_before_a_stop_is_told(engine: Any, why: str) -> None:
    labels = {LABEL_PRE_STOP: '[{"command": ["flush"]}, {"command": ["leave"]}]'}
    assert run(before_stop(engine, "c1", labels, 10)) == why
