"""A task does not wait for an engine that has stopped answering before its start."""

from dataclasses import replace

import pytest

from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Mode
from orb.work import Report
from tests.factories import a_service_spec, a_volume, joining
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_removed_work import JOB, SEED
from tests.reconcilers.test_stopped_engine import STOP_FIRST, WEB, tell_of_engine

FIRST = replace(WEB, update=STOP_FIRST)
STEP = replace(WEB, may_finish=True)
DB = a_service_spec(replicas=1, mounts=(a_volume(),))


def stranded(*specs, state=TaskState.PREPARING, nodes=2, seconds=60):
    toy = Real(nodes=nodes)
    toy.behaviour = lambda task: Report(task=task.id, state=state) if task.node == "n1" else None
    toy.apply_app(*specs)
    toy.run(1)
    tell_of_engine(toy, "the engine does not answer")
    toy.run(seconds)
    return toy


@pytest.mark.parametrize("spec", [WEB, FIRST, SEED, JOB])
def test_it_starts_on_another_node(spec):
    toy = stranded(spec)
    assert toy.living() == [f"{spec.name}/1@n2 r1 RUNNING"]
    assert toy.release()[1] is (ReleaseStatus.ROLLING if spec is JOB else ReleaseStatus.DONE)


@pytest.mark.parametrize(
    ("spec", "node"), [(WEB, "n2"), (FIRST, "n1"), (SEED, "n1"), (DB, "n1"), (STEP, "n1")]
)
def test_one_that_may_have_started_moves_only_if_two_do_no_harm(spec, node):
    assert stranded(spec, state=TaskState.STARTING).where(f"{spec.name}/1") == [node]


def test_it_waits_if_there_is_no_other_node():
    assert stranded(WEB, nodes=1).living() == ["web/1@n1 r1 PREPARING"]


def test_its_sidecar_follows():
    toy = stranded(WEB, joining(replicas=1))
    assert toy.living() == ["side/1@n2 r1 RUNNING", "web/1@n2 r1 RUNNING"]


def test_an_engine_has_a_moment_to_restart():
    assert stranded(WEB, seconds=5).living() == ["web/1@n1 r1 PREPARING"]


def test_the_task_of_a_global_service_stays():
    assert "web/1@n1 r1 PREPARING" in stranded(replace(WEB, mode=Mode.GLOBAL)).living()
