"""A volume that a service gets from another one, or gets back: it starts where the data is."""

from collections.abc import Callable

import pytest

from controlplane.reconcilers.delay_reasons import why_it_stays
from controlplane.state.commands import ApplyApp, DeleteApp
from controlplane.state.tables import Task
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Mode, Mount, MountKind, Placement, ServiceSpec
from orb.work import Report
from tests.factories import a_service_key, a_service_spec, a_volume, an_app_spec
from tests.reconcilers.seeing import a_survey
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_joiners import Real

Release = dict[str, str]
"""The volumes of each service, one letter for each; `-` if it has no replicas, `*` if it is
global."""


def services(release: Release) -> list[ServiceSpec]:
    return [
        a_service_spec(
            name,
            replicas=0 if "-" in volumes else 1,
            mode=Mode.GLOBAL if "*" in volumes else Mode.REPLICATED,
            mounts=tuple(a_volume(each, f"/{each}") for each in volumes if each.isalpha()),
        )
        for name, volumes in release.items()
    ]


@pytest.mark.parametrize(
    "releases",
    [
        [{"app": "", "db": "x"}, {"app": "x", "db": "x-"}],
        [{"app": "y", "db": "x"}, {"app": "y", "db": "x-"}, {"app": "x", "db": "x-"}],
        [{"db": "x"}, {"db": "x-", "new": "x"}],
        [{"app": "", "db": "x"}, {"app": "xz", "db": ""}],
        [{"db": "x"}, {"new": "xz"}],
        [{"db": "x"}, {"db": ""}, {"db": "xz"}],
        [{"db": "x"}, {}, {"db": "xz"}],
        [{"db": "xy"}, {}, {"db": "xz"}],
        [{"app": "", "db": "xy"}, {"app": "x", "db": "y"}],
        [{"db": "xy"}, {"db": "y", "new": "x"}],
        [{"app": "", "db": "x"}, {"app": "x", "db": "*"}],
        [{"app": "y*", "db": "x"}, {"app": "x", "db": ""}],
        [{"app": "y*", "db": "x", "new": "z"}, {"app": "x", "db": "", "new": "x"}],
    ],
    ids=lambda releases: ", ".join(" ".join(map("=".join, each.items())) for each in releases),
)
def test_a_service_starts_on_the_node_with_the_data_of_its_new_volume(
    releases: list[Release],
) -> None:
    toy = Toy(nodes=3)
    there: list[str] = []
    for release in releases:
        if release:
            toy.apply_app(*services(release))
        else:
            toy.do(DeleteApp(app=AppKey("default", "shop")))
        toy.run(60)
        users = [name for name, volumes in release.items() if "x" in volumes and "-" not in volumes]
        there += [node for name in users for node in toy.where(f"{name}/1")]
        make_busy(toy, there[0])
    assert len(there) > 1
    assert len(set(there)) == 1


@pytest.mark.parametrize(
    "releases",
    [
        [{"db": "x", "web": "y"}, {"db": "xy"}],
        [{"db": "x", "web": "y"}, {"db": "xy", "web": "y"}],
        [{"db": "x", "web": "y"}, {"db": "xy", "web": ""}],
        [{"db": "x", "web": "y"}, {"db": "x"}, {"db": "xy"}],
        [{"db": "x", "web": "y"}, {"db": "x", "web": "y-"}, {"db": "xy", "web": "y-"}],
        [{"db": "", "of-x": "x", "web": "y"}, {"db": "xy"}],
    ],
    ids=lambda releases: ", ".join(" ".join(map("=".join, each.items())) for each in releases),
)
def test_a_running_service_stays_if_the_data_of_its_new_volumes_is_on_another_node(
    releases: list[Release],
) -> None:
    toy = Toy(nodes=3)
    for release in releases:
        before = {name: toy.where(f"{name}/1") for name in ("db", "web")}
        toy.apply_app(*services(release))
        toy.run(60)
    assert toy.where("db/1") == before["db"]
    survey = a_survey(toy.state, toy.now)
    (place,) = survey.kept[a_service_key("db")]
    assert "the data of its volume y is on n" in why_it_stays(survey, place)
    toy.run(700, step_ms=5_000)  # the release is undone, and all data is where it was
    assert toy.release()[:2] == (len(releases) + 1, ReleaseStatus.DONE)
    assert toy.where("db/1") == before["db"]
    toy.apply_app(*services(releases[0]))
    toy.run(60)
    assert toy.where("web/1") == (before["web"] or ["n2"])


def test_it_also_stays_as_it_is_when_its_node_was_down_meanwhile() -> None:
    toy = Toy(nodes=3)
    for release in ({"db": "x", "web": "y"}, {"db": "xy"}):
        toy.apply_app(*services(release))
        toy.run(60)
    toy.silent = ["n1"]
    toy.run(40)
    toy.silent = []
    toy.run(60)
    assert toy.living() == ["db/1@n1 r1 RUNNING"]


ANONYMOUS = Mount(kind=MountKind.ANONYMOUS, target="/data")


def keeps_data(toy: Toy) -> Callable[[Task], Report]:
    """Tasks that report the data in their unnamed volumes."""

    def behaviour(task: Task) -> Report:
        has = ANONYMOUS in toy.state.spec_of(task).container.mounts
        folders = (ANONYMOUS.target,) if has else ()
        return Report(task=task.id, state=TaskState.RUNNING, ready=True, keeps=folders)

    return behaviour


def test_a_version_that_waits_for_its_data_waits_on_when_a_newer_one_has_another_volume() -> None:
    cluster = Real(nodes=3)
    cluster.behaviour = keeps_data(cluster)
    cluster.apply_app(a_service_spec("db", replicas=1, mounts=(ANONYMOUS,)))
    cluster.run(10)
    (home,) = cluster.where("db/1")
    cluster.silent = [home]
    for volume in "xyz":
        mounts = (ANONYMOUS, a_volume(volume, f"/{volume}"))
        cluster.apply_app(a_service_spec("db", replicas=1, mounts=mounts))
        cluster.run(60)
    assert cluster.where("db/1") == ["-"]
    cluster.silent = []
    cluster.run(60)
    assert cluster.where("db/1") == [home]


@pytest.mark.parametrize("before", [None, a_service_spec("db", replicas=1)], ids=["app", "volume"])
def test_data_without_a_name_is_found_again_by_a_service_that_also_gets_a_new_volume(
    before: ServiceSpec | None,
) -> None:
    """The app was deleted, or a release left the volume out."""

    toy = Toy(nodes=3)
    toy.behaviour = keeps_data(toy)
    toy.apply_app(a_service_spec("db", replicas=1, mounts=(ANONYMOUS,)))
    toy.run(60)
    there = toy.where("db/1")
    make_busy(toy, there[0])
    if before is None:
        toy.do(DeleteApp(app=AppKey("default", "shop")))
    else:
        toy.apply_app(before)
    toy.run(60)
    toy.apply_app(a_service_spec("db", replicas=1, mounts=(ANONYMOUS, a_volume("x", "/x"))))
    toy.run(60)
    assert toy.where("db/1") == there


def make_busy(toy: Toy, node: str) -> None:
    """Let new tasks prefer other nodes."""
    placement = Placement(constraints=(f"node.name == {node}",))
    web = a_service_spec(replicas=5, placement=placement)
    toy.do(ApplyApp(environment="default", spec=an_app_spec(web, name="busy")))
    toy.run(10)
