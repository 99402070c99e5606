"""`orbctl undo` and `orbctl rollout`: whose release is meant, and what is asked of the servers."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import grpc
import pytest

from cli.formatting import now
from orb.cluster import RolloutView
from orb.ids import Millis
from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import (
    FakeCluster,
    Refusal,
    a_node_view,
    a_release_view,
    a_service_view,
    an_event_view,
)
from tests.cli.test_new import Terminal


@pytest.fixture(autouse=True)
def apps(cluster: FakeCluster) -> None:
    """Two of them."""
    cluster.services = [a_service_view(), replace(a_service_view(), app="blog")]
    cluster.releases = [a_release_view(2), a_release_view(1, current=False)]


def undone(cluster: FakeCluster) -> list[tuple[str, int | None]]:
    requests = [one for one in cluster.asked("Undo") if isinstance(one, pb.UndoRequest)]
    return [(one.app.app, one.release if one.HasField("release") else None) for one in requests]


@pytest.mark.parametrize(
    ("words", "meant"),
    [
        (("shop",), ("shop", None)),
        (("shop", "1"), ("shop", 1)),
        (("shop@1",), ("shop", 1)),
        (("blog.web",), ("blog", None)),
    ],
)
def test_an_undo_names_an_app_and_maybe_a_release(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...], meant: tuple[str, int | None]
) -> None:
    assert orbctl("undo", *words, "-d").exit_code == 0
    assert undone(cluster) == [meant]


@pytest.mark.parametrize(
    ("words", "meant"),
    [
        (("shop", "web"), (["shop.web"], None)),
        (("shop", "web", "shop.db", "3"), (["shop.web", "shop.db"], 3)),
        (("shop@3", "web"), (["shop.web"], 3)),
        (("blog.web", "db"), (["blog.web", "blog.db"], None)),
    ],
)
def test_an_undo_of_services_names_them_after_their_app(
    orbctl: Orbctl,
    cluster: FakeCluster,
    words: tuple[str, ...],
    meant: tuple[list[str], int | None],
) -> None:
    assert orbctl("undo", *words, "-d").exit_code == 0
    [request] = cluster.asked("Undo")
    assert isinstance(request, pb.UndoRequest)
    names = [f"{one.app}.{one.service}" for one in request.services]
    assert (names, request.release if request.HasField("release") else None) == meant
    assert not request.HasField("app"), "older servers would undo all of it"


def test_servers_that_undo_only_whole_apps_are_called_too_old(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    code, said = grpc.StatusCode.NOT_FOUND, "there is no app "
    refusal = Refusal(code=code, error="NotFound", details=said, method="Undo")
    cluster.refusals.append(refusal)
    result = orbctl("undo", "shop", "web", "-d")
    assert (result.exit_code, result.stderr.splitlines()) == (
        1,
        [
            "error: the servers are too old to undo single services",
            "  → upgrade them, or undo the whole app",
        ],
    )


def test_an_undo_can_be_undone_and_so_never_asks(orbctl: Orbctl, cluster: FakeCluster) -> None:
    assert orbctl("undo", "shop", "-d", given="").exit_code == 0
    assert orbctl("undo", "shop", "-y", "-d", given="").exit_code == 0
    assert undone(cluster) == [("shop", None), ("shop", None)]


def test_what_an_undo_would_do_can_be_seen_first(orbctl: Orbctl, cluster: FakeCluster) -> None:
    result = orbctl("undo", "shop", "1", "--plan")
    assert result.stdout == "my-app: nothing would change, release 1 is current\n"
    [request] = cluster.asked("Plan")
    assert isinstance(request, pb.PlanRequest)
    assert (request.undo.app.app, request.undo.release) == ("shop", 1)
    assert undone(cluster) == []


def test_without_a_name_the_app_of_the_manifest_here_is_meant(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    result = orbctl("undo", "-d")
    assert result.exit_code == 2
    assert "there are 2 apps: blog, shop" in result.stderr
    Path("compose.yaml").write_text("name: shop\nservices: {web: {image: app:v1}}\n")
    assert orbctl("undo", "-d").exit_code == 0
    assert orbctl("undo", "1", "-d").exit_code == 0
    assert undone(cluster) == [("shop", None), ("shop", 1)]


def test_a_service_that_several_apps_have_is_that_of_the_manifest_here(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    orbctl("describe", "web")
    Path("compose.yaml").write_text("name: shop\nservices: {web: {image: app:v1}}\n")
    orbctl("describe", "web")
    orbctl("logs", "web/2")
    orbctl("exec", "web", "--", "true")
    names = [one.name for one in cluster.asked("Describe") if isinstance(one, pb.DescribeRequest)]
    names += [one.name for one in cluster.asked("Logs") if isinstance(one, pb.LogsRequest)]
    names += [one.start.name for one in cluster.asked("Exec") if isinstance(one, pb.ExecInput)]
    assert names == ["web", "shop.web", "shop.web/2", "shop.web"]


def test_a_scale_and_an_undo_go_by_the_manifest_here_too(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    assert orbctl("scale", "web=3", "-d").exit_code == 2
    Path("compose.yaml").write_text("name: shop\nservices: {web: {image: app:v1}}\n")
    assert orbctl("scale", "web=3", "-d").exit_code == 0
    assert orbctl("undo", "web", "-d").exit_code == 0
    [scaled] = cluster.asked("Scale")
    assert isinstance(scaled, pb.ScaleRequest)
    assert (scaled.service.app, undone(cluster)) == ("shop", [("shop", None)])


def test_an_app_that_only_the_manifest_here_knows_is_not_taken_for_another(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services = [a_service_view()]
    Path("compose.yaml").write_text("name: mail\nservices: {web: {image: app:v1}}\n")
    result = orbctl("undo", "-d")
    assert result.exit_code == 1
    assert (
        "the app 'mail' of the manifest in this folder is not in the environment" in result.stderr
    )
    assert undone(cluster) == []


def test_the_history_is_whole_unless_less_is_asked_for(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    orbctl("rollout", "history", "shop")
    orbctl("rollout", "history", "shop", "--limit", "3")
    asked = [one for one in cluster.asked("Get") if isinstance(one, pb.GetRequest)]
    limits = [one.limit for one in asked if one.kind == pb.KIND_RELEASES]
    assert limits == [5_000, 3], "the servers show 20 to who names no number"


def test_the_words_of_other_tools_are_understood(orbctl: Orbctl, cluster: FakeCluster) -> None:
    assert orbctl("rollout", "undo", "shop", "-d").exit_code == 0
    assert undone(cluster) == [("shop", None)]
    assert orbctl("releases", "shop").stdout.startswith("shop@2 (current)")
    assert orbctl("restart", "shop", "-d").exit_code == 0
    assert len(cluster.asked("Restart")) == 1


def test_a_rollout_is_steered(orbctl: Orbctl, cluster: FakeCluster) -> None:
    assert orbctl("rollout", "pause", "shop").stdout.startswith("release 2 of shop is paused")
    assert orbctl("rollout", "resume", "shop", "-d").stdout.startswith(
        "release 2 of shop continues"
    )
    assert orbctl("rollout", "promote", "shop").stdout == "release 2 of shop is promoted: web\n"
    wishes = [one.wish for one in cluster.asked("Steer") if isinstance(one, pb.SteerRequest)]
    assert wishes == [pb.STEERING_PAUSE, pb.STEERING_RESUME, pb.STEERING_PROMOTE]


def test_only_the_expected_release_is_promoted(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.releases = [a_release_view(number=2)]
    refused = orbctl("rollout", "promote", "shop", "--expect", "1")
    assert refused.exit_code == 1
    assert refused.stderr == (
        "error: shop is at release 2, not 1\n"
        "  → see what has changed with `orbctl rollout history shop`\n"
    )
    assert orbctl("rollout", "promote", "shop", "--expect", "2").exit_code == 0
    assert [one.expected_release for one in cluster.asked("Steer")] == [2]


WEB_STEP = RolloutView(
    environment="default", app="shop", service="web", release=2, status="rolling", phase="",
    desired=2, updated=1, old=2, step=1,
)  # fmt: skip


@pytest.mark.parametrize("options", [(), ("--all",)])
@pytest.mark.parametrize(
    ("name", "step", "said"),
    [
        ("shop.web", 1, "warning: web cannot be promoted alone: this also promotes pay\n"),
        ("shop.web", 0, ""),
        ("shop", 1, ""),
    ],
)
def test_a_script_that_promotes_a_service_is_told_of_other_steps(
    orbctl: Orbctl, cluster: FakeCluster, options: tuple[str, ...], name: str, step: int, said: str
) -> None:
    cluster.rollouts = [WEB_STEP, replace(WEB_STEP, service="pay", step=step)]
    result = orbctl("rollout", "promote", name, *options)
    assert (result.exit_code, result.stderr, len(cluster.asked("Steer"))) == (0, said, 1)


@pytest.mark.parametrize(("answer", "then"), [("n\n", (1, 0)), ("y\n", (0, 1))])
def test_a_person_is_asked_before_the_steps_of_other_services_are_approved(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    answer: str,
    then: tuple[int, int],
) -> None:
    stream = SimpleNamespace(isatty=lambda: True)
    terminal = SimpleNamespace(stdin=stream, stderr=stream)
    for module in ("cli.side_effects", "cli.scope"):
        monkeypatch.setattr(f"{module}.sys", terminal)
    cluster.rollouts = [WEB_STEP, replace(WEB_STEP, service="pay")]
    result = orbctl("rollout", "promote", "shop.web", given=answer)
    assert (result.exit_code, len(cluster.asked("Steer"))) == then
    assert "this also promotes pay. Continue?" in result.stderr
    unasked = orbctl("rollout", "promote", "shop.web", "-y")
    assert (unasked.exit_code, unasked.stderr) == (0, "")


def test_a_scale_that_is_refused_halfway_prints_no_text_in_place_of_json(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.refusals.append(Refusal(error="Conflict", details="no", method="Scale", after=1))
    result = orbctl("scale", "shop.web=1", "blog.web=1", "-o", "json")
    assert (result.exit_code, result.stdout) == (1, "")
    assert result.stderr.startswith("shop: release ")


@pytest.mark.parametrize(
    ("failed", "more"), [("db/1", "; db has failed and is tried again"), ("web/1", "")]
)
def test_resuming_a_service_says_that_it_resumes_all(
    orbctl: Orbctl, cluster: FakeCluster, failed: str, more: str
) -> None:
    cluster.releases = [a_release_view(2, status="paused", failed_replica=failed)]
    result = orbctl("rollout", "resume", "shop.web", "-d")
    said = f"this resumes all services of shop, not only web{more}\n"
    assert (result.exit_code, result.stderr) == (0, said)


def test_an_undo_names_a_service_that_the_app_lacks(orbctl: Orbctl) -> None:
    said = "shop has no service wbe now, only web\n"
    assert orbctl("undo", "shop", "wbe", "-d").stderr.startswith(said)


def test_services_as_declared_earlier_have_counts_and_nothing_that_runs(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services = [a_service_view(ready=0, message="as declared by release 1")]
    assert orbctl("get", "services", "--at", "1").stdout.splitlines() == [
        "APP   SERVICE  MODE        REPLICAS  RELEASE  IMAGE   PORTS",
        "shop  web      replicated  3         1        app:v1  8080:80",
    ]


def test_a_release_is_described_by_the_name_that_lists_give_it(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    assert orbctl("describe", "shop@1").exit_code == 0
    *_, request = cluster.asked("Get")
    assert isinstance(request, pb.GetRequest)
    assert (request.kind, request.app, request.name) == (pb.KIND_RELEASES, "shop", "1")


def test_wait_stays_for_the_app_of_the_manifest_here(orbctl: Orbctl) -> None:
    assert orbctl("wait").exit_code == 2, "there are two apps, and none is named"
    Path("compose.yaml").write_text("name: shop\nservices: {web: {image: app:v1}}\n")
    result = orbctl("wait")
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (
        0,
        "done: shop is at release 2 (web 3/3 ready)",
    )


def test_a_timeout_of_zero_finds_that_the_work_is_done(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [a_node_view("n1", tasks=0)]
    commands = (("wait", "shop"), ("drain", "n1", "-y"))
    assert [orbctl(*words, "--timeout", "0s").exit_code for words in commands] == [0, 0]


def test_a_timeout_of_zero_also_looks_at_the_release_that_continues(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With `=` the clock is real, so the first look takes some time."""
    monkeypatch.setattr("cli.scope.ONE_LOOK_S", 60.0)
    cluster.releases = [
        a_release_view(3, changes=("web: replicas 2 -> 3",)),
        a_release_view(2, status="superseded", current=False),
    ]
    result = orbctl("wait", "shop", "--release", "2", "--timeout=0s")
    assert (result.exit_code, result.stderr) == (0, "")


def test_two_people_who_undo_at_once_do_not_bring_the_bad_release_back(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    undo = a_release_view(3, restores=1, author="user:ann", time=now())
    cluster.releases = [undo, *cluster.releases]
    result = orbctl("undo", "shop", "-d", given=Terminal(b"n\n"))
    assert result.exit_code == 1
    assert "user:ann has just returned shop to release 1" in result.stderr
    assert undone(cluster) == []
    assert orbctl("undo", "shop", "-y", "-d").exit_code == 0
    assert orbctl("undo", "shop", "2", "-d").exit_code == 0
    cluster.releases[0] = replace(undo, time=Millis(now() - 300_000))
    assert orbctl("undo", "shop", "-d", given=Terminal()).exit_code == 0
    assert undone(cluster) == [("shop", None), ("shop", 2), ("shop", None)]
    assert [one.expected_release for one in cluster.asked("Undo")] == [3, 0, 3]


@pytest.mark.parametrize(
    ("fields", "flags", "said"),
    [
        ({"restores": 1}, (), "This reverts that."),
        ({}, (), "This brings release 3 back, or goes back further."),
        ({"restores": 2, "automatic": True}, ("-y",), "This goes back further."),
    ],
)
def test_a_script_that_undoes_again_gets_a_warning(orbctl, cluster, fields, flags, said) -> None:
    """The `undo` of 0.1 never asked."""
    cluster.services = [a_service_view()]
    cluster.releases = [a_release_view(4, time=now(), **fields)]
    cluster.plans_of_undo = {3: replace(cluster.plan, changed=True)}
    result = orbctl("undo", "shop", "-d", *flags)
    assert (result.exit_code, undone(cluster)) == (0, [("shop", None)])
    assert result.stderr.startswith("warning: ")
    assert said in result.stderr


@pytest.mark.parametrize("flags", [(), ("--with-secrets",)])
def test_an_impossible_undo_promises_nothing(orbctl, cluster, flags) -> None:
    cluster.services, cluster.releases = [a_service_view()], [a_release_view(3, time=now())]
    cluster.plans_of_undo = {2: replace(cluster.plan, changed=True)}
    cluster.refusals.append(Refusal(error="Conflict", details="none", method="Plan", after=2))
    result = orbctl("undo", "shop", "-d", *flags)
    assert (result.exit_code, result.stderr, undone(cluster)) == (1, "error: none\n", [])
    assert cluster.asked("Plan")[-1].undo.with_secrets == bool(flags)


def test_an_undo_right_after_an_automatic_rollback_asks(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """`orbctl apply || orbctl undo` must not go one release too far."""
    back = a_release_view(4, restores=2, automatic=True, time=now())
    cluster.releases = [back, *cluster.releases]
    result = orbctl("undo", "shop", "-d")
    assert result.exit_code == 1
    assert "Orb has already returned to release 2. This goes back further" in result.stderr
    assert undone(cluster) == []
    assert orbctl("undo", "shop", "-y", "-d").exit_code == 0
    cluster.releases[0] = replace(back, time=Millis(now() - 300_000))
    assert orbctl("undo", "shop", "-d").exit_code == 0
    assert undone(cluster) == [("shop", None), ("shop", None)]


@pytest.mark.parametrize("automatic", [True, False])
@pytest.mark.parametrize(
    ("status", "kind", "age_ms", "asks"),
    [
        ("rolling", "release.made", 600_000, True),
        ("done", "release.done", 0, True),
        ("paused", "release.paused", 0, True),
        ("done", "release.done", 300_000, False),
        ("done", "task.ready", 0, False),
    ],
)
def test_an_undo_asks_until_two_minutes_after_the_end_of_a_slow_return(
    orbctl: Orbctl,
    cluster: FakeCluster,
    *,
    automatic: bool,
    status: str,
    kind: str,
    age_ms: int,
    asks: bool,
) -> None:
    """`apply` waits for the rollback, so `orbctl apply || orbctl undo` comes after its end."""
    began = now() - 600_000
    back = a_release_view(4, restores=2, automatic=automatic, status=status, time=began)
    cluster.releases = [back, *cluster.releases]
    cluster.events = [an_event_view(kind=kind, time=now() - age_ms)]
    result = orbctl("undo", "shop", "-d", given=Terminal(b"n\n"))
    assert (result.exit_code, undone(cluster)) == ((1, []) if asks else (0, [("shop", None)]))


def test_an_undo_does_not_ask_because_an_old_rollback_continues_a_canary(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    back = a_release_view(4, restores=2, automatic=True, status="rolling", time=now() - 600_000)
    cluster.releases = [back, *cluster.releases]
    cluster.rollouts = [
        RolloutView(
            environment="default",
            app="shop",
            service="web",
            release=4,
            status="rolling",
            phase="step 1 of 2",
            desired=2,
            updated=1,
            old=2,
            step=1,
        )
    ]
    assert (orbctl("undo", "shop", "-d", given=Terminal()).exit_code, undone(cluster)) == (
        0,
        [("shop", None)],
    )


def test_an_undo_asks_after_somebody_has_applied_the_old_version_again(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """Ann applies release 2 again as 3 is bad; Bob, who undoes 3 as well, would get 3 or 1."""
    cluster.services = [a_service_view()]
    cluster.releases = [a_release_view(4, author="user:ann", time=now())]
    cluster.plans_of_undo = {3: replace(cluster.plan, changed=True)}
    result = orbctl("undo", "shop", "-d", given=Terminal(b"n\n"))
    assert result.exit_code == 1
    assert (
        "user:ann has just replaced release 3 of shop with the version before it" in result.stderr
    )
    assert "This brings release 3 back, or goes back further." in result.stderr
    assert undone(cluster) == []
    assert orbctl("undo", "shop", "-y", "-d").exit_code == 0
    cluster.plans_of_undo = {}  # release 4 has only started tasks anew
    assert orbctl("undo", "shop", "-d", given=Terminal()).exit_code == 0


@pytest.mark.parametrize(
    ("flags", "changing", "has_terminal", "expected"),
    [
        ((), [0], True, (1, True, 0)),
        ((), [0], False, (0, True, 1)),
        (("-y",), [0], True, (0, True, 1)),
        (("--with-secrets",), [0], True, (0, False, 1)),
        (("2",), [0], True, (0, False, 1)),
        ((), [0, 3], True, (0, False, 1)),  # servers of 0.1 restore the secret
        ((), [], True, (0, False, 1)),
    ],
)
def test_an_undo_says_that_it_skips_a_changed_secret(
    orbctl, cluster, flags, changing, has_terminal, expected
) -> None:
    cluster.services = [a_service_view()]
    cluster.releases = [a_release_view(4, parts=("secret key", "web"))]
    cluster.plans_of_undo = dict.fromkeys(changing, replace(cluster.plan, changed=True))
    result = orbctl("undo", "shop", *flags, "-d", given=Terminal(b"n\n") if has_terminal else None)
    is_told = "The last release of shop only changed the secret key" in result.stderr
    assert (result.exit_code, is_told, len(undone(cluster))) == expected


@pytest.mark.parametrize("names", ["shop", "shop web", "shop db"])
def test_an_undo_names_the_release_with_the_old_secret_to_its_users(orbctl, cluster, names) -> None:
    cluster.services = [a_service_view(), replace(a_service_view(), name="db")]
    cluster.releases = [a_release_view(4, parts=("secret key", "web"))]
    cluster.plans_of_undo = {0: replace(cluster.plan, changed=True)}
    result = orbctl("undo", *names.split(), "-d")
    assert result.exit_code == 0
    if names == "shop db":
        assert "secret" not in result.stderr
    else:
        assert f"`orbctl undo {names} 3 --with-secrets`" in result.stderr
        others = "apps" if names == "shop" else "services"
        assert f"but not for other {others} that use it" in result.stderr


def test_a_command_in_a_question_has_the_environment(orbctl, cluster) -> None:
    cluster.services = [replace(a_service_view(), environment="prod")]
    cluster.releases = [replace(a_release_view(4, parts=("secret key",)), environment="prod")]
    cluster.plans_of_undo = {0: replace(cluster.plan, changed=True)}
    result = orbctl("-e", "prod", "undo", "shop", given=Terminal(b"n\n"))
    assert "`orbctl -e prod undo shop 3 --with-secrets`" in result.stderr


def test_an_undo_of_a_service_says_that_it_skips_a_certificate(
    orbctl, cluster, monkeypatch
) -> None:
    async def plan_undo(
        _client, _environment, _app, release, *, with_secrets=False, services=(), **_
    ):
        return replace(cluster.plan, changed=bool(services) and (with_secrets or not release))

    monkeypatch.setattr("cli.client.Client.plan_undo", plan_undo)
    cluster.services = [a_service_view()]
    cluster.releases = [a_release_view(4, parts=("secret cert",))]
    assert "`orbctl undo shop web 3 --with-secrets`" in orbctl("undo", "shop", "web", "-d").stderr


@pytest.mark.parametrize(
    ("status", "warns"), [("rolling", True), ("superseded", True), ("done", False)]
)
def test_a_pause_warns_if_it_stops_a_rollback(orbctl, cluster, status, warns) -> None:
    cluster.services = [a_service_view()]
    later = [] if status == "rolling" else [a_release_view(4, status="rolling", current=True)]
    cluster.releases = [*later, a_release_view(3, status=status, automatic=True, current=not later)]
    result = orbctl("rollout", "pause", "shop")
    assert (result.exit_code, "the automatic rollback 3" in result.stderr) == (0, warns)
