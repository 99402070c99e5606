"""A suggested command acts on the cluster and environment of the command that printed it."""

import os
import re
from pathlib import Path

import click
import pytest

from cli.contexts import Context, save
from cli.screen import Screen
from cli.suggestions import OPTIONS, in_scope, suggest_environment
from orb.cluster import EnvironmentView
from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import (
    FakeCluster,
    a_node_view,
    a_release_view,
    a_service_view,
)


def test_a_remedy_names_the_environment_of_the_command(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services = [a_service_view(environment="staging")]
    assert orbctl("describe", "shop@9", "-e", "staging").stderr == (
        "error: shop has no release 9\n"
        "  → `orbctl -e staging rollout history shop` lists what is kept\n"
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("`orbctl undo shop`", "`orbctl --context prod -e eu undo shop`"),
        ("`orbctl status`, `orbctl init`", "`orbctl --context prod status`, `orbctl init`"),
        ("`orbctl secret set a -e us`", "`orbctl --context prod secret set a -e us`"),
        ("`orbctl logs --context dev`", "`orbctl -e eu logs --context dev`"),
        ("orbctl undo", "orbctl undo"),
        ("`orbctl cordon n1`", "`orbctl --context prod cordon n1`"),
        ("`orbctl down shop`", "`orbctl --context prod -e eu down shop`"),
        ("`orbctl scale --env us a=1`", "`orbctl --context prod scale --env us a=1`"),
        ("`orbctl apply 'a -e b'`", "`orbctl --context prod -e eu apply 'a -e b'`"),
        ("`orbctl --context dev undo`", "`orbctl -e eu --context dev undo`"),
        ("`orbctl --context dev status`", "`orbctl --context dev status`"),
    ],
)
def test_only_options_that_a_command_lacks_and_uses_are_added(text: str, expected: str) -> None:
    with click.Context(click.Command("any")) as command:
        assert in_scope(text) == text
        command.meta[OPTIONS] = "prod", "eu"
        assert in_scope(text) == expected


def test_status_keeps_the_environments_of_the_servers() -> None:
    with click.Context(click.Command("status")) as command:
        command.meta[OPTIONS] = "prod", "eu"
        suggest_environment(None)
        shown = in_scope("`orbctl undo shop`")
    assert shown == "`orbctl --context prod undo shop`"


def test_a_saved_plan_brings_its_environment(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    (home / "project" / "compose.yaml").write_text("name: shop\nservices: {web: {image: app}}\n")
    assert orbctl("plan", "-e", "staging", "-o", "my.plan").exit_code == 0
    cluster.releases = [a_release_view(2, environment="staging", status="paused", paused_by="ann")]
    cluster.services = [a_service_view(environment="staging")]
    assert orbctl("apply", "my.plan").stderr.splitlines()[-1] == (
        "  → continue with `orbctl -e staging rollout resume shop`, or return to the previous "
        "release with `orbctl -e staging undo shop`"
    )


def test_a_drain_keeps_the_environments_of_the_servers(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    why = "`orbctl scale shop.db=0` stops them"
    cluster.nodes = [a_node_view("n1", tasks=1, tied_tasks=1, obstacles=(why,))]
    result = orbctl("-e", "staging", "drain", "n1", "-y")
    assert result.stderr.splitlines()[0] == f"error: n1 cannot be drained: {why}"


def test_progress_names_the_context(capsys: pytest.CaptureFixture[str]) -> None:
    with click.Context(click.Command("apply")) as command:
        command.meta[OPTIONS] = "prod", None
        Screen().draw(["`orbctl rollout promote shop`"])
        Screen().say("`orbctl drain n1`")
    assert capsys.readouterr().out == (
        "`orbctl --context prod rollout promote shop`\n`orbctl --context prod drain n1`\n"
    )


def test_a_release_names_its_environment(orbctl: Orbctl, cluster: FakeCluster) -> None:
    advice = "`orbctl undo shop 1 --with-secrets`"
    cluster.services = [a_service_view(environment="staging")]
    cluster.releases = [a_release_view(2, environment="staging", status="failed", message=advice)]
    shown = orbctl("describe", "shop@2", "-e", "staging").stdout
    assert "`orbctl -e staging undo shop 1 --with-secrets`" in shown


@pytest.mark.parametrize("words", [("undo", "shop", "1", "-y", "-d"), ("secret", "set", "key")])
def test_the_notes_of_a_change_name_its_environment(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    cluster.services = [a_service_view(environment="staging")]
    cluster.releases = [a_release_view(number, environment="staging") for number in (2, 1)]
    cluster.changes = ("`orbctl rollout resume shop`",)
    shown = orbctl(*words, "-e", "staging", given="text").stdout
    assert shown.splitlines()[-1] == "  `orbctl -e staging rollout resume shop`"


def use_context(monkeypatch: pytest.MonkeyPatch, environment: str = "") -> None:
    """Make the fake cluster that of the only context, `prod`."""
    servers, folder = (os.environ["ORB_SERVERS"],), Path(os.environ["ORB_CERTS"])
    save(Context(name="prod", servers=servers, certificates=folder, environment=environment))
    for name in ("ORB_SERVERS", "ORB_CERTS"):
        monkeypatch.delenv(name)


def suggested(output: str) -> list[str]:
    return re.findall("`(orbctl [^`]*)`", output)


def test_a_context_from_the_variable_is_named(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_context(monkeypatch)
    monkeypatch.setenv("ORB_CONTEXT", "prod")
    cluster.nodes = [a_node_view("n1")]
    assert suggested(orbctl("forget", "n1").stderr) == ["orbctl --context prod drain n1"]


def test_two_variables_that_choose_a_cluster_cause_a_warning(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_context(monkeypatch)
    monkeypatch.setenv("ORB_CONTEXT", "prod")
    monkeypatch.setenv("ORB_SERVERS", "localhost:1")
    assert orbctl("get", "nodes", "-o", "json").stderr == (
        "warning: ORB_SERVERS is ignored, because ORB_CONTEXT names prod\n"
        "  → unset the one that you do not mean\n"
    )
    assert orbctl("--context", "prod", "get", "nodes", "-o", "json").stderr == ""


def test_the_variables_of_a_cluster_are_named_if_a_context_leads_to_another(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [a_node_view("n1")]
    cluster.services = [a_service_view(environment="staging", message="`orbctl down shop`")]
    assert suggested(orbctl("forget", "n1").stderr) == ["orbctl drain n1"]
    save(Context(name="prod", servers=("localhost:1",), certificates=Path("/prod")))
    variables = " ".join(f"{name}={os.environ[name]}" for name in ("ORB_SERVERS", "ORB_CERTS"))
    shown = orbctl("forget", "n1").stderr + orbctl("ls").stdout
    assert re.findall("`([^`]*)`", shown) == [
        f"{variables} orbctl drain n1",
        f"{variables} orbctl -e staging down shop",
    ]


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("kill web", "{} orbctl restart web"),
        ("up --scale web=3", "{} orbctl scale web=3"),
        ("-f a.yaml up", "{} orbctl apply -f …"),
        ("--context prod kill web", "orbctl --context prod restart web"),
    ],
)
def test_the_variables_are_named_for_a_command_line_that_is_not_parsed(
    orbctl: Orbctl, typed: str, meant: str
) -> None:
    save(Context(name="prod", servers=("localhost:1",), certificates=Path("/prod")))
    variables = " ".join(f"{name}={os.environ[name]}" for name in ("ORB_SERVERS", "ORB_CERTS"))
    message, remedy = orbctl(*typed.split()).stderr.splitlines()
    assert "ORB_" not in message
    assert re.findall("`([^`]*)`", remedy) == [meant.format(variables)]


@pytest.mark.parametrize(
    ("implied", "options", "own", "expected"),
    [
        ("", (), "default", "orbctl down shop"),
        ("", (), "staging", "orbctl -e staging down shop"),
        ("", ("--context", "prod"), "default", "orbctl --context prod down shop"),
        ("staging", ("-e", "default"), "default", "orbctl -e default down shop"),
    ],
)
def test_a_row_of_a_list_names_its_cluster_and_environment(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    *,
    implied: str,
    options: tuple[str, ...],
    own: str,
    expected: str,
) -> None:
    use_context(monkeypatch, implied)
    cluster.services = [a_service_view(environment=own, message="`orbctl down shop`")]
    assert suggested(orbctl("ls", *options).stdout) == [expected]


@pytest.mark.parametrize(
    ("environment", "expected"),
    [("default", "orbctl -e default scale shop.db=0"), ("staging", "orbctl scale shop.db=0")],
)
def test_a_drain_names_the_only_environment_if_the_context_has_another(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    environment: str,
    expected: str,
) -> None:
    use_context(monkeypatch, "staging")
    cluster.environments = [
        EnvironmentView(name=environment, apps=1, services=1),
        EnvironmentView(name="unused", apps=0, services=0),
    ]
    why = "`orbctl scale shop.db=0` stops them"
    cluster.nodes = [a_node_view("n1", tasks=1, tied_tasks=1, obstacles=(why,))]
    assert suggested(orbctl("drain", "n1", "-y").stderr)[0] == expected


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("up --force-recreate -e eu --context=prod", "orbctl --context prod -e eu restart web"),
        ("--context prod --env eu kill web", "orbctl --context prod -e eu restart web"),
        ("-e us kill web -eeu", "orbctl -e eu restart web"),
        ("kill web -e A=b -- -e eu", "orbctl restart web"),
    ],
)
def test_the_alternative_to_a_word_of_compose_keeps_the_options(
    orbctl: Orbctl, line: str, expected: str
) -> None:
    error, remedy = orbctl(*line.split()).stderr.splitlines()
    assert ("-e" in error, suggested(remedy)) == (False, [expected])


@pytest.mark.parametrize(
    ("line", "options"),
    [
        ("-e eu run --rm web sh -ec true", "-e eu "),
        ("-e eu run web -e us", "-e eu "),
        ("-e eu run -e DEBUG web env", "-e eu "),
        ("run web kubectl --context other get pods", ""),
        ("run --rm --context=prod web grep -e us log", "--context prod "),
        ("exec -d -u root -e eu web grep -e us log", "-e eu "),
        ("-e eu compose exec web sh -eu script", "-e eu "),
        ("service create --name web app sh -ec true", ""),
        ("-e run kill web db --context prod", "--context prod -e run "),
        ("kill run web -e eu", "-e eu "),
    ],
)
def test_the_words_for_a_container_choose_no_cluster_or_environment(
    orbctl: Orbctl, line: str, options: str
) -> None:
    remedy = orbctl(*line.split()).stderr.splitlines()[-1]
    assert set(re.findall(r"`orbctl ((?:-\S+ \S+ )*)", remedy)) == {options}


def test_the_status_lists_the_services_once(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_context(monkeypatch, "staging")
    assert orbctl("status").exit_code == 0
    assert cluster.asked("Get").count(pb.GetRequest(kind="KIND_SERVICES")) == 1


def test_a_new_manifest_is_named_unless_it_is_the_one_of_the_folder(orbctl: Orbctl) -> None:
    new = ("new", "--name", "shop", "--image", "app", "--port", "none")
    assert [suggested(orbctl(*new, *more).stderr) for more in ((), ("-f", "a b.yaml"))] == [
        ["orbctl config", "orbctl apply"],
        ["orbctl config -f 'a b.yaml'", "orbctl apply -f 'a b.yaml'"],
    ]
