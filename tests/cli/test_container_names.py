"""A `container_name` stands for its service, unless something else has that name."""

from dataclasses import replace
from pathlib import Path

import pytest

from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_service_view, an_event_view
from tests.factories import a_service_spec, an_app_spec


def call_web(cluster: FakeCluster, name: str, apps: tuple[str, ...] = ("shop",)) -> None:
    names = (name.lower(), "alias")
    cluster.services = [a_service_view(app=app, names=names) for app in apps]
    cluster.services.append(a_service_view("db"))
    web = a_service_spec()
    task = replace(web.task, container=replace(web.task.container, container_name=name))
    spec = to_message(an_app_spec(replace(web, task=task)), types_pb2.AppSpec)
    cluster.description = pb.DescribeReply(kind="service", spec=spec)


@pytest.mark.parametrize(
    ("declared", "typed", "meant"),
    [
        ("My_Web", "My_Web", "shop.web"),
        ("my.web", "my.web/2", "shop.web/2"),
        ("shop-web-1", "shop-web-1", "shop.web"),
        ("front", "alias", "alias"),
        ("db", "db", "db"),
        ("shop.db", "shop.db", "shop.db"),
        ("shop", "shop", "shop"),
    ],
)
def test_logs_find_it(
    orbctl: Orbctl, cluster: FakeCluster, declared: str, typed: str, meant: str
) -> None:
    call_web(cluster, declared)
    orbctl("logs", typed)
    assert [one.name for one in cluster.asked("Logs")] == [meant]


def test_restart_and_get_find_it(orbctl: Orbctl, cluster: FakeCluster) -> None:
    call_web(cluster, "front")
    orbctl("restart", "-d", "front")
    assert [(one.app.app, list(one.services)) for one in cluster.asked("Restart")] == [
        ("shop", ["web"])
    ]
    assert orbctl("get", "services", "front").stdout == orbctl("get", "services", "web").stdout


def test_the_manifest_here_chooses_among_apps(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    call_web(cluster, "front", ("blog", "shop"))
    assert "'front' may be blog.web, shop.web" in orbctl("logs", "front").stderr
    (home / "project/compose.yaml").write_text("name: shop\nservices: {web: {image: i}}\n")
    orbctl("logs", "front")
    assert [one.name for one in cluster.asked("Logs")] == ["shop.web"]


@pytest.mark.parametrize(
    "manifest",
    [
        "name: blog\nservices: {front: {image: i}}",
        "name: front\nservices: {api: {image: i}}",
        "name: blog\nservices: {web: {image: i, container_name: front}}",
        "name: blog\nservices: {nginx: {image: i, container_name: front}}",
    ],
)
def test_what_is_declared_here_is_not_taken_for_a_container_of_another_app(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, manifest: str
) -> None:
    call_web(cluster, "front")
    (home / "project/compose.yaml").write_text(manifest)
    assert orbctl("restart", "-d", "front").exit_code != 0
    assert cluster.asked("Restart") == []


def test_a_service_here_with_the_same_name_does_not_hide_the_logs(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    call_web(cluster, "front")
    cluster.services.append(a_service_view(app="blog"))
    (home / "project/compose.yaml").write_text("name: blog\nservices: {web: {image: i}}\n")
    orbctl("logs", "front")
    assert [one.name for one in cluster.asked("Logs")] == ["shop.web"]


@pytest.mark.parametrize(
    ("words", "method"),
    [
        (("undo", "-d", "front"), "Undo"),
        (("undo", "-d", "front/1"), "Undo"),
        (("restart", "-d", "front/1"), "Restart"),
    ],
)
def test_it_stands_for_no_whole_app_and_no_replica_for_its_service(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...], method: str
) -> None:
    call_web(cluster, "front")
    assert (orbctl(*words).exit_code, cluster.asked(method)) == (1, [])


def test_the_past_of_a_removed_service_with_that_name_is_still_found(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    call_web(cluster, "front")
    cluster.events = [an_event_view(service="front"), an_event_view(2, service="web")]
    orbctl("events", "front")
    assert cluster.asked("Get")[-1].service == "front"
    orbctl("get", "services", "front", "--at", "1")
    assert cluster.asked("Get")[-1].service == "front"

    del cluster.events[0]
    orbctl("events", "front")
    assert cluster.asked("Get")[-1].service == "web"


def test_it_leads_to_no_other_app_than_that_of_the_variable(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    call_web(cluster, "front")
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "preview")
    assert (orbctl("restart", "-d", "front").exit_code, cluster.asked("Restart")) == (1, [])
