"""A finished restore does not run again without a question or a warning."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from orb.cluster import PlannedReplica
from orb.manifest import load
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.fake_control import a_release_view, a_service_view

MANIFEST = """
name: shop
services:
  restore:
    image: db:1
    volumes: ["data:/data", "dumps:/dumps:ro"]
    deploy: {mode: replicated-job, replicas: 1}
volumes: {data: {}, dumps: {}}
"""
OFF = MANIFEST.replace("replicas: 1", "replicas: 0")
MOVED = MANIFEST.replace("data:/", "new:/").replace("{data:", "{new:")
BOUND = MANIFEST.replace('"data:', '"/srv/a:')
DEVICE = "{driver_opts: {type: none, o: bind, device: /srv/b}}"
DONE = a_service_view("restore", desired=1, running=0, ready=1, completed=1, ports=())
AT_ZERO = replace(DONE, desired=0, ready=0, completed=0, ran_before=True)
SAID = (
    "restore has run before, and this runs it again. An old restore or seed would overwrite newer "
    "data: in that case, "
)


@pytest.fixture
def change(cluster, home):
    """Give the cluster one manifest and view, and the user another manifest."""

    def prepare(before, view, after):
        file = home / "project" / "compose.yaml"
        file.write_text(before)
        found = cluster.description
        found.spec.CopyFrom(to_message(load([file], environment={}).app, types_pb2.AppSpec))
        found.services.append(to_message(view, types_pb2.ServiceView))
        found.releases.append(to_message(a_release_view(1, current=True), types_pb2.ReleaseView))
        cluster.services = [view]
        file.write_text(after)

    return prepare


@pytest.mark.parametrize("command", [("apply", "-d"), ("plan",)])
@pytest.mark.parametrize(
    ("before", "view", "after", "warns"),
    [
        (OFF, AT_ZERO, MANIFEST, True),
        (MANIFEST, DONE, MOVED, True),
        (MANIFEST, DONE, MANIFEST.replace("data: {}", "data: {name: other}"), True),
        (MANIFEST, DONE, MANIFEST.replace("data: {}", f"data: {DEVICE}"), True),
        (MANIFEST, DONE, MANIFEST.replace("dumps:ro", "dumps"), True),
        (BOUND, DONE, BOUND.replace("/srv/a", "/srv/b"), True),
        (BOUND, DONE, BOUND.replace("db:1", "db:2"), False),
        (OFF, AT_ZERO, OFF, False),
        (OFF, replace(AT_ZERO, ran_before=False), MANIFEST, False),
        (MANIFEST, DONE, MANIFEST.replace("db:1", "db:2"), False),
        (MANIFEST, DONE, MANIFEST.replace("dumps: {}", "dumps: {name: other}"), False),
        (MANIFEST, DONE, MOVED.replace("replicas: 1", "replicas: 0"), False),
        (MANIFEST, replace(DONE, completed=0, failed=1), MOVED, False),
    ],
    ids=[
        "scaled back",
        "other key",
        "other name",
        "other device",
        "begins to write",
        "other folder",
        "same folder",
        "stays off",
        "has never run",
        "new version",
        "only reads",
        "turned off",
        "has failed",
    ],
)
def test_a_script_gets_a_warning_and_goes_on(
    orbctl, change, *, command, before, view, after, warns
):
    change(before, view, after)
    result = orbctl(*command)
    said = [line for line in result.stderr.splitlines() if "run before" in line]
    assert (result.exit_code, said) == (0, [f"warning: {SAID}remove it from the manifest"] * warns)


@pytest.mark.parametrize(
    ("command", "method", "remedy"),
    [
        (("apply", "-d"), "Apply", "remove it from the manifest"),
        (("scale", "-d", "shop.restore=1"), "Scale", "leave it at 0"),
        (("undo", "-d", "shop", "1"), "Undo", "name the services to undo, or use `orbctl scale`"),
    ],
)
def test_a_person_is_asked(orbctl, cluster, change, monkeypatch, *, command, method, remedy):
    stream = SimpleNamespace(isatty=lambda: True)
    terminal = SimpleNamespace(stdin=stream, stderr=stream)
    for module in ("cli.side_effects", "cli.scope"):
        monkeypatch.setattr(f"{module}.sys", terminal)
    change(OFF, AT_ZERO, MANIFEST)
    start = PlannedReplica(name="restore/1", service="restore", verb="create")
    cluster.plan = replace(cluster.plan, replicas=(start,))
    outcomes = []
    for more, answer in (((), "n\n"), ((), "y\n"), (("-y",), "")):
        result = orbctl(*command, *more, given=answer)
        is_asked = f"{SAID}{remedy}. Continue?" in result.stderr
        outcomes.append((is_asked, result.exit_code, len(cluster.asked(method))))
    assert outcomes == [(True, 1, 0), (True, 0, 1), (False, 0, 2)]


def test_scaling_it_to_0_again_needs_no_warning(orbctl, change):
    change(OFF, AT_ZERO, OFF)
    result = orbctl("scale", "-d", "shop.restore=0")
    assert (result.exit_code, result.stderr) == (0, "")


def test_a_question_that_nobody_would_see_is_a_warning(orbctl, change, monkeypatch):
    keyboard, file = SimpleNamespace(isatty=lambda: True), SimpleNamespace(isatty=lambda: False)
    monkeypatch.setattr("cli.side_effects.sys", SimpleNamespace(stdin=keyboard, stderr=file))
    change(OFF, AT_ZERO, OFF)
    result = orbctl("scale", "-d", "shop.restore=1")
    assert (result.exit_code, result.stderr) == (0, f"warning: {SAID}leave it at 0\n")


def test_an_undo_that_leaves_it_at_0_needs_no_warning(orbctl, change):
    change(OFF, AT_ZERO, OFF)
    result = orbctl("undo", "-d", "shop", "1")
    assert (result.exit_code, result.stderr) == (0, "")
