"""A suggested command acts on the cluster and environment of the command that printed it."""

from pathlib import Path

import click
import pytest

from cli.screen import Screen
from cli.suggestions import OPTIONS, in_scope, suggest_environment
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
