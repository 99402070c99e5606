"""How long a release waits for a migration that is no job."""

from dataclasses import replace

import pytest

from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from orb.spec import Condition, Dependency, RestartCondition, RestartPolicy
from orb.traffic import RolloutSpec
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy

ONCE = RestartPolicy(condition=RestartCondition.NONE)
MIGRATE = a_service_spec("migrate", replicas=1, restart=ONCE, task=a_task_spec(ports=()))
AFTER = (Dependency(service="migrate", condition=Condition.COMPLETED),)


@pytest.mark.parametrize(("minutes", "allowed"), [(0, 10), (30, 30)])
def test_those_that_wait_for_it_wait_until_its_own_deadline(minutes: int, allowed: int) -> None:
    cluster, rollout = Toy(nodes=1), RolloutSpec(deadline_ms=Millis(minutes * 60_000))
    cluster.apply_app(replace(MIGRATE, rollout=rollout), a_service_spec(depends_on=AFTER))

    cluster.run((allowed - 1) * 60, 20_000)
    assert cluster.release() == (1, ReleaseStatus.ROLLING, "")

    cluster.run(2 * 60, 20_000)
    why = "web waits for migrate to complete: no progress within the deadline"
    assert cluster.release() == (1, ReleaseStatus.FAILED, why)
