"""A new service that must be with another one, and finds no room there, stops no other service."""

import pytest

from controlplane.state.commands import ApplyApp
from orb.spec import ServiceSpec
from tests.factories import a_service_spec, a_volume, an_app_spec, joining, some_resources
from tests.reconcilers.test_joiners import Real, breaks, newest

TOO_MANY = pytest.mark.parametrize("cpus", [60, 1_000], ids=["fits alone", "never fits"])


def with_data(name: str, cpus: int, image: str = "v1") -> ServiceSpec:
    needs, mounts = some_resources(cpus=cpus), (a_volume("data"),)
    return a_service_spec(name, replicas=1, image=image, needs=needs, mounts=mounts)


def after(old: ServiceSpec, new: ServiceSpec, *others: ServiceSpec) -> Real:
    """A node of 64 CPUs with *old* and the *others* of another app; *new* waits for room."""
    cluster = Real(nodes=1)
    if others:
        cluster.do(ApplyApp(environment="default", spec=an_app_spec(*others, name="blog")))
    cluster.apply_app(old)
    cluster.run(10)
    cluster.apply_app(old, new)
    cluster.run(10)
    assert cluster.where(f"{new.name}/1") == ["-"]
    return cluster


def crash(cluster: Real, replica: str) -> None:
    crashed = newest(cluster, replica)
    cluster.behaviour = breaks(crashed.id)
    cluster.run(20)
    assert cluster.state.tasks[crashed.id].ended


@TOO_MANY
def test_a_database_with_which_it_shares_a_volume_returns_after_a_crash(cpus: int) -> None:
    cluster = after(with_data("db", 10), with_data("backup", cpus))
    crash(cluster, "db/1")
    assert cluster.living() == ["backup/1@None r2 NEW", "db/1@n1 r1 RUNNING"]


@TOO_MANY
def test_that_database_returns_after_an_update(cpus: int) -> None:
    cluster = after(with_data("db", 10), with_data("backup", cpus))
    cluster.apply_app(with_data("db", 10, "v2"), with_data("backup", cpus))
    cluster.run(20)
    assert cluster.living() == ["backup/1@None r2 NEW", "db/1@n1 r3 RUNNING"]


@TOO_MANY
def test_a_service_that_it_joins_returns_after_a_crash(cpus: int) -> None:
    web = a_service_spec("web", replicas=1, needs=some_resources(cpus=10))
    cluster = after(web, joining(replicas=1, needs=some_resources(cpus=cpus)))
    crash(cluster, "web/1")
    assert cluster.living() == ["side/1@None r2 NEW", "web/1@n1 r1 RUNNING"]


@TOO_MANY
def test_the_database_of_another_app_returns_after_a_crash(cpus: int) -> None:
    cluster = after(with_data("files", 1), with_data("backup", cpus), with_data("db", 10))
    crash(cluster, "db/1")
    assert (cluster.where("db/1"), cluster.where("backup/1")) == (["n1"], ["-"])


@TOO_MANY
def test_other_apps_get_the_room_that_is_too_little_for_it(cpus: int) -> None:
    cluster = after(with_data("db", 10), with_data("backup", cpus))
    blog = an_app_spec(a_service_spec("web", replicas=1), name="blog")
    cluster.do(ApplyApp(environment="default", spec=blog))
    cluster.run(5)
    assert cluster.where("web/1") == ["n1"]


@TOO_MANY
def test_a_service_returns_after_a_crash_while_the_update_of_its_sidecar_waits(cpus: int) -> None:
    web = a_service_spec("web", replicas=1, needs=some_resources(cpus=10))
    cluster = Real(nodes=1)
    for each in (1, cpus):
        cluster.apply_app(web, joining(replicas=1, needs=some_resources(cpus=each)))
        cluster.run(10)
    crash(cluster, "web/1")
    assert (cluster.where("web/1"), cluster.where("side/1")) == (["n1"], ["-", "n1"])
