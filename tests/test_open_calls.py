"""A server that stops leaves no call running: gRPC would print a traceback at the loop's end."""

import asyncio
import threading
from pathlib import Path

import grpc
import pytest

from controlplane.open_calls import OpenCalls
from controlplane.rehearse.play import play
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cluster.harness import an_app
from tests.serving import PATIENCE_S, Agent, serving, until

A_LARGE_APP = pb.ApplyRequest(
    environment="default", spec=to_message(an_app(replicas=300), types_pb2.AppSpec)
)


def calls_that_run() -> list[str]:
    """gRPC names the task of a call after its method."""
    names = (task.get_name() for task in asyncio.all_tasks())
    return sorted(name.partition("[")[2].rstrip("]") for name in names if "[/" in name)


async def test_calls_of_each_kind_have_ended_when_the_server_has_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("controlplane.open_calls.END_WITHIN_S", PATIENCE_S)  # the plan takes long
    is_planning, may_plan = threading.Event(), threading.Event()

    def held_play(*arguments, **options):  # a plan goes on until its thread has ended
        is_planning.set()
        may_plan.wait()
        return play(*arguments, **options)

    monkeypatch.setattr("controlplane.api.plan.play", held_play)
    async with serving(tmp_path) as served:
        control = served.control()
        await control.Get(pb.GetRequest(kind=pb.KIND_STATUS), wait_for_ready=True)
        agent = Agent(served)
        await agent.connect()
        watch = pb.GetRequest(kind=pb.KIND_STATUS)
        held = [agent.stub.Session(), control.Exec(), control.PushImage(), control.Watch(watch)]
        await held[-1].read()
        try:
            plan = control.Plan(pb.PlanRequest(apply=A_LARGE_APP))
            await until(is_planning.is_set)
            served.server.stop()
            assert await plan.code() is grpc.StatusCode.UNAVAILABLE
            assert "/orb.v1.Control/Plan" in calls_that_run()
        finally:
            may_plan.set()
        await served.running

        assert calls_that_run() == []


async def test_a_call_that_finishes_its_work_after_the_cancellation_is_waited_for() -> None:
    has_begun, steps = asyncio.Event(), []

    async def method(_request: bytes, _context: object) -> None:
        has_begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            await service.wait_for_termination()
            await asyncio.to_thread(steps.append, "the call has ended")

    calls = OpenCalls()
    handlers = {"Work": grpc.unary_unary_rpc_method_handler(method)}
    service = grpc.aio.server(
        handlers=[grpc.method_handlers_generic_handler("Test", handlers)], interceptors=[calls]
    )
    port = service.add_insecure_port("127.0.0.1:0")
    await service.start()
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
        call = channel.unary_unary("/Test/Work")(b"")
        await has_begun.wait()

        await calls.stop(service, grace_s=0)
        steps.append("the server has stopped")

        assert await call.code() is grpc.StatusCode.UNAVAILABLE
    assert steps == ["the call has ended", "the server has stopped"]
