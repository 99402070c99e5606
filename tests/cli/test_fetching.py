"""What `apply` and `undo` do if nodes lack the new images of replicas that stop first."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import cast
from unittest.mock import Mock

import pytest

from cli.fetching import MAY_BE_DOWN, fetch_images, question
from orb.errors import Unavailable
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.test_fetching import BUILT, PIN, new
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import (
    FakeCluster,
    Refusal,
    a_release_view,
    a_replica_view,
    a_service_view,
)
from tests.factories import a_service_spec, an_app_spec

WAITING = "fetching images before replicas stop (--no-fetch does not wait):\n  db:2 on n1\n"
BY_NAME = (
    "`orbctl undo shop SERVICE` undoes another service now, and ends a pause; then undo the rest "
    "by name too, because a plain undo would revert it\n"
)
PAUSED = (
    "release 2 is paused, so it is not rolled back automatically, and stays so if nothing is "
    "undone; `orbctl rollout resume shop` would continue it\n"
)
NOT_YET = "nothing is undone until the images are there, and Ctrl-C cancels the undo\n"
UNDO_WAITING = NOT_YET + WAITING


@pytest.fixture(autouse=True)
def lacking(cluster: FakeCluster, home: Path) -> None:
    (home / "project" / "compose.yaml").write_text("name: shop\nservices: {web: {image: 'db:2'}}")
    cluster.releases, cluster.services = [a_release_view(2)], [a_service_view()]
    cluster.replicas = [a_replica_view(1)]
    cluster.fetches = [pb.FetchImagesReply(missing=[pb.MissingImage(node="n1", image="db:2")])]


def ends(cluster: FakeCluster, *, fails: bool) -> None:
    missing = pb.MissingImage(node="n1", image="db:2", why="no room", fails_release=fails)
    cluster.fetches.append(pb.FetchImagesReply(missing=[missing], count=3, done=True))


def test_a_release_that_would_fail_is_made_only_on_request(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    ends(cluster, fails=True)
    result = orbctl("apply", "-d")
    assert (result.exit_code, cluster.asked("Apply")) == (1, [])
    assert result.stderr == WAITING + (
        "error: nothing was applied, because replicas would stop without their new image:\n"
        "  db:2 on n1: no room\n  and 2 more\n"
        "  → correct that and apply again; with --no-fetch they stop anyway\n"
    )
    assert (orbctl("apply", "--no-fetch").exit_code, len(cluster.asked("Apply"))) == (0, 1)


def test_in_doubt_it_warns_and_goes_on(orbctl: Orbctl, cluster: FakeCluster) -> None:
    ends(cluster, fails=False)
    result = orbctl("apply", "-d")
    assert (result.exit_code, result.stderr) == (
        0,
        WAITING + "warning: replicas that stop first will be down until their nodes have the new "
        "image:\n  db:2 on n1: no room\n  and 2 more\n",
    )


def test_the_json_is_as_without_a_wait(orbctl: Orbctl) -> None:
    fetched, plain = orbctl("apply", "-o", "json"), orbctl("apply", "-o", "json", "--no-fetch")
    assert json.loads(fetched.stdout) == json.loads(plain.stdout)


def test_ctrl_c_makes_no_release(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.interrupted_at = "FetchImages"
    assert (orbctl("apply").exit_code, cluster.asked("Apply")) == (130, [])


def test_an_error_of_the_server_is_shown_and_holds_up_no_release(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    refusal = Refusal(error="OrbError", details="internal error", method="FetchImages")
    cluster.refusals.append(refusal)
    result = orbctl("apply", "-d")
    warning = "warning: replicas that stop first may be down while their nodes get new images"
    assert (result.exit_code, result.stderr) == (0, f"{warning}: internal error\n")


def test_a_plan_fails_once_if_the_servers_take_no_request(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    assert orbctl("plan", "-o", "my.plan").exit_code == 0
    cluster.refusals.append(Refusal(error="StorageFull", details="the disk is full"))
    result = orbctl("apply", "-d", "my.plan")
    assert (result.exit_code, result.stderr) == (1, "error: the disk is full\n")


def test_a_plan_fetches_no_former_image_of_a_service_that_it_leaves_alone() -> None:
    base = an_app_spec(new(a_service_spec("db"), PIN), new(a_service_spec("web"), PIN))
    spec = an_app_spec(base.services[0], new(a_service_spec("web"), BUILT))
    asked = question(pb.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec)), base)
    assert [one.task.container.image_digest for one in asked.spec.services] == ["", BUILT]


def test_an_older_server_gets_the_release_without_a_warning(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.fetches = []  # it does not know the call
    result = orbctl("apply", "-d")
    assert (result.exit_code, result.stderr, len(cluster.asked("Apply"))) == (0, "", 1)


def test_a_fetch_that_breaks_off_warns_and_counts_as_a_wait(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """After a wait, `apply` looks again at what others have changed."""

    async def stream(*_: object) -> AsyncIterator[pb.FetchImagesReply]:
        yield pb.FetchImagesReply(missing=[pb.MissingImage(node="n1", image="db:2")])
        raise Unavailable("the leader has changed")

    client = Mock(channels=Mock(stream=stream))
    has_waited = asyncio.run(fetch_images(client, pb.FetchImagesRequest()))
    assert (has_waited, capsys.readouterr().err) == (
        True,
        f"{WAITING}warning: {MAY_BE_DOWN}: the leader has changed\n",
    )


def test_an_undo_that_would_fail_is_made_only_on_request(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    ends(cluster, fails=True)
    result = orbctl("undo", "shop", "1", "-d")
    assert (result.exit_code, cluster.asked("Undo")) == (1, [])
    assert result.stderr == UNDO_WAITING + (
        "error: nothing was undone, because replicas would stop without their new image:\n"
        "  db:2 on n1: no room\n  and 2 more\n"
        "  → correct that and undo again; with --no-fetch they stop anyway\n"
    )
    assert (orbctl("undo", "-d", "--no-fetch").exit_code, len(cluster.asked("Undo"))) == (0, 1)


def test_an_undo_that_has_waited_replaces_no_later_release(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    orbctl("undo", "shop", "1", "-d")
    cluster.fetches = []
    orbctl("undo", "shop", "1", "-d")
    undos = cast("list[pb.UndoRequest]", cluster.asked("Undo"))
    assert [one.expected_release for one in undos] == [2, 0]


@pytest.mark.parametrize("names", ["shop", "shop web"])
def test_an_undo_that_is_overtaken_says_what_to_do(
    orbctl: Orbctl, cluster: FakeCluster, names: str
) -> None:
    details = "shop is at release 3, not 2"
    cluster.refusals.append(Refusal(error="Conflict", details=details, method="Undo"))
    result = orbctl("undo", *names.split(), "-d")
    assert result.exit_code == 1
    assert result.stderr == UNDO_WAITING + (
        "error: nothing was undone, because another release was made meanwhile: "
        f"{details}\n  → look at `orbctl rollout history shop`; if you still want to go back, "
        f"name the release: `orbctl undo {names} RELEASE`\n"
    )


def wishes(cluster: FakeCluster) -> list[int]:
    return [one.wish for one in cast("list[pb.SteerRequest]", cluster.asked("Steer"))]


@pytest.mark.parametrize(
    ("names", "changes", "pauses"),
    [
        ("shop", {"status": "rolling"}, True),
        ("shop", {"status": "paused"}, True),
        ("shop web", {"status": "rolling"}, True),
        ("shop db", {"status": "rolling"}, False),
        ("shop", {"status": "done"}, False),
        ("shop", {"status": "rolling", "automatic": True}, False),
    ],
)
def test_an_undo_that_waits_pauses_the_bad_release(
    orbctl: Orbctl, cluster: FakeCluster, names: str, changes: dict[str, object], *, pauses: bool
) -> None:
    cluster.releases = [a_release_view(2, **changes)]
    assert orbctl("undo", *names.split(), "1", "-d").exit_code == 0
    assert (wishes(cluster), len(cluster.asked("Undo"))) == ([pb.STEERING_PAUSE] * pauses, 1)


@pytest.mark.parametrize("was_rolling", [True, False])
def test_a_release_that_is_made_just_before_the_pause_is_left_as_it_was(
    orbctl: Orbctl, cluster: FakeCluster, *, was_rolling: bool
) -> None:
    cluster.releases = [a_release_view(1, status="rolling")]  # the pause finds release 2
    cluster.changed = was_rolling
    result = orbctl("undo", "shop", "1", "-d")
    assert (wishes(cluster), result.stderr) == (
        [pb.STEERING_PAUSE, *[pb.STEERING_RESUME] * was_rolling],
        UNDO_WAITING,
    )


def test_an_undo_that_does_not_wait_pauses_nothing(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.releases, cluster.fetches = [a_release_view(2, status="rolling")], []
    assert (orbctl("undo", "shop", "1", "-d").exit_code, wishes(cluster)) == (0, [])


def test_the_release_stays_paused_if_the_images_do_not_come(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.releases = [a_release_view(2, status="rolling")]
    cluster.services.append(a_service_view("db"))
    ends(cluster, fails=True)
    result = orbctl("undo", "shop", "1", "-d")
    assert (result.exit_code, wishes(cluster)) == (1, [pb.STEERING_PAUSE])
    assert result.stderr == (
        f"{NOT_YET}  {PAUSED}  {BY_NAME}{WAITING}"
        "error: nothing was undone, because replicas would stop without their new image:\n"
        "  db:2 on n1: no room\n  and 2 more\n"
        "  → correct that and undo again; with --no-fetch they stop anyway\n"
        f"    {PAUSED}    {BY_NAME}"
    )


def test_an_undo_goes_on_if_the_pause_fails(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.releases = [a_release_view(2, status="rolling")]
    cluster.refusals.append(Refusal(error="Conflict", details="it is done", method="Steer"))
    result = orbctl("undo", "shop", "1", "-d")
    warning = "  warning: the release may go on meanwhile: it is done\n"
    assert (result.exit_code, result.stderr) == (0, NOT_YET + warning + WAITING)
