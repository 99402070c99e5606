"""`apply` is no success if a version that its manifest shares with an earlier release fails."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import grpc
import pytest

from cli.client import Client
from cli.queries import Query
from cli.rollbacks import Declared
from orb import manifest
from orb.cluster import ReleaseView, ServiceView
from orb.errors import Unavailable
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Refusal, a_release_view, a_service_view
from tests.factories import a_service_spec, an_app_spec

ERROR = "error: release {} of shop has rolled back the version of web that this manifest declares; "
OUTDATED = Refusal(
    code=grpc.StatusCode.ABORTED, error="Conflict", details="shop is at release 3", method="Apply"
)


def write(home: Path, web: int, api: int) -> Path:
    file = home / "project" / "compose.yaml"
    services = f"{{web: {{image: 'web:{web}'}}, api: {{image: 'api:{api}'}}}}"
    file.write_text(f"name: shop\nservices: {services}\n")
    return file


def described(home: Path, web: int, api: int, release: ReleaseView) -> pb.DescribeReply:
    spec = manifest.load([write(home, web, api)], environment={}).app
    return pb.DescribeReply(
        spec=to_message(spec, types_pb2.AppSpec),
        releases=[to_message(release, types_pb2.ReleaseView)],
    )


def a_rollback(number: int, restores: int) -> ReleaseView:
    return a_release_view(number, automatic=True, restores=restores, parts=("web",))


@pytest.fixture(autouse=True)
def web_has_version_2(home: Path, cluster: FakeCluster) -> None:
    cluster.first_descriptions.append(described(home, 2, 1, a_release_view(2, parts=("web",))))
    cluster.releases = [a_release_view(4)]
    cluster.services = [a_service_view()]


def errors(stderr: str) -> list[str]:
    return [line for line in stderr.splitlines() if line.startswith("error")]


@pytest.mark.parametrize(
    ("words", "web", "restores", "refused"),
    [
        pytest.param("apply", 1, 1, True, id="its version"),
        pytest.param("apply api", 1, 1, False, id="a service that it does not name"),
        pytest.param("apply", 2, 1, False, id="back to its version"),
        pytest.param("apply", 3, 2, False, id="a later version"),
    ],
)
def test_nothing_is_applied_after_the_rollback_of_a_version_of_the_manifest(
    orbctl: Orbctl,
    cluster: FakeCluster,
    home: Path,
    *,
    words: str,
    web: int,
    restores: int,
    refused: bool,
) -> None:
    cluster.description = described(home, web, 1, a_rollback(3, restores))
    cluster.refusals.append(OUTDATED)
    write(home, 2, 2)
    result = orbctl(*words.split())
    assert (result.exit_code, errors(result.stderr), len(cluster.asked("Apply"))) == (
        (1, [f"{ERROR.format(3)}nothing was applied"], 1) if refused else (0, [], 2)
    )


@pytest.mark.parametrize(("services", "code"), [((), 1), (("api",), 0)])
def test_a_saved_plan_is_refused_after_the_rollback_of_a_version_of_its_manifest(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, services: tuple[str, ...], code: int
) -> None:
    cluster.description = described(home, 1, 1, a_rollback(3, 1))
    write(home, 2, 2)
    assert orbctl("plan", *services, "-o", "my.plan").exit_code == 0
    cluster.refusals.append(OUTDATED)
    result = orbctl("apply", "my.plan")
    assert (result.exit_code, errors(result.stderr)) == (
        code,
        [f"{ERROR.format(3)}nothing was applied"] * code,
    )


def test_apply_fails_if_a_version_of_the_manifest_is_rolled_back_during_its_release(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.description = described(home, 1, 2, a_rollback(4, 1))
    write(home, 2, 2)
    result = orbctl("apply")
    assert (result.exit_code, errors(result.stderr)) == (1, [f"{ERROR.format(4)}the rest runs"])


@pytest.mark.parametrize(("web", "warnings"), [(1, 1), (2, 0)])
def test_apply_warns_if_a_person_has_undone_a_version_of_the_manifest_meanwhile(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, web: int, warnings: int
) -> None:
    cluster.description = described(home, web, 2, a_release_view(3, restores=1, parts=("web",)))
    write(home, 2, 2)
    result = orbctl("apply")
    said = "warning: release 3 of shop has undone the version of web that this manifest declares"
    assert (result.exit_code, result.stderr.count(said)) == (0, warnings)


def test_wait_names_the_other_service_that_was_rolled_back(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    write(home, 2, 2)
    mine = a_release_view(3, status="failed", current=False, parts=("api",), message="web/1 failed")
    cluster.releases = [a_rollback(4, 1), mine]
    result = orbctl("wait", "shop", "--release", "3")
    assert (result.exit_code, result.stderr) == (
        0,
        "warning: release 4 of shop rolls back web: web/1 failed\n",
    )


def test_a_release_fails_if_its_rollback_only_has_numbers_of_replicas_to_take_back(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """It has also removed a completed job, which does not return."""
    mine = a_release_view(2, status="failed", current=False, message="web/2 failed")
    cluster.releases = [
        a_release_view(3, automatic=True, restores=1, changes=("web: replicas 3 -> 1",)),
        replace(mine, changes=("seed: removed", "web: replicas 1 -> 3")),
    ]
    result = orbctl("wait", "shop", "--release", "2")
    assert (result.exit_code, errors(result.stderr)) == (
        1,
        ["error: release 2 of shop failed: web/2 failed"],
    )


async def test_apply_warns_if_it_cannot_look_for_rollbacks_after_its_release(
    capsys: pytest.CaptureFixture[str],
) -> None:
    async def describe(*_: str) -> None:
        raise Unavailable("the servers have no leader")

    declared = Declared(an_app_spec(a_service_spec()), ["web"], (), 2)
    await declared.check_after(cast("Any", SimpleNamespace(describe=describe)), "default")
    assert capsys.readouterr().err == (
        "warning: the release is done, but it is not known whether another service of this "
        "manifest was rolled back: the servers have no leader\n"
        "  → `orbctl rollout history shop` shows it\n"
    )


@pytest.mark.parametrize(
    ("later", "code"),
    [
        pytest.param([(0, False, 2), (1, False, 1)], 1, id="with a version"),
        pytest.param([(0, False, 2), (1, False, 2)], 0, id="only the version"),
        pytest.param([(0, False, 2), (1, False, 1), (3, False, 2)], 0, id="both brought back"),
        pytest.param([(1, True, 1), (0, False, 1), (2, False, 2)], 0, id="back with a version"),
    ],
)
def test_wait_fails_while_a_scaling_is_undone(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    later: list[tuple[int, bool, int]],
    code: int,
) -> None:
    history = dict(enumerate([(0, True, 2), *later], 2))

    async def services(_: Client, query: Query) -> list[ServiceView]:
        return [replace(a_service_view(), desired=history[int(query.at or 2)][2])]

    monkeypatch.setattr(Client, "services", services)
    cluster.releases = [
        a_release_view(n, restores=to, scaled=scaled, parts=("web",), current=n == max(history))
        for n, (to, scaled, _) in reversed(history.items())
    ]
    result = orbctl("wait", "shop", "--release", "2")
    error = "error: release 2 of shop was completed, but release 4 has undone it"
    assert (result.exit_code, errors(result.stderr)) == (code, [error] * code)
