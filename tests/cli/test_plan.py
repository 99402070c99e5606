"""`orbctl plan`, and `apply` of what was planned."""

import json
import os
import stat
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from cli.devplan import python_path
from orb.cluster import Amounts, PlannedReplica, PlanView
from orb.manifest import Loaded, load
from orb.spec import AppSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.conftest import PATIENT_ORBCTL, Orbctl
from tests.cli.fake_control import FakeCluster, Refusal

PLAN = PlanView(
    environment="default",
    app="my-app",
    release=1,
    changed=True,
    changes=("web: image app:v1 -> app:v2", "web: replicas 1 -> 3"),
    replicas=(
        PlannedReplica(name="web/1", service="web", verb="replace", node="n2", from_node="n1"),
        PlannedReplica(name="web/2", service="web", verb="create", node="n3"),
        PlannedReplica(name="web/3", service="web", verb="create", why="3 of 3 nodes: no room"),
        PlannedReplica(name="old/1", service="old", verb="remove", from_node="n1"),
    ),
    kept=1,
    surge_tasks=1,
    surge=Amounts(cpus=0.1, memory_bytes=64 * 1024**2),
    lacking=("web/3: 3 of 3 nodes: no room",),
    down=("old: the service is removed",),
)


def a_description(image: str, *others: str) -> pb.DescribeReply:
    """An app at release 1 with the service web, and others with the same image."""
    manifest = {"services": {name: {"image": image} for name in ("web", *others)}}
    Path("there.json").write_text(json.dumps({"name": "my-app", **manifest}))
    app = load([Path("there.json")], environment={}).app
    current = types_pb2.ReleaseView(
        environment="default", app="my-app", number=1, current=True, status="done", author="ann"
    )
    return pb.DescribeReply(spec=to_message(app, types_pb2.AppSpec), releases=[current])


@pytest.fixture(autouse=True)
def manifest(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(home / "project")
    Path("compose.yaml").write_text("name: my-app\nservices:\n  web: {image: app:v2}\n")


def test_a_plan_says_what_changes_where_it_runs_what_does_not_fit_and_what_goes_down(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.plan = PLAN
    result = orbctl("plan")
    assert result.exit_code == 0
    assert result.stdout == (
        "my-app: from release 1 to a new release\n  web: image app:v1 -> app:v2\n  web: "
        "replicas 1 -> 3\nReplicas\n  ~ web/1  replace  n1 -> n2\n  + web/2  create   "
        "n3\n  + web/3  create   no node\n  - old/1  remove   n1\n  1 replica would stay "
        "as it is\nNeeds room for up to 1 more task during the release (0.1 cpus, "
        "64M)\nNo node would fit\n  web/3: 3 of 3 nodes: no room\nWould be down\n  old: "
        "the service is removed\n"
    )
    assert "each replica of web reserves 0.01 CPU and 64M" in result.stderr
    assert cluster.asked("Apply") == []


def test_a_release_that_is_only_tried_again_keeps_its_number(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    again = ("it had failed, and is tried again",)
    cluster.plan = replace(PLAN, changes=again, replicas=(), next_release=PLAN.release)
    shown = orbctl("plan").stdout.splitlines()
    assert shown[:2] == ["my-app: release 1 stays", "  it had failed, and is tried again"]


def test_a_note_is_shown_when_it_is_new(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.plan = PLAN
    said = "each replica of {} reserves 0.01 CPU and 64M"
    assert said.format("web") in orbctl("plan").stderr
    assert orbctl("plan").stderr == ""
    Path("compose.yaml").write_text("name: my-app\nservices:\n  api: {image: app:v2}\n")
    assert said.format("api") in orbctl("plan").stderr


def test_a_plan_of_what_is_so_already_is_empty(orbctl: Orbctl) -> None:
    result = orbctl("plan")
    assert result.stdout == "my-app: nothing would change, release 1 is current\n"
    assert result.stderr == ""


def test_the_manifest_may_be_named_as_apply_takes_it(orbctl: Orbctl, cluster: FakeCluster) -> None:
    Path("other.yaml").write_text("name: blog\nservices:\n  web: {image: app:v2}\n")
    assert orbctl("plan", "other.yaml").exit_code == 0
    [request] = cluster.asked("Plan")
    assert isinstance(request, pb.PlanRequest)
    assert request.apply.spec.name == "blog"


def test_the_exit_code_tells_changes_from_errors(orbctl: Orbctl, cluster: FakeCluster) -> None:
    assert orbctl("plan", "--exit-code").exit_code == 0
    cluster.plan = PLAN
    assert orbctl("plan", "--exit-code").exit_code == 1
    cluster.refusals.append(Refusal(error="Conflict", details="no", method="Plan"))
    assert orbctl("plan", "--exit-code").exit_code == 2


@pytest.mark.usefixtures("orbctl")
def test_a_plan_that_cannot_be_printed_is_not_taken_for_a_change() -> None:
    command = [*PATIENT_ORBCTL, "plan", "--exit-code"]
    with Path("/dev/full").open("w") as full:
        ended = subprocess.run(
            command, stdout=full, env={**os.environ, **python_path()}, check=False
        )
    assert ended.returncode == 2


def test_a_plan_that_cannot_be_saved_is_not_taken_for_a_change(orbctl: Orbctl) -> None:
    Path("my.plan").symlink_to("missing/my.plan")
    result = orbctl("plan", "--exit-code", "-o", "my.plan")
    assert result.exit_code == 2
    assert result.stderr.endswith("error: my.plan: No such file or directory\n")


@pytest.mark.parametrize("output", ["table", "json", "yaml"])
def test_no_output_shows_the_passwords_of_commands(
    orbctl: Orbctl, cluster: FakeCluster, output: str
) -> None:
    line = "db: command redis-server --requirepass old -> redis-server --requirepass new"
    cluster.plan = replace(PLAN, changes=(line,))
    shown = orbctl("plan", "-o", output).stdout
    assert "redis-server --requirepass *** -> redis-server --requirepass ***" in shown


def test_the_json_of_a_plan_is_a_contract(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.plan = PLAN
    body = json.loads(orbctl("plan", "-o", "json").stdout)
    assert (body["version"], body["kind"], body["changed"]) == (1, "plan", True)
    assert body["replicas"][0] == {
        "name": "web/1",
        "service": "web",
        "verb": "replace",
        "node": "n2",
        "from_node": "n1",
        "why": "",
    }


def test_what_was_planned_is_applied_to_the_byte(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.plan = PLAN
    result = orbctl("plan", "-m", "sale", "-o", "my.plan")
    assert result.exit_code == 0, result.stderr
    assert stat.S_IMODE(Path("my.plan").stat().st_mode) == 0o600
    [planned] = cluster.asked("Plan")
    assert isinstance(planned, pb.PlanRequest)
    Path("compose.yaml").write_text("name: my-app\nservices: {other: {image: app:v3}}\n")
    assert orbctl("apply", "my.plan", "-d").exit_code == 0
    [applied] = cluster.asked("Apply")
    assert isinstance(applied, pb.ApplyRequest)
    assert (applied.spec, applied.reason) == (planned.apply.spec, "sale")
    assert applied.expected_release == planned.apply.expected_release


@pytest.mark.parametrize("word", ["compose.yaml", ".", "wide"])
def test_a_plan_is_not_written_over_what_is_none(
    orbctl: Orbctl, cluster: FakeCluster, word: str
) -> None:
    manifest = Path("compose.yaml").read_text()
    result = orbctl("plan", "-o", word)
    assert (result.exit_code, cluster.calls) == (2, [])
    assert "-o my.plan" in result.stderr or "or a file: ./wide" in result.stderr
    assert Path("compose.yaml").read_text() == manifest
    assert not Path("wide").exists()


def test_a_plan_may_be_written_anew(orbctl: Orbctl) -> None:
    assert orbctl("plan", "-o", "my.plan").exit_code == 0
    Path("my.plan").chmod(0o644)
    assert orbctl("plan", "-o", "my.plan").exit_code == 0
    assert stat.S_IMODE(Path("my.plan").stat().st_mode) == 0o600


def test_a_plan_that_came_too_late_is_refused_with_what_to_do(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.plan = PLAN
    orbctl("plan", "-o", "my.plan")
    late = Refusal(error="Conflict", details="my-app is at release 2, not 1", method="Apply")
    cluster.refusals.append(late)
    result = orbctl("apply", "my.plan", "-d")
    assert result.exit_code == 1
    assert "another release was made meanwhile: my-app is at release 2, not 1" in result.stderr
    assert "orbctl rollout history my-app" in result.stderr


def test_a_plan_for_a_deleted_app_says_so(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.plan, cluster.description = PLAN, a_description("app:v1")
    assert orbctl("plan", "-o", "my.plan").exit_code == 0
    gone = Refusal(error="NotFound", details="there is no app my-app", method="Describe")
    late = Refusal(error="Conflict", details="my-app is at release 0, not 1", method="Apply")
    cluster.refusals += [gone, late, gone]
    result = orbctl("apply", "my.plan", "-d")
    assert (result.exit_code, result.stderr) == (
        1,
        (
            "error: nothing was applied: my-app has been deleted\n"
            "  → plan and apply again if it should run\n"
        ),
    )


@pytest.mark.parametrize("verb", ["apply", "plan"])
def test_a_plan_for_an_app_that_was_created_again_keeps_its_new_services(
    orbctl: Orbctl, cluster: FakeCluster, verb: str
) -> None:
    cluster.plan = PLAN
    cluster.description = a_description("app:v1", "db")
    assert orbctl("plan", "--keep", "-o", "my.plan").exit_code == 0
    cluster.description = a_description("app:v1", "db", "worker")  # as release 1 again
    result = orbctl(verb, "my.plan", *(("-d",) if verb == "apply" else ()))
    assert result.exit_code == 0, result.stderr
    sent = cluster.asked(verb.title())[-1]
    spec = sent.spec if isinstance(sent, pb.ApplyRequest) else sent.apply.spec
    assert [one.name for one in spec.services] == ["db", "web", "worker"]

    cluster.description = a_description("app:v3", "db")
    result = orbctl(verb, "my.plan")
    assert result.exit_code == 1
    assert "my-app was deleted and created again by ann, and both change web" in result.stderr


def test_an_app_that_was_created_again_during_a_build_keeps_its_new_services(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def build(
        _client: object, _environment: str, loaded: Loaded, _options: object
    ) -> AppSpec:
        cluster.description = a_description(*others)  # as release 1 again
        return loaded.app

    monkeypatch.setattr("cli.images.resolve_images", build)
    cluster.description, others = a_description("app:v1", "db"), ("app:v1", "db", "worker")
    assert orbctl("apply", "--build", "--keep", "-d").exit_code == 0
    (sent,) = cluster.asked("Apply")
    assert isinstance(sent, pb.ApplyRequest)
    assert [one.name for one in sent.spec.services] == ["db", "web", "worker"]

    cluster.description, others = a_description("app:v1", "db"), ("app:v3", "db")
    result = orbctl("apply", "--build", "--keep")
    assert "my-app was deleted and created again by ann, and both change web" in result.stderr


@pytest.mark.parametrize("verb", ["apply -d", "plan"])
def test_services_are_removed_against_the_variable_of_compose_only_on_request(
    orbctl: Orbctl, cluster: FakeCluster, verb: str
) -> None:
    def run(*more: str) -> int:
        return orbctl(*verb.split(), *more).exit_code

    cluster.plan = PLAN
    cluster.description = a_description("app:v1", "db")
    Path(".env").write_text("COMPOSE_IGNORE_ORPHANS=True\n")
    assert "this would remove db of my-app" in orbctl(*verb.split()).stderr
    assert (run(), cluster.asked("Apply")) == (2, [])
    assert [run("--keep"), run("web"), run("--remove-orphans")] == [0, 0, 0]
    cluster.description = a_description("app:v1")
    assert run() == 0
    cluster.description = a_description("app:v1", "db")
    Path(".env").write_text("COMPOSE_IGNORE_ORPHANS=false\n")
    assert run() == 0


def test_in_a_subfolder_the_services_of_files_that_the_project_lists_are_not_removed(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.description = a_description("app:v1", "db")
    (variables := Path(".env").absolute()).write_text("COMPOSE_FILE=compose.yaml:db.yaml\n")
    Path("src").mkdir()
    monkeypatch.chdir("src")
    result = orbctl("apply", "-d")
    assert (result.exit_code, cluster.asked("Apply")) == (2, [])
    assert "would remove db of my-app, although COMPOSE_FILE lists other files" in result.stderr
    assert orbctl("apply", "-d", "-f", "..").exit_code == 0
    variables.write_text("COMPOSE_FILE=./compose.yaml\n")
    result = orbctl("apply", "-d")
    assert (result.exit_code, "COMPOSE_FILE" in result.stderr) == (0, False)


def test_a_plan_that_was_done_already_is_not_taken_for_somebody_elses_release(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    orbctl("plan", "-o", "my.plan")
    done = Refusal(error="Conflict", details="my-app is at release 2, not 1", method="Apply")
    cluster.refusals.append(done)
    cluster.plan = replace(PLAN, changed=False, release=2)
    result = orbctl("apply", "my.plan", "-d")
    assert (result.exit_code, result.stdout, result.stderr) == (
        0,
        "my-app: nothing has changed, release 2 is current\n",
        "",
    )


@pytest.mark.parametrize("options", [("--keep",), ("-m", "hi"), ("--expect", "3"), ("-p", "x")])
def test_an_option_that_a_plan_would_ignore_is_refused(
    orbctl: Orbctl, cluster: FakeCluster, options: tuple[str, ...]
) -> None:
    orbctl("plan", "-o", "my.plan")
    result = orbctl("apply", "my.plan", *options)
    assert (result.exit_code, cluster.asked("Apply")) == (2, [])
    assert "would have no effect" in result.stderr


def test_a_plan_may_be_given_as_a_manifest_is_but_not_beside_one(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    orbctl("plan", "-o", "my.plan")
    assert orbctl("apply", "-f", "my.plan", "-d").exit_code == 0
    result = orbctl("apply", "-f", "compose.yaml", "-f", "my.plan", "-d")
    assert (result.exit_code, len(cluster.asked("Apply"))) == (2, 1)
    assert "another file would have no effect" in result.stderr


def test_a_plan_that_is_written_down_can_be_looked_at_again(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.plan = PLAN
    orbctl("plan", "-o", "my.plan")
    Path("compose.yaml").unlink()
    result = orbctl("plan", "my.plan", "--exit-code")
    assert (result.exit_code, result.stdout.splitlines()[0]) == (
        1,
        "my-app: from release 1 to a new release",
    )
    first, again = cluster.asked("Plan")
    assert again == first


def test_a_plan_for_which_there_is_no_folder_is_refused_before_anything_is_asked(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    result = orbctl("plan", "-o", "plans/my.plan")
    assert (result.exit_code, cluster.calls) == (2, [])
    assert "there is no folder plans for the plan" in result.stderr


def test_a_file_that_is_no_plan_is_a_manifest(orbctl: Orbctl, cluster: FakeCluster) -> None:
    assert orbctl("apply", "compose.yaml", "-d").exit_code == 0
    assert len(cluster.asked("Apply")) == 1


def test_a_plan_for_another_cluster_is_refused(orbctl: Orbctl, cluster: FakeCluster) -> None:
    orbctl("plan", "-o", "my.plan")
    body = json.loads(Path("my.plan").read_text())
    Path("my.plan").write_text(json.dumps(body | {"cluster": "0123456789ab"}, indent=1))
    result = orbctl("apply", "my.plan")
    assert (result.exit_code, cluster.asked("Apply")) == (2, [])
    assert "my.plan is a plan for another cluster" in result.stderr


def test_a_plan_may_go_to_an_empty_file_but_not_through_a_link(orbctl: Orbctl) -> None:
    Path("tmp.x8Kq").touch()
    Path("stdout").symlink_to("tmp.x8Kq")
    assert [orbctl("plan", "-o", name).exit_code for name in ("stdout", "tmp.x8Kq")] == [2, 0]
    assert orbctl("apply", "tmp.x8Kq", "-d").exit_code == 0


def test_a_damaged_plan_is_a_usage_error(orbctl: Orbctl) -> None:
    Path("my.plan").write_text('{"version": 1, "kind": "orb-plan", "request": "!"}')
    result = orbctl("apply", "my.plan")
    assert result.exit_code == 2
    assert "is not a plan, or is damaged" in result.stderr


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_plan_may_be_formatted_again(orbctl: Orbctl, cluster: FakeCluster, encoding: str) -> None:
    orbctl("plan", "-o", "my.plan")
    body = json.loads(Path("my.plan").read_text())
    Path("my.plan").write_text(json.dumps(body, sort_keys=True, separators=(",", ":")), encoding)
    assert orbctl("apply", "my.plan", "-d").exit_code == 0
    assert len(cluster.asked("Apply")) == 1


def test_a_piped_plan_is_refused_as_a_plan(orbctl: Orbctl) -> None:
    orbctl("plan", "-o", "my.plan")
    result = orbctl("apply", "-f", "-", given=Path("my.plan").read_text())
    assert result.exit_code == 2
    assert "a saved plan cannot be read from a pipe" in result.stderr
