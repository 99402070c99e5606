"""A spare that has shared the volume of a database takes its place, and gives it back."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from controlplane.state.commands import ApplyApp
from controlplane.state.new_roles import still_sharing
from controlplane.state.tables import Task
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import Desired, ReleaseStatus, TaskState
from orb.work import Report
from tests.manifest.loading import loaded
from tests.reconcilers.unnamed_volumes import WithVolumes, service

Services = dict[str, dict[str, object]]
SAFE: tuple[ReleaseStatus, set[str]] = (ReleaseStatus.DONE, set())


def user(replicas: int = 1, image: str = "store:1", **keys: Any) -> dict[str, object]:
    """With neither command nor variables, it is the database."""
    return service(image, replicas, volumes=["data:/d"], **keys)


class Slow(WithVolumes):
    """A stop takes three steps. It notes the databases that start beside another one."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.second: set[str] = set()
        self._stopping: list[int] = []

    def begin(self, services: Services) -> None:
        text = yaml.safe_dump({"name": "shop", "services": services, "volumes": {"data": {}}})
        self.do(ApplyApp(environment="default", spec=loaded(self.folder, text).app))

    def outcome(self, services: Services) -> tuple[ReleaseStatus, set[str]]:
        self.begin(services)
        self.run(20, step_ms=1_000)
        self.wait()
        self.wait()
        return self.release()[1], self.second

    def _step(self, task: Task) -> Report | None:
        if task.desired is Desired.STOP and self._stopping.count(task.id) < 3:
            self._stopping.append(task.id)
            return None
        if task.wanted and task.state < TaskState.RUNNING and self._is_database(task):
            running = (one for one in self.state.tasks.values() if one.state is TaskState.RUNNING)
            if any(map(self._is_database, running)):
                self.second.add(task.replica.service)
        return super()._step(task)

    def _is_database(self, task: Task) -> bool:
        container = self.state.spec_of(task).container
        return bool(container.mounts) and not (container.command or container.environment)


@pytest.mark.parametrize("idle", [{"command": "sleep 9"}, {"environment": {"IDLE": "1"}}])
@pytest.mark.parametrize("former", ["removed", "off", "without volume", "idle"])
@pytest.mark.parametrize("depends", [False, True])
@pytest.mark.parametrize("fails", [False, True])
def test_there_is_never_a_second_database(
    tmp_path: Path, idle: dict[str, Any], former: str, *, depends: bool, fails: bool
) -> None:
    on_db, on_spare = ([name] if depends else [] for name in ("db", "spare"))
    first = {"db": user(), "spare": user(depends_on=on_db, **idle)}
    rest: dict[str, Services] = {
        "removed": {},
        "off": {"db": user(0)},
        "without volume": {"db": service("store:1", depends_on=on_spare)},
        "idle": {"db": user(depends_on=on_spare, **idle)},
    }
    bad = {"bad": service("crash:1", depends_on=["spare"])} if fails else {}
    cluster = Slow(tmp_path)
    for services in (first, {"spare": user(), **rest[former], **bad}, first):
        assert cluster.outcome(services) == SAFE


def test_a_spare_with_the_program_of_the_database_is_not_its_equal(tmp_path: Path) -> None:
    cluster = Slow(tmp_path)
    cluster.outcome({"db": user(), "spare": user(environment={"IDLE": "1"})})
    idle = user(command="sleep 9", depends_on=["spare"])
    assert cluster.outcome({"db": idle, "spare": user()}) == SAFE


@pytest.mark.parametrize("needs", ["db", "api"])
def test_a_service_stops_to_give_the_volume_back_to_its_dependency(
    tmp_path: Path, needs: str
) -> None:
    api, spare = (service("store:1", depends_on=[name]) for name in ("db", needs))
    first = {"db": user(), "api": api, "spare": spare}
    cluster = Slow(tmp_path)
    for services in (first, {"db": user(0), "spare": user()}, first):
        assert cluster.outcome(services) == SAFE


@pytest.mark.parametrize(
    "change", [{"image": "store:2"}, {"command": "web --workers 4"}, {"command": "uvicorn"}]
)
def test_a_removed_worker_serves_on_while_the_web_server_is_updated(
    tmp_path: Path, change: dict[str, Any]
) -> None:
    cluster = Slow(tmp_path)
    cluster.outcome({"web": user(command="web"), "worker": user(command="work")})
    cluster.begin({"web": user(**{"command": "web", **change})})
    assert [app.outgoing for app in cluster.state.apps.values()] == [("worker",)]


def test_one_of_two_equal_services_changes_its_program_without_stopping_the_other(
    tmp_path: Path,
) -> None:
    """The other one is updated while the old task of the first one stays."""
    cluster, web = Slow(tmp_path), user(command="web")
    cluster.outcome({"a": web, "b": web})
    late = service(restart="on-failure")
    waiting = user(
        command="work", depends_on={"late": {"condition": "service_completed_successfully"}}
    )
    cluster.begin({"a": waiting, "b": user(image="store:2", command="web"), "late": late})
    cluster.run(30, step_ms=1_000)
    ready = (task for task in cluster.state.tasks.values() if task.wanted and task.ready)
    assert {task.replica.service: task.revision for task in ready} == {"a": 1, "b": 2, "late": 2}


@pytest.mark.parametrize(("rules", "expected"), [(2, ["spare"]), (3, [])])
def test_beside_older_servers_the_spare_still_counts_as_sharing(
    tmp_path: Path, rules: int, expected: list[str]
) -> None:
    """All servers must apply the release alike."""
    cluster = Slow(tmp_path)
    cluster.outcome({"db": user(), "spare": user(command="sleep 9")})
    state, app = cluster.state, AppKey("default", "shop")
    state.rules = rules
    db, spare = (state.services[ServiceKey(*app, name)].spec for name in ("db", "spare"))
    wanted = {"spare": replace(db, name="spare")}
    beside = still_sharing(state, app, db, {"spare": spare}, {"spare": spare}, wanted)
    assert list(beside) == expected
