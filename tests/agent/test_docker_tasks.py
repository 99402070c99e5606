"""Which container is a task's, and what happens to others that carry its labels."""

import asyncio
import contextlib
import datetime as dt
import socket
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import docker
import docker.errors
import pytest

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.body import (
    LABEL_DNS,
    LABEL_OWNER,
    LABEL_PRE_STOP,
    LABEL_REPLICA,
    LABEL_TASK,
    Owner,
    container_body,
    without_own_labels,
)
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.events import Events
from agent.runtime.containers.images import Images
from agent.runtime.containers.observed import CHILD_KILLED, running_of, with_cause
from agent.runtime.containers.runtime import DockerRuntime
from agent.runtime.containers.tasks import TaskContainers
from orb.clock import SystemClock
from orb.ids import Millis, TaskId
from orb.spec import ContainerSpec, TaskSpec
from tests.agent.builders import an_assignment
from tests.virtual_time import run

OWNER = Owner("cluster", "n1")
LABELS = {LABEL_OWNER: OWNER.label, LABEL_TASK: "1"}
ZERO_TIME = "0001-01-01T00:00:00Z"


def listed(identity: str, created: int, image: str = "plain", state: str = "running") -> Any:
    return {
        "Id": identity,
        "Created": created,
        "ImageID": image,
        "Labels": LABELS,
        "State": state,
        "HostConfig": {"NetworkMode": "none"},
        "NetworkSettings": {"Networks": {}},
    }


class Listing(Engine):
    """An engine with these containers; `committed` is an image made of the container of task 1."""

    def __init__(self, *containers: Mapping[str, Any]) -> None:
        self.containers = list(containers)
        self.killed: list[tuple[str, str]] = []

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url="unix:///nowhere", version="1.41")

    async def read(self, call: Callable[..., Any], *given: Any, **_: Any) -> Any:
        match call.__name__:
            case "containers":
                return self.containers
            case "inspect_image":
                labels = LABELS if given[0] == "committed" else {}
                return {"Id": given[0], "Config": {"Labels": labels, "StopSignal": "SIGINT"}}
            case "inspect_container":
                return self.inspect(given[0])
            case "kill":
                return await self.change(call, *given)
        raise AssertionError(call.__name__)

    def inspect(self, identity: str) -> Any:
        (found,) = (each for each in self.containers if each["Id"] == identity)
        state = found["State"]
        return {
            "Id": identity,
            "Image": found["ImageID"],
            "State": {
                "Status": state,
                "Running": state == "running",
                "Pid": 0,
                "ExitCode": 0,
                "OOMKilled": False,
                "Error": "",
                "StartedAt": ZERO_TIME,
                "FinishedAt": ZERO_TIME,
            },
            "HostConfig": found["HostConfig"],
            "NetworkSettings": {"Ports": {}, "Networks": {}},
            "Config": {"StopSignal": "SIGTERM"},
        }

    async def end(self, call: Callable[..., Any], *given: Any, **words: Any) -> Any:
        return await self.change(call, *given, **words)

    async def change(self, call: Callable[..., Any], *given: Any, **_: Any) -> Any:
        assert call.__name__ == "kill"
        self.killed.append((given[0], given[1]))
        for each in self.containers:
            if each["Id"] == given[0]:
                each["State"] = "exited"  # type: ignore[index]


@pytest.mark.parametrize(("code", "error"), [(0, CHILD_KILLED), (1, CHILD_KILLED), (137, "")])
def test_a_killed_child_is_named_at_the_end(code: int, error: str) -> None:
    state = {"Status": "exited", "Running": False, "Pid": 0, "ExitCode": code, "OOMKilled": True}
    inspected = {
        "Id": "c1",
        "Image": "i1",
        "State": state | {"Error": "", "StartedAt": ZERO_TIME, "FinishedAt": ZERO_TIME},
        "HostConfig": {"NetworkMode": "none"},
        "NetworkSettings": {"Ports": {}, "Networks": {}},
        "Config": {},
    }
    assert running_of(inspected, TaskId(1), "", None).error == error


def test_a_container_of_a_committed_image_is_somebodys_own() -> None:
    engine = Listing(listed("copy", 20, "committed"), listed("task", 10))
    containers = TaskContainers(engine, OWNER, Images(engine))

    found = run(containers.all())

    assert {task: each["Id"] for task, each in found.items()} == {1: "task"}
    assert engine.killed == []


def test_a_copy_with_the_labels_of_a_task_is_stopped_and_never_taken_for_it() -> None:
    async def main() -> None:
        task, copy = listed("task", 10), listed("copy", 20)
        engine = Listing(copy, task)
        containers = TaskContainers(engine, OWNER, Images(engine))
        assert (await containers.find(TaskId(1)) or {})["Id"] == "task"
        await containers.all()
        assert engine.killed == [("copy", "SIGINT")]

        engine.containers = [copy]
        assert await containers.find(TaskId(1)) is None
        containers.forget(TaskId(1))
        assert (await containers.find(TaskId(1)) or {})["Id"] == "copy"

    run(main())


def test_a_copy_that_ignores_its_signal_is_killed() -> None:
    class Stubborn(Listing):
        async def change(self, _: Callable[..., Any], *given: Any, **__: Any) -> Any:
            self.killed.append((given[0], given[1]))

    async def main() -> None:
        engine = Stubborn(listed("copy", 20), listed("task", 10))
        containers = TaskContainers(engine, OWNER, Images(engine))
        await containers.all()
        await asyncio.sleep(11)
        await containers.all()
        assert engine.killed == [("copy", "SIGINT"), ("copy", "SIGKILL")]

    run(main())


def test_a_copy_that_was_just_starting_gets_its_signal_again() -> None:
    class Starting(Listing):
        def inspect(self, _: str) -> Any:
            now = dt.datetime.fromtimestamp(SystemClock().now() / 1_000, dt.UTC)
            return {"Config": {"StopTimeout": 15}, "State": {"StartedAt": f"{now:%FT%T}Z"}}

        async def change(self, _: Callable[..., Any], *given: Any, **__: Any) -> Any:
            self.killed.append((f"{asyncio.get_running_loop().time():.0f} s", given[1]))

    async def main() -> None:
        engine = Starting(listed("copy", 20), listed("task", 10))
        containers = TaskContainers(engine, OWNER, Images(engine))
        for _ in range(5):
            await containers.all()
            await asyncio.sleep(4)
        assert engine.killed == [("0 s", "SIGINT"), ("8 s", "SIGINT"), ("16 s", "SIGKILL")]

    run(main())


def test_a_copy_gets_the_signal_of_its_task_once_and_its_grace_period() -> None:
    class Saving(Listing):
        def inspect(self, _: str) -> Any:
            config = {"StopSignal": "SIGQUIT", "StopTimeout": 60}
            return {"Config": config, "State": {"StartedAt": "2020-01-01T00:00:00Z"}}

        async def change(self, _: Callable[..., Any], *given: Any, **__: Any) -> Any:
            await asyncio.sleep(0)
            self.killed.append((f"{asyncio.get_running_loop().time():.0f} s", given[1]))

    async def main() -> None:
        engine = Saving(listed("copy", 20), listed("task", 10))
        containers = TaskContainers(engine, OWNER, Images(engine))
        for _ in range(10):
            await asyncio.gather(containers.all(), containers.all())
            await asyncio.sleep(7)
        assert engine.killed == [("0 s", "SIGQUIT"), ("63 s", "SIGKILL")]

    run(main())


class Listed(DockerRuntime):
    """A runtime on an engine that is pretended."""

    def __init__(self, engine: Engine) -> None:
        super().__init__("unix:///nowhere", OWNER, "127.0.0.1")
        self._containers = TaskContainers(engine, OWNER, Images(engine))
        self._images = Images(engine)
        self._engine = engine


def test_a_container_that_the_engine_cannot_show_does_not_hide_the_others() -> None:
    class Damaged(Listing):
        def inspect(self, identity: str) -> Any:
            if identity == "broken":
                raise RuntimeFailure("RWLayer is unexpectedly nil", status=500)
            return super().inspect(identity)

    broken = {**listed("broken", 20), "Labels": {**LABELS, LABEL_TASK: "2"}}
    found = run(Listed(Damaged(listed("task", 10), broken)).list())

    remark = "the Docker Engine cannot show its container: RWLayer is unexpectedly nil"
    assert [(each.task, each.running, each.remark) for each in found] == [
        (1, True, ""),
        (2, True, remark),
    ]


def test_an_end_counts_once_the_engine_tells_the_exit_code() -> None:
    """Else completed work had failed, and was repeated, because the engine was busy or restarting
    at that moment."""

    class Busy(Listing):
        is_busy = True

        def inspect(self, identity: str) -> Any:
            if self.is_busy:
                raise RuntimeFailure("the Docker Engine does not answer", temporary=True)
            return super().inspect(identity)

    async def main() -> None:
        engine = Busy(listed("task", 10, state="exited"))
        runtime = Listed(engine)
        seen = []
        for pause in (59, 2, 0):
            seen += [(each.running, each.exit_code) for each in await runtime.list()]
            await asyncio.sleep(pause)
        engine.is_busy = False
        seen += [(each.running, each.exit_code) for each in await runtime.list()]
        assert seen == [(True, None), (True, None), (False, None), (False, 0)]

    run(main())


def test_a_container_that_somebody_removes_is_gone() -> None:
    """Else its task had failed, which may roll back a release."""
    assert run(Listed(Listing(listed("task", 10, state="removing"))).list()) == []


def test_an_ended_container_that_runs_again_is_seen() -> None:
    async def main() -> None:
        task = listed("task", 10, state="exited")
        runtime = Listed(Listing(task))
        assert [each.running for each in await runtime.list()] == [False]
        task["State"] = "running"
        assert [each.running for each in await runtime.list()] == [True]

    run(main())


@pytest.mark.parametrize(("said", "sent"), [("", "SIGINT"), ("SIGTERM", "SIGTERM")])
def test_a_container_is_stopped_by_the_signal_of_its_image_unless_another_is_asked_for(
    said: str, sent: str
) -> None:
    engine = Listing(listed("task", 10))

    run(Listed(engine).stop(TaskId(1), said, Millis(1_000)))

    assert engine.killed == [("task", sent)]


def test_a_paused_container_is_not_ill() -> None:
    runtime = Listed(Listing(listed("task", 10, state="paused")))

    with pytest.raises(RuntimeFailure, match="paused") as caught:
        run(runtime.probe(TaskId(1), ("CMD", "true"), Millis(1_000)))
    assert caught.value.temporary


def test_paused_containers_are_a_trouble_of_the_node_until_they_continue() -> None:
    def paused(task: int, service: str) -> Any:
        replica = f"default/shop/{service}/1"
        labels = {**LABELS, LABEL_TASK: str(task), LABEL_REPLICA: replica}
        return {**listed(str(task) * 64, 10, state="paused"), "Labels": labels}

    async def main() -> None:
        web, db = paused(1, "web"), paused(2, "db")
        runtime, troubles = Listed(Listing(web, db)), []
        for one in (db, web, web):
            await runtime.list()
            troubles.append(runtime.trouble)
            one["State"] = "running"

        said = "the container of shop.{} is paused and answers nothing{}: `docker unpause {}`"
        assert troubles == [
            said.format("db/1", ", like 1 more", "2" * 12) + " continues it",
            said.format("web/1", "", "1" * 12) + " continues it",
            "",
        ]

    asyncio.run(main())  # the search for frozen starts uses a thread


def a_spec(**said: Any) -> TaskSpec:
    return TaskSpec(container=ContainerSpec(image="app:v1", **said))


def test_labels_of_a_manifest_or_an_image_never_reach_what_the_agent_believes() -> None:
    hook = '[{"command":["id"],"privileged":true}]'
    task = an_assignment(spec=a_spec(labels={LABEL_PRE_STOP: hook, "team": "web"}))

    body = container_body("1.41", OWNER, without_own_labels(task), "127.0.0.1", ())

    labels = body["Labels"]
    assert isinstance(labels, dict)
    assert (labels["team"], labels[LABEL_PRE_STOP], labels[LABEL_DNS]) == ("web", "[]", "")


def test_only_a_signal_that_the_manifest_names_replaces_that_of_the_image() -> None:
    def signal(**said: Any) -> object:
        task = an_assignment(spec=a_spec(**said))
        return container_body("1.41", OWNER, task, "127.0.0.1", ()).get("StopSignal")

    assert signal() is None
    assert signal(stop_signal="SIGINT") == "SIGINT"
    assert signal(sigterm_set=True) == "SIGTERM"


class Erring(Listing):
    """Its list of containers is an error, as while its own services start again."""

    async def read(self, call: Callable[..., Any], *given: Any, **words: Any) -> Any:
        if call.__name__ == "containers":
            raise RuntimeFailure("containerd does not answer", status=500)
        return await super().read(call, *given, **words)


def test_an_engine_that_errs_says_nothing_about_the_health_of_a_task() -> None:
    runtime = DockerRuntime("unix:///nowhere", OWNER, "127.0.0.1")
    runtime._containers = TaskContainers(Erring(), OWNER, Images(Erring()))

    with pytest.raises(RuntimeFailure) as caught:
        run(runtime.probe(TaskId(1), ("TCP", "80"), Millis(1_000)))

    assert caught.value.temporary


class Strict(Listing):
    """It refuses signals that it does not know, which images may name all the same."""

    async def change(self, call: Callable[..., Any], *given: Any, **words: Any) -> Any:
        if given[1] == "SIGINT":
            raise RuntimeFailure("invalid signal: SIGINT", status=400)
        await super().change(call, *given, **words)


def test_a_container_whose_image_names_a_signal_that_there_is_not_is_stopped_all_the_same() -> None:
    engine = Strict(listed("task", 10))

    run(Listed(engine).stop(TaskId(1), "", Millis(1_000)))

    assert engine.killed == [("task", "SIGTERM")]


class StrictLater(Listing):
    """It takes any number as a signal, and fails when it sends one that Linux lacks."""

    async def change(self, call: Callable[..., Any], *given: Any, **words: Any) -> Any:
        if given[1] == "99":
            why = "Cannot kill container: task: The linux daemon does not support signal 99"
            raise RuntimeFailure(why, status=500)
        await super().change(call, *given, **words)


def test_a_container_is_stopped_although_linux_has_no_signal_with_its_number() -> None:
    engine = StrictLater(listed("task", 10))

    run(Listed(engine).stop(TaskId(1), "99", Millis(1_000)))

    assert engine.killed == [("task", "SIGTERM")]


@pytest.mark.parametrize("error", [ConnectionResetError(), TimeoutError()])
def test_events_of_a_broken_connection_end_without_an_error(error: OSError) -> None:
    async def hears() -> bool:
        reader = asyncio.StreamReader()
        reader.set_exception(error)
        return await Events(Engine("unix:///nowhere"), OWNER, bool, lambda: None)._hears(reader)

    assert not run(hears())


def test_a_connection_that_is_reset_among_past_events_says_nothing_about_the_task() -> None:
    class Resetting(Engine):
        async def open(self, *_: Any, **__: Any) -> Any:
            reader, writer = await asyncio.open_connection(sock=ours)
            reader.set_exception(ConnectionResetError())
            return reader, writer

    seen = Running(task=TaskId(1), container_id="task", started=True, running=False)
    ended = replace(seen, exit_code=0, finished_at=Millis(1_000))
    ours, theirs = socket.socketpair()

    with ours, theirs, pytest.raises(RuntimeFailure) as caught:
        asyncio.run(with_cause(Resetting("unix:///nowhere"), ended))

    assert caught.value.temporary


def test_the_slice_is_defined_before_a_container_of_an_earlier_boot_starts(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    steps: list[str] = []

    class Starting(Listing):
        async def change(self, call: Callable[..., Any], *given: Any, **_: Any) -> Any:
            steps.append(f"{call.__name__} {given[0]}")

    async def define_slice(_: Engine) -> bool:
        steps.append("define")
        return True

    networks: Any = {"NetworkSettings": {"Networks": {"none": {}}}}
    engine = Starting(listed("task", 10, state="created") | networks)
    runtime = Listed(engine)
    monkeypatch.setattr("agent.runtime.containers.runtime.define_slice", define_slice)
    monkeypatch.setattr(runtime._networks, "_engine", engine)
    monkeypatch.setattr(runtime._networks, "attached", lambda *_, **__: contextlib.nullcontext(()))

    run(runtime.start(an_assignment(1)))

    assert steps == ["define", "start task"]
