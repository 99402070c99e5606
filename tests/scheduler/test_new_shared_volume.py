"""What a task is told that goes beside another one for a volume that they are to share."""

import pytest

from controlplane.scheduler import explain_task
from controlplane.scheduler.answers import Explanation
from orb.ids import NodeName, TaskId
from orb.spec import Mount
from tests.factories import (
    a_node,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    a_volume,
)


@pytest.mark.parametrize(
    ("old_mounts", "expected"),
    [
        ((a_volume(),), "about to go to n2: its data is with shop.db/1"),
        ((), "about to go to n2: its data is to be with shop.db/1"),
        ((a_volume("other"),), "about to go to n2: its data is to be with shop.db/1"),
    ],
)
def test_data_is_said_to_be_with_an_old_task_only_if_that_has_it(
    old_mounts: tuple[Mount, ...], expected: str
) -> None:
    db, backup = (
        a_service(spec.name, spec=spec, release=2, revision=2)
        for name in ("db", "backup")
        for spec in [a_service_spec(name, replicas=1, mounts=(a_volume(),))]
    )
    tasks = (a_task(1, "db/1", node="n2"), a_task(2, "backup/1", revision=2))
    old = {(db.key, 1): a_task_spec(mounts=old_mounts)}
    state = a_state_with(a_node("n1"), a_node("n2"), db, backup, *tasks, specs=old)
    found = explain_task(state, TaskId(2))
    assert found == Explanation(expected, (NodeName("n2"),))
