"""What the proxy's workers are told about tasks that leave."""

import contextlib
from collections.abc import Mapping, Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from agent.network.base import ProxyFailure
from agent.network.layout import Machine, layout_of
from agent.network.proxy.changes import Order, Worker, after, of_file
from agent.network.proxy.socket import Processes
from agent.network.proxy.workers import CHECKED_SECONDS, DELETE_SECONDS, Workers
from tests.agent.network.builders import ANYWHERE, a_route, a_table, a_target
from tests.virtual_time import LoopClock, run

HTTP, TCP = "default.shop.web.80", "default.shop.web.80.tcp"


class FakeWorker:
    """A worker that drains the only server of a service, which has so many open requests."""

    def __init__(self) -> None:
        machine = Machine(addresses=(ANYWHERE,), network="10.210.0.0/16")
        before = layout_of(a_table(a_route("web", a_target(1))), machine)
        self.state = after(of_file(before), layout_of(a_table(), machine))
        self.open = 1
        self.told: list[str] = []

    async def worker(self, _: int) -> Worker:
        return self.state

    async def sessions(self, _: int, __: Sequence[str] = ()) -> Mapping[tuple[str, str], int]:
        return {(HTTP, "t1"): self.open}

    async def ask(self, commands: Sequence[str]) -> list[str]:
        """The list of streams, in which none is a tunnel."""
        return [""] * len(commands)

    async def order(self, _: int, orders: Sequence[Order]) -> list[str]:
        self.told += [order.text for order in orders]
        return [""] * len(orders)


def test_a_drained_server_is_not_checked_any_more_once_its_task_may_end() -> None:
    async def main() -> None:
        worker, clock = FakeWorker(), LoopClock()
        process: Any = SimpleNamespace(socket=worker)
        workers = Workers(process, clock)
        processes = Processes(1, 0, (7,), ())

        await workers.busy(processes)
        assert worker.told == []  # a dead machine must be noticed while requests are open

        worker.open = 0
        await workers.busy(processes)
        await workers.busy(processes)
        assert worker.told == [f"disable health {HTTP}/t1", f"disable health {TCP}/t1"]

        await clock.sleep(DELETE_SECONDS)
        await workers.busy(processes)
        assert f"del server {HTTP}/t1" in worker.told

    run(main())


@pytest.mark.parametrize("answers", [True, False])
def test_requests_of_a_former_worker_count_although_its_commands_have_failed(
    *, answers: bool
) -> None:
    """It cannot drain servers. After an upgrade, it does not know all options of new ones."""
    machine = Machine(addresses=(ANYWHERE,), network="10.210.0.0/16")
    old, new = (layout_of(a_table(a_route("web", a_target(n))), machine) for n in (1, 2))

    class Former(FakeWorker):
        async def order(self, _: int, orders: Sequence[Order]) -> list[str]:
            if not answers:
                raise ProxyFailure("HAProxy does not answer")
            return ["unknown keyword" * order.text.startswith("add ") for order in orders]

    async def has_ended(_: int) -> bool:
        return False

    async def main() -> None:
        worker = Former()
        worker.state = of_file(old)
        process: Any = SimpleNamespace(socket=worker, has_ended=has_ended)
        workers = Workers(process, LoopClock())
        with contextlib.suppress(ProxyFailure):
            await workers.apply(7, new)
        assert await workers.busy(Processes(1, 0, (), (7,))) == {1: 1}

    run(main())


@pytest.mark.parametrize(("pid", "warnings"), [(6, 1), (7, 0)])
def test_only_refusals_of_the_current_worker_are_worth_a_warning(
    caplog: pytest.LogCaptureFixture, pid: int, warnings: int
) -> None:
    """A former worker of an older HAProxy refuses new servers for as long as it lives."""
    machine = Machine(addresses=(ANYWHERE,), network="10.210.0.0/16")
    old, new = (layout_of(a_table(a_route("web", a_target(n))), machine) for n in (1, 2))

    class Refusing(FakeWorker):
        async def order(self, _: int, orders: Sequence[Order]) -> list[str]:
            return ["unknown keyword" for _ in orders]

    async def main() -> None:
        worker = Refusing()
        worker.state = of_file(old)
        process: Any = SimpleNamespace(socket=worker)
        workers = Workers(process, LoopClock())
        workers.keep(Processes(1, 0, (6,), (7,)))
        assert not await workers.apply(pid, new)

    run(main())
    assert [record.levelname for record in caplog.records].count("WARNING") == warnings


def test_a_drained_program_can_close_its_port_before_it_has_answered_all_requests() -> None:
    async def main() -> None:
        worker, clock = FakeWorker(), LoopClock()
        process: Any = SimpleNamespace(socket=worker)
        workers = Workers(process, clock)
        processes = Processes(1, 0, (7,), ())

        await workers.busy(processes)
        await clock.sleep(CHECKED_SECONDS)
        await workers.busy(processes)
        await workers.busy(processes)
        assert worker.told == [f"disable health {HTTP}/t1", f"disable health {TCP}/t1"]

    run(main())
