"""A version that was done serves again while its rollback fails."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.api.environments import secrets
from controlplane.api.look import Filter
from controlplane.api.rollouts import under_way
from controlplane.state.apply import apply
from controlplane.state.commands import (
    Applied,
    ApplyApp,
    Entry,
    Refused,
    RemoveSecret,
    ScaleService,
    SetSecret,
    Steering,
    SteerRollout,
    UndoRelease,
)
from controlplane.state.tables import Task
from orb.contents import FileKind
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Mount, MountKind, ServiceSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_grant, an_app_with_files, with_files
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_failing import plain
from tests.reconcilers.test_steps import SHOP, WEB

DATA = (Mount(kind=MountKind.VOLUME, source="data", target="/data"),)


def web(version: int, replicas: int = 1, mounts: tuple[Mount, ...] = ()) -> ServiceSpec:
    spec = plain(f"web:v{version}", 5)
    task = replace(spec.task, container=replace(spec.task.container, mounts=mounts))
    return replace(spec, replicas=replicas, task=task)


def hangs(task: Task) -> Report:
    return Report(task=task.id, state=TaskState.RUNNING, ready=False, container_id="c")


def behave(toy: Toy, *, former: Callable[[Task], Report] | None, crashes: bool) -> None:
    def of(task: Task) -> Report | None:
        if toy.state.spec_of(task).container.image == "web:v1":
            return former and former(task)
        is_due = task.served_since is not None and toy.now - task.served_since > 30_000
        return failed(task) if crashes and is_due else None

    toy.behaviour = of


def rolled_back_in_vain(
    replicas: int = 1, mounts: tuple[Mount, ...] = (), former: Callable[[Task], Report] = failed
) -> Toy:
    toy = Toy()
    for version in (1, 2):
        toy.apply_app(web(version, replicas, mounts))
        toy.run(16, 2_000)
    behave(toy, former=former, crashes=True)
    toy.run(130, 2_000)
    behave(toy, former=former, crashes=False)
    toy.run(120, 4_000)
    return toy


def serving(toy: Toy) -> list[str]:
    tasks = (task for task in toy.state.tasks.values() if task.wanted and task.ready)
    return [toy.state.spec_of(task).container.image for task in tasks]


def status(toy: Toy) -> list[str]:
    return list(under_way(a_look(toy.state), Filter()))


@pytest.mark.parametrize("former", [failed, hangs])
@pytest.mark.parametrize("mounts", [(), DATA])
@pytest.mark.parametrize("replicas", [1, 3])
def test_it_serves_again_if_the_former_version_cannot_start(
    replicas: int, mounts: tuple[Mount, ...], former: Callable[[Task], Report]
) -> None:
    toy = rolled_back_in_vain(replicas, mounts, former)
    toy.run(900, 10_000)
    assert (toy.release()[:2], serving(toy)) == ((3, ReleaseStatus.PAUSED), ["web:v2"] * replicas)


def test_it_makes_way_after_its_next_crash_once_the_former_version_starts() -> None:
    toy = rolled_back_in_vain()
    assert serving(toy) == ["web:v2"]
    behave(toy, former=None, crashes=True)
    toy.run(120, 2_000)
    assert serving(toy) == ["web:v1"]


def test_it_serves_after_another_crash_another_try_and_scaling() -> None:
    toy = rolled_back_in_vain()
    behave(toy, former=failed, crashes=True)
    toy.run(4, 2_000)
    behave(toy, former=failed, crashes=False)
    toy.run(120, 4_000)
    assert serving(toy) == ["web:v2"]
    toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    toy.run(120, 4_000)
    toy.do(ScaleService(service=WEB, replicas=2))
    toy.run(20, 4_000)
    assert serving(toy) == ["web:v2"] * 2


def test_status_says_what_serves_and_names_an_undo_that_works() -> None:
    toy = rolled_back_in_vain()
    assert status(toy) == [
        (
            f"shop: release 3 is paused: {toy.release()[2]}; release 2 still serves for web; "
            "`orbctl rollout resume shop` tries again, `orbctl undo shop 2` returns to the "
            "release that was rolled back"
        )
    ]
    toy.do(UndoRelease(app=SHOP, to=2))
    toy.run(20, 2_000)
    assert (toy.release(), serving(toy)) == ((4, ReleaseStatus.DONE, ""), ["web:v2"])


def test_status_offers_no_undo_that_would_be_refused() -> None:
    toy = Toy()
    toy.apply_app(web(1, mounts=DATA))
    toy.run(16, 2_000)
    toy.behaviour = failed
    toy.apply_app(web(2, mounts=DATA))
    toy.run(120, 2_000)
    assert status(toy) == [
        f"shop: release 3 is paused: {toy.release()[2]}; `orbctl rollout resume shop` tries again"
    ]


def test_its_stored_secret_stays_until_the_rollback_is_done() -> None:
    toy = Toy()
    toy.do(SetSecret(environment="default", name="pass", content=b"secret"))
    toy.apply_app(web(1))
    toy.run(16, 2_000)
    second = with_files(web(2), a_grant("pass", b"", kind=FileKind.SECRET))
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(second, external=("pass",))))
    toy.run(16, 2_000)
    behave(toy, former=failed, crashes=True)
    toy.run(130, 2_000)
    removal = RemoveSecret(environment="default", name="pass")
    answer = apply(toy.state, Entry(command=removal, now=toy.now, author="a"), toy.state.index + 1)
    assert answer == Refused("pass is used by shop.web")
    assert [one.users for one in secrets(a_look(toy.state), Filter())] == [("shop.web",)]
    behave(toy, former=None, crashes=True)
    toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    toy.run(120, 2_000)
    assert (serving(toy), toy.do(removal)) == (["web:v1"], Applied(number=1))
