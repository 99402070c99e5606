"""A suggested command acts on the cluster and environment of the command that printed it."""

import click
import pytest

from cli.suggestions import OPTIONS, in_scope
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_service_view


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
        shown = in_scope("`orbctl undo shop`", has_environments=True)
    assert shown == "`orbctl --context prod undo shop`"
