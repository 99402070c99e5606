"""What a shell offers: verbs and options at once, names from the cluster."""

from dataclasses import replace
from pathlib import Path

import pytest
from click.shell_completion import ShellComplete
from click.testing import CliRunner

from cli.contexts import Context, save
from cli.main import main
from orb.cluster import EnvironmentView, FileView
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import (
    NOW,
    FakeCluster,
    a_node_view,
    a_replica_view,
    a_service_view,
)
from tests.cli.test_suggestions import use_context


def offered(*words: str) -> list[str]:
    completer = ShellComplete(main, {}, "orbctl", "_ORBCTL_COMPLETE")
    return [item.value for item in completer.get_completions(list(words[:-1]), words[-1])]


def test_verbs_are_offered() -> None:
    assert offered("de") == ["delete", "describe", "dev"]


def test_kinds_are_offered() -> None:
    assert offered("get", "re") == ["replicas", "releases"]


def test_names_come_from_the_cluster(orbctl: Orbctl, cluster: FakeCluster) -> None:
    del orbctl
    cluster.nodes = [a_node_view("n1"), a_node_view("n2")]
    cluster.services = [a_service_view(), a_service_view("worker")]
    cluster.replicas = [a_replica_view(1)]
    assert offered("drain", "") == ["n1", "n2"]
    assert offered("logs", "w") == ["web", "worker"]
    assert offered("exec", "web") == ["web/1"]
    assert offered("delete", "") == ["shop"]
    assert offered("get", "nodes", "") == ["n1", "n2"]


def test_each_command_offers_what_it_is_about(orbctl: Orbctl, cluster: FakeCluster) -> None:
    del orbctl
    cluster.nodes = [a_node_view("n1")]
    cluster.services = [a_service_view(), replace(a_service_view(), app="blog")]
    cluster.replicas = [a_replica_view(1)]
    cluster.environments = [EnvironmentView(name="prod", apps=0, services=0, created_at=NOW)]
    cluster.secrets = [
        FileView(environment="prod", app="", name=name, digest="", size_bytes=1)
        for name in ("key", "registry/example.com")
    ]
    assert offered("logs", "") == ["shop.web", "blog.web", "blog", "shop"]
    assert offered("logs", "web/") == ["web/1"]
    assert offered("scale", "shop") == ["shop.web="]
    assert offered("describe", "node", "") == ["n1"]
    assert offered("top", "nodes", "") == ["n1"]
    assert offered("get", "releases", "") == ["blog", "shop"]
    assert offered("get", "replicas", "--node", "") == ["n1"]
    assert offered("get", "--app", "b") == ["blog"]
    assert offered("status", "-e", "") == ["prod"]
    assert offered("env", "allow", "p") == ["prod"]
    assert offered("secret", "rm", "k") == ["key"]
    assert offered("registry", "logout", "") == ["example.com"]
    assert offered("server", "remove", "") == [one.name for one in cluster.status.servers]
    save(Context(name="lab", servers=("lab:7400",), certificates=Path("certs")))
    assert "lab" in offered("context", "use", "")
    assert offered("--context", "l") == offered("drain", "--context", "l") == ["lab"]


def test_apply_offers_the_services_of_the_manifest(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(home / "project")
    Path("compose.yaml").write_text("services: {web: {image: a}, db: {image: b, profiles: [x]}}")
    assert offered("apply", "") == ["db", "web", ""]
    assert offered("plan", "w") == ["web", "w"]


def test_the_cluster_named_before_the_verb_is_asked(orbctl: Orbctl, cluster: FakeCluster) -> None:
    del orbctl
    cluster.nodes = [a_node_view("n1")]
    assert offered("--context", "nonesuch", "drain", "") == []
    assert offered("drain", "") == ["n1"]


def test_without_a_cluster_nothing_is_offered(home: object) -> None:
    del home
    assert offered("drain", "") == []


def test_a_command_of_another_tool_is_no_error_while_it_is_typed() -> None:
    assert offered("run", "de") == offered("unknown", "de")


def test_the_input_of_the_terminal_is_not_read_as_a_manifest() -> None:
    with CliRunner().isolation("services: {web: {image: i}}"):
        assert offered("apply", "-f", "-", "w") == ["w"]


def test_no_warning_lands_in_the_line_that_is_being_typed(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    del orbctl
    use_context(monkeypatch)
    monkeypatch.setenv("ORB_CONTEXT", "prod")
    monkeypatch.setenv("ORB_SERVERS", "localhost:1")
    assert (offered("logs", ""), capsys.readouterr().err) == ([], "")
