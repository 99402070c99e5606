"""`orbctl apply web`: that service and what it needs; the others stay as they run."""

import json
import os
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from orb.cluster import RolloutView
from orb.manifest import load
from orb.spec import AppSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Refusal, a_release_view, a_service_view

MANIFEST = """
name: shop
services:
  web: {image: "web:1", depends_on: [db], configs: [site]}
  db: {image: "db:1", volumes: ["data:/data"]}
  api: {image: "api:1"}
  seed: {image: "seed:1", profiles: [tools]}
volumes: {data: {}}
configs: {site: {content: one}}
"""


@pytest.fixture(autouse=True)
def running(home: Path, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> AppSpec:
    """The app at release 2; the manifest has newer versions of all services."""
    monkeypatch.chdir(home / "project")
    Path("compose.yaml").write_text(MANIFEST)
    now = load([Path("compose.yaml")], environment={}).app
    cluster.description.spec.CopyFrom(to_message(now, types_pb2.AppSpec))
    current = to_message(a_release_view(2), types_pb2.ReleaseView)
    cluster.description.releases.append(current)
    Path("compose.yaml").write_text(MANIFEST.replace(':1"', ':2"'))
    return now


def applied(cluster: FakeCluster) -> dict[str, str]:
    """The image of each service that was asked for last."""
    request = cluster.asked("Apply")[-1]
    assert isinstance(request, pb.ApplyRequest)
    spec = to_record(request.spec, AppSpec, "spec")
    return {one.name: one.task.container.image for one in spec.services}


@pytest.mark.parametrize(
    ("words", "images"),
    [
        (("web",), {"api": "api:1", "db": "db:2", "web": "web:2"}),
        (("shop.web",), {"api": "api:1", "db": "db:2", "web": "web:2"}),
        (("-f", "compose.yaml", "web"), {"api": "api:1", "db": "db:2", "web": "web:2"}),
        (("compose.yaml", "api"), {"api": "api:2", "db": "db:1", "web": "web:1"}),
        (("--no-deps", "web", "api"), {"api": "api:2", "db": "db:1", "web": "web:2"}),
        (("seed",), {"api": "api:1", "db": "db:1", "seed": "seed:2", "web": "web:1"}),
    ],
)
def test_only_the_named_services_and_what_they_need_are_changed(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...], images: dict[str, str]
) -> None:
    Path("web").mkdir()  # where its image is built
    result = orbctl("apply", "-d", *words)
    assert (result.exit_code, applied(cluster)) == (0, images), result.stderr
    assert orbctl("plan", *words).exit_code == 0
    [planned], request = cluster.asked("Plan"), cluster.asked("Apply")[-1]
    assert isinstance(planned, pb.PlanRequest)
    assert isinstance(request, pb.ApplyRequest)
    assert planned.apply.spec == request.spec


def test_a_manifest_from_a_pipe_is_read_once(orbctl: Orbctl, cluster: FakeCluster) -> None:
    """The service has a profile: only a second look at the manifest shows it."""
    result = orbctl("apply", "-d", "-f", "-", "seed", given=MANIFEST)
    assert result.exit_code == 0, result.stderr
    assert applied(cluster)["seed"] == "seed:1"
    assert orbctl("apply", "-d", "-f", "-", "seed", given=MANIFEST + "x").exit_code == 2


def test_of_a_new_app_only_the_named_services_are_made(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.description.Clear()
    assert orbctl("apply", "-d", "--no-deps", "web").exit_code == 0
    assert applied(cluster) == {"web": "web:2"}


def test_a_folder_with_a_manifest_is_told_from_the_service_of_that_name(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    Path("web").mkdir()
    Path("web/compose.yaml").write_text("services: {site: {image: s}}")
    shop = cluster.description.SerializeToString()
    cluster.description.Clear()  # the app web is new
    result = orbctl("apply", "-d", "web")
    cluster.description.ParseFromString(shop)
    assert applied(cluster).keys() >= {"site"}
    assert "this applies the manifest in the folder web" in result.stderr
    assert orbctl("apply", "-d", "-f", ".", "web").exit_code == 0
    assert applied(cluster) == {"api": "api:1", "db": "db:2", "web": "web:2"}


HOW = "write `-f . web` for the service, or `./web` for the folder"


@pytest.mark.parametrize("verb", [("up", "-d"), ("up", "-d", "--remove-orphans"), ("plan",)])
@pytest.mark.parametrize("has_error", [False, True])
def test_the_folder_of_a_service_does_not_replace_the_whole_app(orbctl, cluster, verb, has_error):
    Path("web").mkdir()
    Path("web/compose.yaml").write_text("services: {web: {image: s}}")
    if has_error:
        Path("compose.yaml").write_text(MANIFEST.replace("api:1", "api:${TAG:?}"))
    result = orbctl(*verb, "-p", "shop", "web")
    assert (result.exit_code, result.stderr.splitlines()[-2:]) == (
        2,
        [
            (
                "error: 'web' is both a service and a folder, whose manifest would remove api, "
                "db of shop"
            ),
            f"  → {HOW}",
        ],
    )
    assert orbctl("up", "-d", "-p", "shop", "./web").exit_code == 0
    assert applied(cluster) == {"web": "s"}


def test_the_included_folder_of_a_service_does_not_become_a_second_app(orbctl, cluster):
    Path("web").mkdir()
    Path("web/compose.yaml").write_text("services: {web: {image: s}}")
    Path("compose.yaml").write_text("name: shop\ninclude: [web/compose.yaml]")
    result = orbctl("up", "-d", "web")
    assert (result.exit_code, result.stderr.splitlines()) == (
        2,
        [
            (
                "error: 'web' is both a service and a folder, whose manifest is only a part of the "
                "one here"
            ),
            f"  → {HOW}",
        ],
    )
    assert orbctl("up", "-d", "-f", ".", "web").exit_code == 0
    assert applied(cluster) == {"api": "api:1", "db": "db:1", "web": "s"}


def test_what_older_servers_leave_out_is_said(orbctl: Orbctl) -> None:
    """The fake cluster knows the app as it was before."""
    more = ", x-orb: {ingress: [{host: a.example, port: 80, path: /a, strip: true}]}}"
    text = Path("compose.yaml").read_text()
    Path("compose.yaml").write_text(text.replace('{image: "api:2"}', f'{{image: "api:2"{more}'))
    told = orbctl("apply", "-d", "api").stderr
    assert "warning: the servers are too old for `strip` of api: it has no effect" in told
    assert "too old" not in orbctl("apply", "-d", "web").stderr


def test_a_wrong_name_is_told_with_the_right_one(orbctl: Orbctl, cluster: FakeCluster) -> None:
    result = orbctl("apply", "-d", "wbe")
    assert (result.exit_code, cluster.asked("Apply")) == (2, [])
    assert result.stderr.splitlines() == [
        "error: the manifest has no service 'wbe'",
        "  → Did you mean `web`? It has api, db, web.",
    ]
    orbctl("plan", "-o", "my.plan", "web")
    beside = orbctl("apply", "my.plan", "api")
    assert (beside.exit_code, cluster.asked("Apply")) == (2, [])
    assert "the names of services beside it would have no effect" in beside.stderr
    missing = orbctl("apply", "-d", "other.yaml")
    assert (missing.exit_code, cluster.asked("Apply")) == (2, [])
    assert "there is no file other.yaml" in missing.stderr


def test_two_pipelines_that_release_different_services_both_succeed(
    orbctl: Orbctl, cluster: FakeCluster, running: AppSpec
) -> None:
    """Another one has released api:2 since this one has looked."""
    cluster.refusals.append(
        Refusal(error="Conflict", details="shop is at release 3, not 2", method="Apply")
    )
    orbctl("plan", "-o", "my.plan", "web")
    services = tuple(
        replace(one, replicas=7) if one.name == "api" else one for one in running.services
    )
    theirs = to_message(replace(running, services=services), types_pb2.AppSpec)
    cluster.description.spec.CopyFrom(theirs)
    newest = a_release_view(3, changes=("api: replicas 1 -> 7",))
    cluster.description.releases.insert(0, to_message(newest, types_pb2.ReleaseView))
    cluster.description.releases[1].current = False

    result = orbctl("apply", "-d", "my.plan")

    assert result.exit_code == 0, result.stderr
    first, second = cluster.asked("Apply")
    assert isinstance(first, pb.ApplyRequest)
    assert isinstance(second, pb.ApplyRequest)
    assert (first.expected_release, second.expected_release) == (2, 3)
    spec = to_record(second.spec, AppSpec, "spec")
    assert {one.name: (one.task.container.image, one.replicas) for one in spec.services} == {
        "api": ("api:1", 7),
        "db": ("db:2", 1),
        "web": ("web:2", 1),
    }


def test_a_pipeline_that_releases_the_same_service_is_refused(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    orbctl("plan", "-o", "my.plan", "web")
    newest = a_release_view(4, author="user:ann", changes=("web: image web:1 -> web:0",))
    cluster.description.releases.insert(0, to_message(newest, types_pb2.ReleaseView))
    cluster.description.releases[1].current = False
    cluster.plan = replace(cluster.plan, changed=True)
    cluster.refusals.append(
        Refusal(error="Conflict", details="shop is at release 4, not 2", method="Apply")
    )

    result = orbctl("apply", "-d", "my.plan")

    assert (result.exit_code, result.stderr) == (
        1,
        (
            "error: another release was made meanwhile: shop is at release 4 by user:ann, "
            "not 2, and both change web\n  → look at `orbctl rollout history shop`, and "
            "add the changes that should stay to your manifest; then plan and apply again\n"
        ),
    )


def test_what_a_person_has_paused_does_not_go_on_with_a_release_of_other_services(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    paused = a_release_view(
        3,
        status="paused",
        message="by user:ann",
        paused_by="user:ann",
        failed_replica="",
        changes=("api: image api:1 -> api:3",),
    )
    cluster.description.releases.insert(0, to_message(paused, types_pb2.ReleaseView))
    cluster.description.releases[1].current = False
    cluster.releases = [paused]

    result = orbctl("apply", "--timeout", "0.3s", "--no-deps", "web")

    assert (result.exit_code, cluster.asked("Apply")) == (1, []), result.stderr
    assert "which changes api, was paused by user:ann" in result.stderr
    assert orbctl("apply", "-d", "--no-deps", "web").exit_code == 0


@pytest.mark.parametrize(
    "words", [("apply", "--no-deps", "web"), ("restart", "shop.web"), ("undo", "shop", "web")]
)
def test_a_paused_rollout_that_was_scaled_since_does_not_go_on_either(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    """api is paused, then web is scaled, and then changed."""
    paused = a_release_view(
        4,
        status="paused",
        paused_by="user:ann",
        failed_replica="",
        changes=("web: replicas 1 -> 5",),
    )
    api = a_release_view(
        3, status="superseded", current=False, changes=("api: image api:1 -> api:3",)
    )
    for view in (api, paused):
        cluster.description.releases.insert(0, to_message(view, types_pb2.ReleaseView))
    cluster.description.releases[2].current = False
    cluster.releases, cluster.services = [paused, api], [a_service_view()]

    result = orbctl(*words, "--timeout", "0.3s")

    made = [name for name, _ in cluster.calls if name in {"Apply", "Restart", "Undo"}]
    assert (result.exit_code, made) == (1, []), result.stderr
    assert "which changes api, was paused by user:ann" in result.stderr
    assert orbctl(*words, "-d").exit_code == 0


@pytest.mark.parametrize("name", ["migrate", "shop.migrate"])
def test_a_named_service_enables_only_its_own_profiles(
    orbctl: Orbctl, cluster: FakeCluster, name: str
) -> None:
    """The database for developers must not start where another one is used."""
    cluster.description.Clear()
    Path("compose.yaml").write_text("""name: shop
services:
  migrate:
    image: "migrate:1"
    profiles: [tools]
    depends_on:
      local-db: {condition: service_started, required: false}
      backup: {condition: service_started, required: false}
  backup: {image: "backup:1", profiles: [tools]}
  local-db: {image: "db:1", profiles: [dev]}
""")
    assert orbctl("apply", "-d", name).exit_code == 0
    assert list(applied(cluster)) == ["backup", "migrate"]
    assert orbctl("apply", "-d", "--profile", "dev", name).exit_code == 0
    assert list(applied(cluster)) == ["backup", "local-db", "migrate"]


@pytest.mark.parametrize("own", ["[app]", "[]"])
def test_a_required_service_of_another_profile_enables_no_optional_one(
    orbctl: Orbctl, cluster: FakeCluster, own: str
) -> None:
    """The seed would overwrite the data."""
    cluster.description.Clear()
    Path("compose.yaml").write_text(f"""name: shop
services:
  web:
    image: "web:1"
    profiles: {own}
    depends_on:
      db: {{condition: service_started}}
      seed: {{condition: service_completed_successfully, required: false}}
  db: {{image: "db:1", profiles: [demo, store], depends_on: [disk]}}
  disk: {{image: "disk:1", profiles: [disks]}}
  seed: {{image: "seed:1", profiles: [demo]}}
""")
    assert orbctl("apply", "-d", "web").exit_code == 0
    assert list(applied(cluster)) == ["db", "disk", "web"]
    assert orbctl("apply", "-d", "--profile", "demo", "web").exit_code == 0
    assert list(applied(cluster)) == ["db", "disk", "seed", "web"]
    assert "the manifest has no service" in orbctl("apply", "-d", "wbe").stderr


def test_the_steps_of_a_service_are_no_dependencies_that_can_be_left_out(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """The new version must not start without its migration."""
    steps = "pre_start: [{command: migrate}, {command: seed}], "
    text = Path("compose.yaml").read_text()
    for name in ("web", "db"):
        text = text.replace(f"{name}: {{", f"{name}: {{{steps}")
    Path("compose.yaml").write_text(text)
    assert orbctl("apply", "-d", "--no-deps", "web").exit_code == 0
    assert applied(cluster) == {
        "api": "api:1",
        "db": "db:1",
        "web": "web:2",
        "web-pre_start-1": "web:2",
        "web-pre_start-2": "web:2",
    }


@pytest.mark.parametrize("words", ["stack", "json", "/dev/fd/{pipe}", "-f compose.yaml other/"])
def test_any_path_of_a_manifest_may_be_the_argument(
    orbctl: Orbctl, cluster: FakeCluster, words: str
) -> None:
    """As in the first release, which took no services there."""
    text = MANIFEST.replace(':1"', ':3"')
    Path("stack").write_text(text)
    Path("json").write_text(json.dumps(yaml.safe_load(text)))
    Path("other").mkdir()
    Path("other/compose.yaml").write_text(text)
    pipe, writer = os.pipe()
    os.write(writer, text.encode())
    os.close(writer)
    result = orbctl("apply", "-d", *words.format(pipe=pipe).split())
    os.close(pipe)
    assert result.exit_code == 0, result.stderr
    assert applied(cluster) == {"api": "api:3", "db": "db:3", "web": "web:3"}


@pytest.mark.parametrize("word", ["stack", "other", "./other"])
def test_a_piped_file_of_variables_counts_however_the_manifest_is_named(
    orbctl: Orbctl, cluster: FakeCluster, word: str
) -> None:
    text = MANIFEST.replace(':1"', ':${TAG:-dev}"')
    Path("stack").write_text(text)
    Path("other").mkdir()
    Path("other/compose.yaml").write_text(text)
    pipe, writer = os.pipe()
    os.write(writer, b"TAG=3\n")
    os.close(writer)
    orbctl("apply", "-d", word, "--env-file", f"/dev/fd/{pipe}")
    os.close(pipe)
    assert applied(cluster) == {"api": "api:3", "db": "db:3", "web": "web:3"}


@pytest.mark.parametrize("content", ["#!/bin/sh\n", "services: {api: {image: other}}\n"])
def test_a_service_is_not_taken_for_the_file_of_its_name(
    orbctl: Orbctl, cluster: FakeCluster, content: str
) -> None:
    Path("api").write_text(content)
    assert orbctl("apply", "-d", "api").exit_code == 0
    assert applied(cluster) == {"api": "api:2", "db": "db:1", "web": "web:1"}


@pytest.mark.parametrize(
    ("written", "typed"),
    [("site.test", "site.test"), ("site.test", "shop.site.test"), ("shop.test", "shop.test")],
)
@pytest.mark.parametrize("profiles", ["", "tools"])
def test_a_service_with_a_dot_is_named_as_in_the_manifest(
    orbctl: Orbctl, cluster: FakeCluster, written: str, typed: str, profiles: str
) -> None:
    text = MANIFEST.replace("  seed:", f"  {written}:").replace("tools", profiles)
    Path("compose.yaml").write_text(text)
    result = orbctl("apply", "-d", typed)
    assert result.exit_code == 0, result.stderr
    assert applied(cluster)[written.replace(".", "-")] == "seed:1"


@pytest.mark.parametrize("words", [("apply", "--no-deps", "web"), ("undo", "shop", "web")])
@pytest.mark.parametrize(
    ("later", "waits"), [("api: replicas 1 -> 0", False), ("api: secret a -> b", True)]
)
def test_nobody_is_told_to_resume_the_bad_version_that_they_replace(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...], later: str, *, waits: bool
) -> None:
    paused = a_release_view(
        4, status="paused", paused_by="user:ann", failed_replica="", changes=(later,)
    )
    bad = a_release_view(3, status="superseded", current=False, changes=("web: image a -> b",))
    for view in (bad, paused):
        cluster.description.releases.insert(0, to_message(view, types_pb2.ReleaseView))
    cluster.description.releases[2].current = False
    cluster.releases, cluster.services = [paused, bad], [a_service_view()]

    said = orbctl(*words, "--timeout", "0.3s").stderr

    assert any(name in {"Apply", "Undo"} for name, _ in cluster.calls) is not waits, said
    assert ("replace the unfinished change of web at once, repeat this with -d" in said) is waits
    assert "resume it with" not in said


@pytest.mark.parametrize("status", ["paused", "rolling"])
def test_a_restart_says_that_it_resumes_a_paused_release(
    orbctl: Orbctl, cluster: FakeCluster, status: str
) -> None:
    view = RolloutView(
        environment="default",
        app="shop",
        service="api",
        release=3,
        status=status,
        phase="",
        desired=2,
        updated=2,
        old=0,
    )
    cluster.rollouts = [view, replace(view, service="web", updated=1, old=1)]
    cluster.services = [a_service_view()]
    said = orbctl("restart", "shop", "-d").stderr
    warning = "resumes the paused release 3 of shop, and rolls out the new version of web;"
    assert (warning in said, len(cluster.asked("Restart"))) == (status == "paused", 1)


@pytest.mark.parametrize("step", [0, 1])
def test_a_restart_says_that_it_tries_failed_steps_again(orbctl, cluster, step) -> None:
    numbers = {"release": 3, "desired": 2, "updated": 0, "old": 2, "step": step}
    cluster.rollouts = [
        RolloutView(
            environment="default", app="shop", service="api", status="failed", phase="", **numbers
        )
    ]
    cluster.services = [a_service_view()]
    said = orbctl("restart", "shop", "-d").stderr
    warning = "tries the new version of api again, whose steps ended with the failed release 3 of"
    assert (warning in said, len(cluster.asked("Restart"))) == (bool(step), 1)


@pytest.mark.parametrize("named", ["web", "seed"], ids=["changed", "added"])
@pytest.mark.parametrize("held", ["api", "web"])
def test_an_apply_says_that_it_tries_failed_steps_of_others(orbctl, cluster, held, named) -> None:
    failed = a_release_view(3, status="failed", changes=("api: image a -> b",))
    cluster.description.releases.insert(0, to_message(failed, types_pb2.ReleaseView))
    cluster.description.releases[1].current = False
    cluster.releases, cluster.services = [failed], [a_service_view()]
    numbers = {"release": 3, "desired": 0, "updated": 0, "old": 0, "step": 1}
    cluster.rollouts = [
        RolloutView(
            environment="default", app="shop", service=held, status="failed", phase="", **numbers
        )
    ]
    said = orbctl("apply", "--no-deps", named, "-d").stderr
    assert ("this also tries the new version of" in said) == (held != named), said


def test_scaling_to_zero_in_a_pause_waits_for_the_stop(orbctl, cluster, monkeypatch) -> None:
    awaited = []

    async def stop(_client, _environment, app, services):
        awaited.append((app, services))

    monkeypatch.setattr("cli.app_commands._until_stopped", stop)
    paused = a_release_view(2, status="paused", paused_by="user:ann", failed_replica="")
    cluster.releases, cluster.services = [paused], [a_service_view()]
    assert (orbctl("scale", "shop.web=0").exit_code, awaited) == (3, [("shop", {"web"})])


@pytest.mark.parametrize("words", [("apply", "--no-deps", "web"), ("undo", "shop", "web")])
@pytest.mark.parametrize("held", ["api", "web"])
def test_a_change_of_one_service_says_that_it_resumes_another(orbctl, cluster, words, held) -> None:
    changes = ("api: image a -> b", "web: image a -> b")
    paused = a_release_view(3, status="paused", paused_by="user:ann", changes=changes)
    cluster.description.releases.insert(0, to_message(paused, types_pb2.ReleaseView))
    cluster.description.releases[1].current = False
    cluster.releases, cluster.services = [paused], [a_service_view()]
    numbers = {"release": 3, "desired": 2, "updated": 1, "old": 1}
    cluster.rollouts = [
        RolloutView(
            environment="default", app="shop", service=held, status="paused", phase="", **numbers
        )
    ]
    said = orbctl(*words, "-d").stderr
    assert ("resumes the paused release 3 of shop, and rolls out" in said) == (held == "api"), said


@pytest.mark.parametrize(
    ("line", "image", "warns"),
    [
        ("compose.yaml -f live.yaml -d", "web:live", False),
        (". --file=live.yaml -d", "web:live", False),
        ("./compose.yaml -df live.yaml", "web:live", False),
        ("-f compose.yaml live.yaml -d", "web:live", False),
        ("-f live.yaml compose.yaml -d", "web:2", False),
        ("live.yaml -f compose.yaml -d", "web:live", True),
        ("prod/compose.yaml -f live.yaml -d", "web:2", True),
        ("orb.yaml -f compose.yaml -d", "web:live", True),
        ("-f live.yaml compose.yaml -f live.yaml -d", "web:2", True),
    ],
)
def test_a_manifest_before_an_override_does_not_win_silently(
    orbctl: Orbctl, cluster: FakeCluster, line: str, image: str, *, warns: bool
) -> None:
    for name in {"live.yaml", "orb.yaml"}.intersection({"live.yaml", *line.split()}):
        Path(name).write_text("services: {web: {image: 'web:live'}}")
    Path("prod").mkdir()
    Path("compose.yaml").copy_into("prod")
    result = orbctl("apply", *line.split())
    assert (applied(cluster)["web"], "was named first" in result.stderr) == (image, warns)
