"""A command never acts on another app or cluster than the person means."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from cli.queries import Declined
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_service_view

CHANGES = ("Undo", "Restart", "Steer", "Delete", "Scale", "Apply")


@pytest.mark.parametrize(
    "words",
    [
        ("undo", ""),
        ("undo", "", "3"),
        ("rollout", "restart", ""),
        ("rollout", "pause", ""),
        ("delete", "", "-y"),
        ("wait", ""),
        ("--context", "", "undo", "shop"),
        ("undo", "shop", "--context", ""),
        ("apply", "-f", "", "-d"),
        ("apply", "-p", "", "-d"),
    ],
)
def test_a_variable_of_the_shell_that_is_not_set_does_not_stand_for_what_is_here(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, words: tuple[str, ...]
) -> None:
    cluster.services = [a_service_view()]
    (home / "project/compose.yaml").write_text("name: shop\nservices: {web: {image: i}}\n")
    assert orbctl(*words).exit_code == 2
    assert [call for call in CHANGES if cluster.asked(call)] == []


@pytest.mark.parametrize("words", ["down -y", "up -d", "undo -d", "restart -d", "scale web=0 -d"])
@pytest.mark.parametrize("variables", ["", "PREVIEW="])
def test_a_name_that_variables_leave_empty_does_not_stand_for_the_folder(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, words: str, variables: str
) -> None:
    cluster.services = [a_service_view(app="project")]
    (home / "project/compose.yaml").write_text("name: ${PREVIEW}\nservices: {web: {image: i}}\n")
    (home / "project/.env").write_text(variables)
    result = orbctl(*words.split())
    assert result.exit_code == 2
    assert "`name` is empty once its variables are inserted" in result.stderr
    assert [call for call in CHANGES if cluster.asked(call)] == []


def test_exec_does_not_take_a_service_that_is_declared_here_for_an_app_of_that_name(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view("postgres", app="db")]
    (home / "project/compose.yaml").write_text("name: shop\nservices: {db: {image: i}}\n")
    result = orbctl("exec", "db", "dropdb", "shop")
    assert (result.exit_code, cluster.asked("Exec")) == (2, [])
    assert "write shop.db for the service" in result.stderr


@pytest.mark.parametrize(
    ("services", "name", "warns"),
    [
        ("db web", "shop", True),
        ("db web", "web", False),
        ("web", "shop", False),
        ("db shop", "shop", False),
    ],
)
def test_exec_warns_if_the_name_of_an_app_leaves_the_service_open(
    orbctl: Orbctl, cluster: FakeCluster, services: str, name: str, *, warns: bool
) -> None:
    cluster.services = [a_service_view(one) for one in services.split()]
    result = orbctl("exec", name, "true")
    assert (len(cluster.asked("Exec")), "shop is an app" in result.stderr) == (1, warns)


def test_an_empty_name_narrows_no_list(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view(), a_service_view("db")]
    assert orbctl("get", "services", "").stdout == orbctl("get", "services").stdout


@pytest.mark.parametrize(
    "words", [("scale", "web=0"), ("undo", "web"), ("rollout", "restart", "web"), ("logs", "web")]
)
def test_a_service_that_is_declared_here_is_not_taken_for_that_of_another_app(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, words: tuple[str, ...]
) -> None:
    cluster.services = [a_service_view()]
    (home / "project/compose.yaml").write_text("name: blog\nservices: {web: {image: i}}\n")
    result = orbctl(*words)
    assert result.exit_code == 1
    assert "'web' of 'blog', whose manifest is here, is not in the environment" in result.stderr
    assert "another environment is -e ENV; write shop.web for the service of shop" in result.stderr
    assert [call for call in CHANGES if cluster.asked(call)] == []


def test_a_service_that_is_not_declared_here_is_found_in_the_only_app_that_has_it(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view()]
    (home / "project/compose.yaml").write_text("name: blog\nservices: {db: {image: i}}\n")
    result = orbctl("scale", "web=2", "-d")
    assert (result.exit_code, len(cluster.asked("Scale"))) == (0, 1)
    assert result.stderr.count("this concerns shop.web: blog, whose manifest is here, has no") == 1


UNREADABLE = {
    "services: {web: {image: 'i:${TAG:?}'}}": (1, "'web' of 'blog', whose manifest is here"),
    "services: {web: ": (2, "'web' may be that of the manifest here, which cannot be read"),
}


@pytest.mark.parametrize("text", UNREADABLE)
@pytest.mark.parametrize("words", ["scale web=0", "undo web", "rollout restart web", "exec web x"])
def test_what_is_wrong_with_the_manifest_here_leads_to_no_other_app(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, words: str, text: str
) -> None:
    cluster.services = [a_service_view()]
    (home / "project/compose.yaml").write_text(f"name: blog\n{text}\n")
    result = orbctl(*words.split())
    code, why = UNREADABLE[text]
    assert (result.exit_code, why in result.stderr) == (code, True)
    assert [call for call in (*CHANGES, "Exec") if cluster.asked(call)] == []


def test_a_variable_that_is_not_set_here_does_not_hide_whose_manifest_it_is(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view(), a_service_view(app="blog")]
    (home / "project/compose.yaml").write_text(
        "name: shop\nservices: {web: {image: 'i:${TAG:?}'}}\n"
    )
    assert orbctl("scale", "web=2", "-d").exit_code == 0
    assert [one.service.app for one in cluster.asked("Scale")] == ["shop"]


@pytest.mark.parametrize(
    "words", [("undo",), ("rollout", "restart"), ("rollout", "pause"), ("down", "-y")]
)
def test_a_service_that_is_declared_here_is_not_taken_for_an_app_of_that_name(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, words: tuple[str, ...]
) -> None:
    cluster.services = [a_service_view(), a_service_view(app="web", name="api")]
    (home / "project/compose.yaml").write_text("name: shop\nservices: {web: {image: i}}\n")
    result = orbctl(*words, "web")
    assert result.exit_code == 2
    assert "'web' may be the app web, or the service web of shop" in result.stderr
    assert [call for call in CHANGES if cluster.asked(call)] == []


@pytest.mark.parametrize("words", ["rollout history web", "rollout pause web", "restart web -d"])
def test_a_script_reaches_an_app_beside_a_manifest_that_does_not_run(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, words: str
) -> None:
    cluster.services = [a_service_view(app="web", name="api")]
    (home / "project/compose.yaml").write_text("services: {web: {image: i}, db: {image: d}}\n")
    result = orbctl(*words.split())
    assert "warning: this concerns the app web, not the service web of" in result.stderr
    assert result.exit_code == 0


def test_the_service_of_an_unnamed_manifest_is_shown_under_another_name(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view()]
    (home / "project/compose.yaml").write_text("services: {web: {image: i}}\n")
    result = orbctl("logs", "web")
    assert "this shows shop.web: there is no app project of this folder" in result.stderr
    assert (result.exit_code, orbctl("scale", "web=0").exit_code) == (0, 1)


def test_the_name_of_an_app_is_not_taken_for_a_release_of_the_app_here(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view(), a_service_view(app="12")]
    (home / "project/compose.yaml").write_text("name: shop\nservices: {web: {image: i}}\n")
    result = orbctl("undo", "12", "-d")
    assert (result.exit_code, cluster.asked("Undo")) == (2, [])
    assert "'12' may be the app 12, or release 12 of another app" in result.stderr
    for words in ("11", "12 1", "shop 12"):
        assert orbctl("undo", *words.split(), "-d").exit_code == 0
    assert [one.app.app for one in cluster.asked("Undo")] == ["shop", "12", "shop"]


def test_an_undo_needs_no_file_of_secrets(orbctl: Orbctl, cluster: FakeCluster, home: Path) -> None:
    """Whose manifest it is can be told without them, and they are not in the repository."""
    cluster.services = [a_service_view(), a_service_view(app="blog")]
    (home / "project/compose.yaml").write_text(
        "name: shop\nservices: {web: {image: i, secrets: [key]}}\nsecrets: {key: {file: key.txt}}\n"
    )
    assert orbctl("undo", "-d").exit_code == 0
    assert [one.app.app for one in cluster.asked("Undo")] == ["shop"]


def test_a_delete_without_a_name_means_the_app_of_this_folder_and_never_the_only_one(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view()]
    refused = orbctl("down", "-y")
    assert (refused.exit_code, cluster.asked("Delete")) == (2, [])
    assert "this folder has no manifest that says which app is meant" in refused.stderr

    (home / "project/compose.yaml").write_text("name: shop\nservices: {web: {image: i}}\n")
    assert orbctl("down", "-y").stdout == "shop is deleted; 0 tasks told to stop\n"


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("shop-web-1", "shop.web/1"),
        ("shop_web_12", "shop.web/12"),
        ("shop_web.2", "shop.web/2"),
        ("web-2", "web-2"),
        ("shop-db-1", "shop-db-1"),
    ],
)
def test_names_of_containers_stand_for_replicas(
    orbctl: Orbctl, cluster: FakeCluster, name: str, meant: str
) -> None:
    cluster.services = [a_service_view(), a_service_view("web-2")]
    orbctl("logs", name)
    assert [one.name for one in cluster.asked("Logs")] == [meant]


def test_logs_without_a_name_are_those_of_the_app_whose_manifest_is_here(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view(), a_service_view("db"), a_service_view(app="blog")]
    (home / "project/compose.yaml").write_text("name: shop\nservices: {web: {image: i}}\n")
    orbctl("logs", "-f")
    assert [one.name for one in cluster.asked("Logs")] == ["shop"]


def test_logs_without_a_name_never_leave_out_a_service(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services = [a_service_view("shop"), a_service_view("db")]
    assert "upgrade the servers, or name a service: db, shop" in orbctl("logs").stderr
    upgraded = (replace(one, version="0.2.0") for one in cluster.status.servers)
    cluster.status = replace(cluster.status, servers=tuple(upgraded))
    assert orbctl("logs").exit_code == 0
    assert [(one.name, one.of_app) for one in cluster.asked("Logs")] == [("shop", True)]


@pytest.mark.parametrize(("words", "is_told"), [(["shop"], True), ([], False)])
def test_down_says_that_the_name_of_an_app_does_not_mean_its_service(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, words, is_told
) -> None:
    (home / "project/compose.yaml").write_text("name: shop\nservices: {shop: {image: i}}\n")
    cluster.services = [a_service_view("shop"), a_service_view("db")]
    said = "this deletes all of shop; `orbctl scale shop.shop=0` stops only that service\n"
    assert orbctl("down", "-d", "-y", *words).stderr == said * is_told


def test_a_restart_says_that_the_name_of_an_app_does_not_mean_its_service(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    said = "this restarts all of shop; `orbctl restart shop.shop` restarts only that service\n"
    cluster.services = [a_service_view(name="shop"), a_service_view(name="db")]
    assert orbctl("restart", "-d", "shop").stderr == said
    assert orbctl("restart", "-d", "shop.shop").stderr == ""


def test_config_says_that_it_does_not_know_the_environment_of_a_missing_context(
    orbctl: Orbctl, home: Path
) -> None:
    (home / "project/compose.yaml").write_text("services: {web: {image: i}}\n")
    result = orbctl("config", "--services", "--context", "prdo")
    assert (result.exit_code, result.stdout) == (0, "web\n")
    assert result.stderr.startswith("warning: there is no context 'prdo'")
    assert "warning" not in orbctl("config", "--context", "prdo", "-e", "prod").stderr


def test_an_app_that_was_applied_here_under_the_name_of_its_service_can_be_deleted_here(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    """As after `apply -p web`."""
    (home / "project/compose.yaml").write_text("services: {web: {image: i}, db: {image: i}}\n")
    applied = [a_service_view(app="web"), a_service_view(app="web", name="db")]
    for refused in (applied[:1], [*applied, a_service_view(app="project")]):
        cluster.services = refused
        assert orbctl("delete", "web", "-y", "-d").exit_code == 2
    cluster.services = applied
    assert orbctl("delete", "web", "-y", "-d").exit_code == 0


@pytest.mark.parametrize(
    "words", ["scale web=0 -d", "undo -d", "undo web -d", "restart -d", "exec web x", "wait"]
)
@pytest.mark.parametrize("is_in_file", [False, True])
def test_without_a_manifest_the_name_in_the_variable_leads_to_no_other_app(
    orbctl: Orbctl,
    cluster: FakeCluster,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
    words: str,
    *,
    is_in_file: bool,
) -> None:
    cluster.services = [a_service_view()]
    if is_in_file:
        (home / "project/.env").write_text("COMPOSE_PROJECT_NAME=preview\n")
    else:
        monkeypatch.setenv("COMPOSE_PROJECT_NAME", "preview")
    result = orbctl(*words.split())
    assert (result.exit_code, "COMPOSE_PROJECT_NAME names" in result.stderr) == (1, True)
    assert [call for call in (*CHANGES, "Exec") if cluster.asked(call)] == []


@pytest.mark.parametrize("words", ["logs web", "logs", "describe web", "history", "history web"])
@pytest.mark.parametrize("value", ["preview", "${PREVIEW:?}"])
def test_a_variable_that_names_no_app_does_not_hold_up_a_command_that_only_shows(
    orbctl: Orbctl, cluster: FakeCluster, words: str, value: str
) -> None:
    cluster.services = [a_service_view()]
    without = orbctl(*words.split())
    Path(".env").write_text(f"COMPOSE_PROJECT_NAME={value}\n")
    result = orbctl(*words.split())
    assert (result.exit_code, result.stdout) == (0, without.stdout)
    assert result.stderr.count("warning: COMPOSE_PROJECT_NAME") == 1


@pytest.mark.parametrize(
    ("content", "code"),
    [
        (b"COMPOSE_PROJECT_NAME=${PREVIEW:?}\n", 2),
        (b"COMPOSE_PROJECT_NAME=preview\n# \xe4\n", 2),
        (b"A='open\nCOMPOSE_PROJECT_NAME=preview\n", 2),
        (b"COMPOSE_PROJECT_NAME=shop\nno pair\n", 0),
        (b"source venv/bin/activate\n", 0),
    ],
)
def test_without_a_manifest_an_error_that_hides_the_variable_leads_to_no_other_app(
    orbctl: Orbctl, cluster: FakeCluster, content: bytes, code: int
) -> None:
    cluster.services = [a_service_view()]
    Path(".env").write_bytes(content)
    assert [orbctl("scale", word, "-d").exit_code for word in ("web=2", "shop.web=2")] == [code, 0]


def test_without_a_manifest_the_variable_chooses_the_app_unless_another_is_named(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.services = [a_service_view(), a_service_view(app="preview")]
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "preview")
    codes = [orbctl("scale", word, "-d").exit_code for word in ("web=2", "shop.web=2")]
    assert codes == [0, 0]
    assert [call.service.app for call in cluster.asked("Scale")] == ["preview", "shop"]
    assert orbctl("delete", "-y").exit_code == 2


@pytest.fixture
def stored_contexts(orbctl: Orbctl, home: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder of the contexts. It has `prod`, the fake cluster, which no variable selects."""
    server, certificates = os.environ["ORB_SERVERS"], os.environ["ORB_CERTS"]
    monkeypatch.delenv("ORB_SERVERS")
    monkeypatch.delenv("ORB_CERTS")
    orbctl("context", "add", "prod", "--server", server, "--certs", certificates)
    return home / "config/orb/contexts"


@pytest.mark.parametrize(
    "words", ["down shop -y", "scale web=0 -d", "undo -d", "restart -d", "exec web x", "cordon n1"]
)
@pytest.mark.parametrize("is_current", [False, True])
def test_a_damaged_context_leads_no_change_to_another_cluster(
    orbctl: Orbctl, cluster: FakeCluster, stored_contexts: Path, words: str, *, is_current: bool
) -> None:
    cluster.services = [a_service_view()]
    (stored_contexts / "staging.toml").write_text(f'folder = "{Path.cwd()}"\nservers = [')
    if not is_current:
        (stored_contexts.parent / "current").unlink()
    result = orbctl(*words.split())
    assert (result.exit_code, "staging.toml cannot be read" in result.stderr) == (2, True)
    assert [call for call in (*CHANGES, "Exec", "SetAvailability") if cluster.asked(call)] == []


def test_a_damaged_context_holds_up_neither_reading_nor_a_named_cluster(
    orbctl: Orbctl, cluster: FakeCluster, stored_contexts: Path
) -> None:
    cluster.services = [a_service_view()]
    (stored_contexts / ".#prod.toml").symlink_to("lock of an editor")
    assert orbctl("scale", "web=2", "-d").exit_code == 0
    (stored_contexts / "staging.toml").symlink_to("nowhere")
    lines = ("scale web=2 -d", "ls", "scale web=2 -d --context prod")
    assert [orbctl(*line.split()).exit_code for line in lines] == [2, 0, 0]


def test_down_of_a_service_says_how_to_stop_it(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view()]
    result = orbctl("down", "web", "-y")
    assert result.exit_code == 1
    assert "`orbctl scale SERVICE=0` stops a service" in result.stderr


@pytest.mark.parametrize("words", ["scale web=0 -d", "restart web -d", "exec web true"])
@pytest.mark.parametrize(
    ("variable", "name", "why"),
    [
        ("preview", "shop", "COMPOSE_PROJECT_NAME names the app 'preview', which has no service"),
        ("", "web", "'web' is the app of the manifest here, but would mean shop.web"),
    ],
)
def test_the_app_here_is_not_left_for_the_only_one_with_such_a_service(
    orbctl, cluster, monkeypatch, words, *, variable, name, why
) -> None:
    cluster.services = [a_service_view(), a_service_view("api", app="preview")]
    Path("compose.yaml").write_text(f"name: {name}\nservices: {{api: {{image: i}}}}\n")
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", variable)
    result = orbctl(*words.split())
    assert (result.exit_code, why in result.stderr) == (1, True)
    assert [call for call in (*CHANGES, "Exec") if cluster.asked(call)] == []


@pytest.mark.parametrize("words", ["scale .web=0 -d", "restart .web -d", "exec .web true"])
def test_a_service_needs_an_app_before_its_dot(orbctl, cluster, words) -> None:
    cluster.services = [a_service_view()]
    result = orbctl(*words.split())
    assert (result.exit_code, "'.web' lacks the name of its app" in result.stderr) == (2, True)


@pytest.mark.parametrize(("answer", "undos"), [("n", 0), ("y", 1)])
def test_an_undo_asks_before_it_takes_a_service_for_its_app(
    orbctl, cluster, monkeypatch, answer, undos
) -> None:
    cluster.services = [a_service_view(), a_service_view("db")]
    monkeypatch.setattr("cli.undo.sees_questions", lambda: True)
    asked = []

    def confirm(question, *, yes):
        asked.append((question, yes))
        if answer == "n":
            raise Declined("nothing was changed")

    monkeypatch.setattr("cli.undo.confirm", confirm)
    orbctl("undo", "shop.web", "-d")
    assert asked == [("This undoes all of shop, not only shop.web.", False)]
    assert len(cluster.asked("Undo")) == undos
    cluster.services = [a_service_view()]
    assert (orbctl("undo", "web", "-d").exit_code, len(asked)) == (0, 1)


def test_a_permission_is_not_taken_for_an_environment(orbctl, cluster) -> None:
    result = orbctl("-e", "staging", "env", "deny", "privileged", "devices")
    assert (result.exit_code, cluster.asked("SetTrust")) == (2, [])
    assert "write staging before the permissions" in result.stderr
