"""A release changes both ends of a chain, but not the completed work in its middle."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.state.commands import RestartServices, ScaleService
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, FailureAction, Mode, ServiceSpec, UpdateConfig
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_one_time import ONCE
from tests.reconcilers.work import after, end, images


def job(name: str, version: int, needs: tuple[Dependency, ...] = ()) -> ServiceSpec:
    spec = a_service_spec(name, replicas=1, image=f"{name}:{version}", depends_on=needs)
    return replace(spec, mode=Mode.REPLICATED_JOB, restart=ONCE)


def web(version: int) -> ServiceSpec:
    return a_service_spec(replicas=1, image=f"web:{version}", depends_on=after("seed"))


def migrating(seeds: int = 1) -> Toy:
    toy = Toy()
    middle = job("grant", 1, after("migrate")), job("seed", 1, after("grant"))
    toy.apply_app(job("migrate", 1), *middle, web(1))
    for name in ("migrate", "grant", "seed"):
        end(toy, name)
    toy.apply_app(job("migrate", 2), middle[0], replace(middle[1], replicas=seeds), web(2))
    toy.run(900, 30_000)
    return toy


@pytest.mark.parametrize("seeds", [0, 1])
def test_the_service_waits_for_the_migration(seeds: int) -> None:
    toy = migrating(seeds)
    assert images(toy) == {"migrate:2", "web:1"}
    end(toy, "migrate")
    assert (images(toy), toy.release()) == ({"web:2"}, (2, ReleaseStatus.DONE, ""))


def test_the_status_names_a_migration_that_was_scaled_to_zero() -> None:
    toy = migrating()
    toy.do(ScaleService(service=a_service_key("migrate"), replicas=0))
    toy.run(10)
    how = "scale it up, or restart web to go on without it"
    messages = [one.message for one in rollouts(a_look(toy.state), Filter()) if one.message]
    assert messages == [f"waits for migrate to complete, which was scaled to 0: {how}"]


@pytest.mark.parametrize(("version", "expected"), [(1, {"db:1", "web:2"}), (2, {"db:2", "web:1"})])
def test_a_database_behind_the_work_is_awaited_only_for_its_update(
    version: int, expected: set[str]
) -> None:
    toy, seed = Toy(), job("seed", 1, (Dependency(service="db", condition=Condition.HEALTHY),))
    toy.apply_app(a_service_spec("db", replicas=1, image="db:1"), seed, web(1))
    end(toy, "seed")
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.replica.service == "db" else None
    )
    toy.run(1)
    toy.apply_app(a_service_spec("db", replicas=1, image=f"db:{version}"), seed, web(2))
    toy.run(10)
    assert images(toy) == {"db:1", *expected}


def test_a_migration_that_the_work_has_skipped_is_not_awaited_again() -> None:
    toy = Toy()
    toy.apply_app(job("migrate", 1), job("seed", 1, after("migrate")), web(1))
    toy.run(2)
    toy.do(ScaleService(service=a_service_key("migrate"), replicas=0))
    toy.do(RestartServices(app=a_service_key().owner, services=("seed",)))
    end(toy, "seed")
    assert (images(toy), toy.release()) == ({"web:1"}, (3, ReleaseStatus.DONE, ""))


def test_a_server_that_the_work_has_waited_for_may_fail_later() -> None:
    toy, seed = Toy(), job("seed", 1, (Dependency(service="db", condition=Condition.HEALTHY),))
    toy.apply_app(a_service_spec("db", replicas=1, image="db:1"), seed, web(1))
    toy.run(2)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.replica.service == "db" else None
    )
    end(toy, "seed")
    assert images(toy) == {"db:1", "web:1"}


def test_tolerated_failures_of_a_server_behind_the_work_hold_up_nothing() -> None:
    toy, seed = Toy(), job("seed", 1, (Dependency(service="db", condition=Condition.HEALTHY),))
    toy.apply_app(a_service_spec("db", replicas=1, image="db:1"), seed, web(1))
    end(toy, "seed")
    toy.behaviour = lambda task: (
        failed(task) if (task.replica.service, task.revision) == ("db", 2) else None
    )
    update = UpdateConfig(failure_action=FailureAction.CONTINUE)
    toy.apply_app(a_service_spec("db", replicas=1, image="db:2", update=update), seed, web(2))
    toy.run(90, 2_000)
    assert images(toy) == {"db:1", "web:2"}


@pytest.mark.parametrize("before", [(), (Dependency(service="migrate"),)])
def test_a_dependency_that_the_work_gets_after_it_began_is_passed_on(
    before: tuple[Dependency, ...],
) -> None:
    toy, migrate, seed = Toy(), job("migrate", 1), job("seed", 1, after("first"))
    toy.apply_app(migrate, job("first", 1, before), seed)
    end(toy, "first")
    end(toy, "seed")
    toy.apply_app(migrate, job("first", 1, after("migrate")), seed, web(1))
    toy.run(10)
    assert images(toy) == {"migrate:1"}
    end(toy, "migrate")
    assert images(toy) == {"web:1"}
