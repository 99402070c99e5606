"""A release lets services share a volume while their older tasks are starting on two nodes."""

import pytest

from controlplane.state.commands import ReportTasks
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import RULES, State
from orb.ids import NodeName
from orb.lifecycle import ReleaseStatus, TaskState
from orb.work import Report
from tests.reconcilers.test_joiners import Real, newest
from tests.reconcilers.volume_histories import Version

DB = Version("z", avoids="n1")


def start(cluster: Real, replica: str, node: str) -> None:
    task = newest(cluster, replica).id
    report = Report(task=task, state=TaskState.RUNNING, ready=True, container_id=f"c{task}")
    cluster.do(ReportTasks(node=NodeName(node), reports=(report,)))


def placed_apart(api: str, rules: int = RULES) -> Real:
    """*api* are the first volumes of that service."""
    cluster = Real(nodes=2, deaf=["n1", "n2"], state=State(rules=rules))
    cluster.apply_app(Version(api).spec("api"), DB.spec("db"))
    cluster.run(1)
    assert cluster.living() == ["api/1@n1 r1 ASSIGNED", "db/1@n2 r1 ASSIGNED"]
    cluster.apply_app(Version("xy").spec("api"), DB._replace(volumes="xz").spec("db"))
    start(cluster, "db/1", "n2")
    start(cluster, "api/1", "n1")
    cluster.deaf.clear()
    return cluster


@pytest.mark.parametrize(
    ("api", "rules", "home"),
    [
        pytest.param("y", RULES, "n1", id="with data"),
        pytest.param("", RULES, "n2", id="without data"),
        pytest.param("y", FIRST_RELEASE, "n2", id="as servers of the first release derive it"),
    ],
)
def test_its_home_is_where_its_task_creates_data(api: str, rules: int, home: str) -> None:
    homes = {key.name: one.home for key, one in placed_apart(api, rules).state.replicas.items()}
    assert homes == {"api/1": home, "db/1": "n2"}


def test_each_is_updated_on_its_node_once_they_share_nothing() -> None:
    cluster = placed_apart("y")
    cluster.apply_app(Version("xy").spec("api"), DB.spec("db"))
    cluster.run(60, step_ms=2_000)
    assert cluster.living() == ["api/1@n1 r2 RUNNING", "db/1@n2 r1 RUNNING"]
    assert cluster.release() == (3, ReleaseStatus.DONE, "")
