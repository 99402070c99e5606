"""A release warns if a database may have data from before Orb on any of several nodes."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Applied, ApplyApp, RegisterNode
from orb.spec import Mount, MountKind, Placement, VolumeSpec
from tests.factories import a_service_spec, a_task_spec, an_app_spec, some_facts
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import down

FOLDER = Mount(kind=MountKind.BIND, source="/srv/db", target="/data", create_host_path=True)
OWN = VolumeSpec(name="data")


def volume(spec: VolumeSpec) -> Mount:
    return Mount(kind=MountKind.VOLUME, source=spec.name, target="/data", volume=spec)


NAMED = volume(replace(OWN, outside_name="shop_data"))


def warnings(toy: Real, mount: Mount, image: str = "redis:7", *constraints: str) -> list[str]:
    task = a_task_spec(image=image, mounts=(mount,))
    task = replace(task, placement=Placement(constraints=constraints))
    app = an_app_spec(a_service_spec("db", replicas=1, task=task))
    app = replace(app, volumes=(mount.volume,) if mount.volume else ())
    answer = toy.do(ApplyApp(environment="default", spec=app))
    assert isinstance(answer, Applied)
    toy.run(30, step_ms=1_000)
    return [line for line in answer.details if line.startswith("warning")]


@pytest.mark.parametrize(
    ("mount", "place"),
    [
        (FOLDER, "/srv/db"),
        (volume(replace(OWN, outside_name="db-{{.Task.Slot}}")), "the volume db-{{.Task.Slot}}"),
        (
            volume(replace(OWN, outside_name="db", driver_opts={"device": "/dev/b"})),
            "the volume db",
        ),
        (volume(replace(OWN, driver_opts={"o": "bind", "device": "/srv/db"})), "/srv/db"),
    ],
)
def test_only_the_first_start_is_warned_of(mount: Mount, place: str) -> None:
    toy = Real(nodes=2)
    warning = (
        f"warning: db may start empty if {place} already has data on one node, as from Compose: "
        "name that node in `placement`. docs/moving.md says what helps after a start on another one"
    )
    assert warnings(toy, mount) == [warning]
    assert warnings(toy, mount, "redis:8") == []
    down(toy)
    assert warnings(toy, mount) == []


@pytest.mark.parametrize(
    "mount",
    [
        volume(OWN),
        volume(replace(OWN, outside_name="data", driver_opts={"type": "nfs", "device": ":/db"})),
        NAMED,
        replace(FOLDER, read_only=True),
        replace(FOLDER, target="/backup"),
    ],
)
def test_other_mounts_have_no_such_data(mount: Mount) -> None:
    assert warnings(Real(nodes=2), mount) == []


def test_a_single_suitable_node_leaves_no_choice() -> None:
    assert warnings(Real(nodes=1), FOLDER) == []
    assert warnings(Real(nodes=2), FOLDER, "redis:7", "node.name == n2") == []


def test_an_agent_that_reports_no_volumes_may_have_the_data() -> None:
    toy = Real(nodes=2)
    toy.do(RegisterNode(facts=replace(some_facts("n3"), agent_version="0.1.0")))
    assert [line.partition(" already")[0] for line in warnings(toy, NAMED)] == [
        "warning: db may start empty if the volume shop_data"
    ]
