"""Which cluster is meant, where several are known."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.contexts import (
    Context,
    all_contexts,
    checked_address,
    load,
    remove,
    resolve,
    save,
    use,
)
from cli.main import main
from cli.scope import Scope
from orb import tls
from orb.errors import InvalidInput, NotFound
from orb.tls import Authority, Identity, addresses_of, cluster_mark


def a_context(name: str, **changes: object) -> Context:
    given = {"servers": ("127.0.0.1:7400",), "certificates": Path("/certs"), **changes}
    return Context(name=name, **given)  # type: ignore[arg-type]  # by name, from the test


def test_a_context_is_read_as_it_was_written(tmp_path: Path) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    context = a_context("prod", environment="live", folder=Path('/a "quoted" folder'))
    save(context, environ)
    assert load("prod", environ) == context
    assert all_contexts(environ) == [context]


def test_the_named_one_goes_before_the_environment_before_the_folder_before_the_current(
    tmp_path: Path,
) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    here = tmp_path / "project" / "deep"
    save(a_context("named"), environ)
    save(a_context("local", folder=tmp_path / "project"), environ)
    save(a_context("current"), environ)
    use("current", environ)
    both = {**environ, "ORB_SERVERS": "10.0.0.1:7400", "ORB_CERTS": "/c"}
    assert resolve("named", both, here).name == "named"
    assert resolve(None, {**both, "ORB_CONTEXT": "named"}, here).name == "named"
    assert resolve(None, both, here).servers == ("10.0.0.1:7400",)
    assert resolve(None, environ, here).name == "local"
    assert resolve(None, environ, tmp_path).name == "current"


def test_the_only_one_is_meant_where_none_is_current(tmp_path: Path) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    save(a_context("one"), environ)
    assert resolve(None, environ, tmp_path).name == "one"
    save(a_context("two"), environ)
    with pytest.raises(NotFound, match="available: one, two"):
        resolve(None, environ, tmp_path)


@pytest.mark.usefixtures("home")
def test_a_command_stays_with_its_cluster_while_another_terminal_chooses_one() -> None:
    save(a_context("staging"))
    save(a_context("prod"))
    use("staging")
    scope = Scope()
    names = [scope.context().name]
    use("prod")
    names.append(scope.context().name)
    assert names == ["staging", "staging"]
    assert Scope().context().name == "prod"


def test_a_context_that_is_changed_keeps_its_environment_and_folder(home: Path) -> None:
    save(a_context("prod", environment="live", folder=home))
    words = ("context", "add", "prod", "--server", "new:7400", "--certs", str(home))
    result = CliRunner().invoke(main, words)
    assert result.stdout == "prod is saved for the environment live\n"
    changed = a_context("prod", environment="live", folder=home)
    assert load("prod") == replace(changed, servers=("new:7400",), certificates=home)


def test_the_environment_of_a_context_may_stand_before_the_command(home: Path) -> None:
    words = ("-e", "live", "context", "add", "prod", "--server", "a:7400", "--certs", str(home))
    assert CliRunner().invoke(main, words).stdout == "prod is saved for the environment live\n"


def test_a_context_with_too_many_servers_is_not_saved(home: Path) -> None:
    save(a_context("prod"))
    servers = [f"--server=s{number}:7400" for number in range(10)]
    result = CliRunner().invoke(main, ["context", "add", "prod", *servers, "--certs", str(home)])
    assert (result.exit_code, load("prod")) == (2, a_context("prod"))


def test_a_folder_is_known_by_any_of_its_names(tmp_path: Path) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    (tmp_path / "real/deep").mkdir(parents=True)
    (tmp_path / "link").symlink_to(tmp_path / "real")
    save(a_context("dev", folder=tmp_path / "link"), environ)
    save(a_context("prod"), environ)
    use("prod", environ)
    assert resolve(None, environ, tmp_path / "real/deep").name == "dev"


def test_a_removed_one_is_no_longer_current(tmp_path: Path) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    save(a_context("one"), environ)
    use("one", environ)
    assert remove("one", environ)
    assert not remove("one", environ)
    with pytest.raises(NotFound, match="no cluster is configured"):
        resolve(None, environ, tmp_path)


@pytest.mark.parametrize(
    "text", ["servers = 3", "servers = []\ncertificates = 'x'", "servers = ['nonsense']", "]["]
)
def test_a_damaged_file_is_named(tmp_path: Path, text: str) -> None:
    path = tmp_path / "orb" / "contexts" / "bad.toml"
    path.parent.mkdir(parents=True)
    path.write_text(text)
    with pytest.raises(InvalidInput):
        load("bad", {"XDG_CONFIG_HOME": str(tmp_path)})


@pytest.mark.parametrize("name", ["../escape", "", "-x", "a/b"])
def test_a_name_cannot_leave_the_folder(tmp_path: Path, name: str) -> None:
    with pytest.raises(InvalidInput):
        save(a_context(name), {"XDG_CONFIG_HOME": str(tmp_path)})


def test_init_makes_certificates_once_and_a_context(home: Path) -> None:
    arguments = ["init", "certs", "--server", "s1=10.0.0.1", "--node", "n1"]
    first = CliRunner().invoke(main, arguments)
    assert first.exit_code == 0, first.output
    certs = home / "project" / "certs"
    assert sorted(str(path.relative_to(certs)) for path in certs.rglob("*.pem")) == [
        "ca/ca-key.pem",
        "ca/ca.pem",
        *(f"nodes/n1/{name}.pem" for name in ("ca", "cert", "key")),
        *(f"servers/s1/{name}.pem" for name in ("ca", "cert", "key")),
        *(f"users/admin/{name}.pem" for name in ("ca", "cert", "key")),
    ]
    context = load("orb")
    assert context.servers == ("10.0.0.1:7400",)
    assert context.certificates == certs / "users" / "admin"
    before = (certs / "nodes" / "n1" / "cert.pem").read_bytes()
    second = CliRunner().invoke(main, [*arguments, "--node", "n2"])
    assert "1 certificate created" in second.stdout
    assert (certs / "nodes" / "n1" / "cert.pem").read_bytes() == before


def test_machines_are_added_and_renewed_without_certificates_for_other_people(home: Path) -> None:
    start = ["init", "certs", "--user", "ann", "--server", "s1=10.0.0.1", "--node", "n1"]
    CliRunner().invoke(main, start, catch_exceptions=False)
    certs = home / "project" / "certs"
    before = (certs / "users/ann/cert.pem").read_bytes()
    for more in (["--server", "s2=10.0.0.2"], ["--node", "n2"], ["--renew", "--node", "n1"]):
        told = CliRunner().invoke(main, ["init", "certs", *more], catch_exceptions=False)
        assert "\n1 certificate created" in told.stdout
    assert [path.name for path in (certs / "users").iterdir()] == ["ann"]
    assert (certs / "users/ann/cert.pem").read_bytes() == before
    assert load("orb").certificates == certs / "users" / "ann"


@pytest.mark.parametrize("words", [["--node", "web1.example.com"], ["--server", "S1=10.0.0.1"]])
def test_a_machine_gets_no_name_that_its_program_refuses(home: Path, words: list[str]) -> None:
    told = CliRunner().invoke(main, ["init", "certs", *words])
    assert (told.exit_code, (home / "project/certs").exists()) == (2, False)
    most = 59 if "--node" in words else 57
    assert f"is not a valid name: use at most {most} of a-z, 0-9 and -" in told.stderr


@pytest.mark.parametrize("more", [["--renew"], ["--node", "n2"], ["--server", "s2=10.0.0.2"]])
def test_without_the_ca_no_certificate_is_replaced(home: Path, more: list[str]) -> None:
    runner, init = CliRunner(), ["init", "certs", "--cluster", "prod"]
    runner.invoke(main, [*init, "--server", "s1=10.0.0.1"], catch_exceptions=False)
    folder = home / "project" / "certs"
    (folder / "ca").rename(home / "offline")
    before = {path: path.read_bytes() for path in folder.rglob("*.*")}
    told = runner.invoke(main, [*init, *more])
    assert told.exit_code == 1
    assert "certs/ca lacks the CA that signed the cluster's certificates" in told.stderr
    assert {path: path.read_bytes() for path in folder.rglob("*.*")} == before
    (home / "offline").rename(folder / "ca")
    assert runner.invoke(main, [*init, *more]).exit_code == 0


@pytest.mark.parametrize("name", ["ca.pem", "ca-key.pem"])
def test_one_file_of_a_ca_is_not_replaced_by_that_of_a_new_one(home: Path, name: str) -> None:
    path = home / "project/certs/ca" / name
    path.parent.mkdir(parents=True)
    path.write_text("the only copy")
    told = CliRunner().invoke(main, ["init", "certs", "--node", "n2"])
    assert (told.exit_code, path.read_text()) == (1, "the only copy")


def test_another_name_does_not_rename_the_cluster_of_a_folder(home: Path) -> None:
    del home
    CliRunner().invoke(main, ["init", "certs", "--cluster", "prod"], catch_exceptions=False)
    told = CliRunner().invoke(main, ["init", "certs", "--cluster", "other", "--node", "n1"])
    assert (told.exit_code, told.stdout.splitlines()[0]) == (0, "CA of prod: certs/ca (kept)")
    assert "these certificates belong to the cluster prod, not to a new one" in told.stderr


def test_a_wrong_folder_is_not_renewed(home: Path) -> None:
    assert CliRunner().invoke(main, ["init", "crets", "--renew"]).exit_code == 1
    assert not (home / "project" / "crets").exists()


def test_a_node_of_a_new_cluster_without_servers_is_noticed(home: Path) -> None:
    del home
    told = CliRunner().invoke(main, ["init", "--node", "n4"])
    assert told.exit_code == 0
    assert "orb-certs/ca is the CA of a new cluster, whose servers are missing" in told.stderr
    assert CliRunner().invoke(main, ["init", "--server", "s1=10.0.0.1"]).stderr == ""


def test_a_ca_is_renewed_before_it_ends_and_keeps_its_name(home: Path) -> None:
    certs = home / "project" / "certs"
    Authority.create("prod", days=800).save(certs / "ca")
    runner, init = CliRunner(), ["init", "certs", "--server", "s1=10.0.0.1"]
    assert "CA of prod: certs/ca (kept)" in runner.invoke(main, init).stdout
    mark = cluster_mark(certs / "servers/s1/ca.pem")
    assert "CA of prod: certs/ca (renewed)" in runner.invoke(main, [*init, "--renew"]).stdout
    assert "CA of prod: certs/ca (kept)" in runner.invoke(main, [*init, "--renew"]).stdout
    assert not Authority.load(certs / "ca").ends_too_soon
    assert cluster_mark(certs / "servers/s1/ca.pem") == mark
    assert load("prod").servers == ("10.0.0.1:7400",)


def test_a_ca_that_a_wrong_clock_has_dated_ahead_is_renewed(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    certs = home / "project" / "certs"
    with monkeypatch.context() as ahead:
        ahead.setattr(tls, "CLOCK_SLACK_MINUTES", -60)
        Authority.create("prod").save(certs / "ca")
    mark = cluster_mark(certs / "ca/ca.pem")
    init = ["init", "certs", "--node", "n1"]
    assert "are not valid now" in CliRunner().invoke(main, init).stderr
    told = CliRunner().invoke(main, [*init, "--renew"])
    assert (told.stdout.splitlines()[0], told.stderr) == ("CA of prod: certs/ca (renewed)", "")
    assert cluster_mark(certs / "nodes/n1/ca.pem") == mark


@pytest.mark.parametrize("days", [0, 20])
def test_a_new_node_of_an_old_ca_is_told_to_renew(home: Path, days: int) -> None:
    Authority.create("prod", days=days).save(home / "project" / "certs" / "ca")
    init = ["init", "certs", "--node", "n1"]
    assert CliRunner().invoke(main, init).stderr == (
        "warning: these certificates are not valid now, or expire soon: node:n1, user:admin\n"
        "  → check the clock of this machine, then run the command again with --renew\n"
    )
    assert CliRunner().invoke(main, [*init, "--renew"]).stderr == ""


def test_contexts_are_listed_chosen_and_removed(home: Path) -> None:
    del home
    runner = CliRunner()
    add = ["context", "add", "prod", "--server", "10.0.0.1:7400", "--certs", "certs"]
    added = runner.invoke(main, add)
    assert (added.exit_code, added.stdout) == (0, "prod is saved\n")
    assert "warning: certs has no ca.pem" in added.stderr
    assert runner.invoke(main, ["context", "list"]).stdout.splitlines()[1].split() == [
        "*",
        "prod",
        "10.0.0.1:7400",
        "-",
        "-",
    ]
    assert runner.invoke(main, ["context", "remove", "prod"]).exit_code == 0
    assert runner.invoke(main, ["context", "use", "prod"]).exit_code == 1


def test_a_switch_to_another_cluster_is_told(home: Path) -> None:
    save(a_context("prod"))
    save(a_context("staging"))
    (home / "ca.pem").touch()
    CliRunner().invoke(main, ["context", "use", "staging"])
    add = ["context", "add", "--server", "a:1", "--certs", str(home)]
    commands = (["context", "remove", "staging"], [*add, "lab"], [*add, "test"])
    assert [CliRunner().invoke(main, one).stderr for one in commands] == [
        "warning: commands now use the context prod instead of staging\n",
        "warning: commands now use the context lab instead of prod\n",
        "",
    ]


def test_a_context_is_removed_in_a_deleted_folder(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    save(a_context("prod"))
    (home / "gone").mkdir()
    monkeypatch.chdir(home / "gone")
    (home / "gone").rmdir()
    assert CliRunner().invoke(main, ["context", "remove", "prod"]).output == "prod is removed\n"


def test_a_choice_that_does_not_count_here_is_told(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    save(a_context("prod"))
    save(replace(a_context("dev"), folder=home / "project"))
    told = CliRunner().invoke(main, ["context", "use", "prod"])
    assert told.stdout == "prod is the current context\n"
    assert told.stderr == (
        "warning: in this folder commands still use another cluster: "
        f"the local cluster of {home / 'project'}, dev, goes first there\n"
        "  → pass --context prod\n"
    )
    monkeypatch.chdir(home)
    assert CliRunner().invoke(main, ["context", "use", "prod"]).stderr == ""
    monkeypatch.setenv("ORB_CONTEXT", "dev")
    assert "ORB_CONTEXT is set" in CliRunner().invoke(main, ["context", "use", "prod"]).stderr


def test_a_damaged_context_holds_up_no_other_one(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    save(a_context("good"), environ)
    (tmp_path / "orb/contexts/bad.toml").write_bytes(b"servers = '\xff'")
    assert resolve(None, environ, tmp_path) == a_context("good")
    assert "bad.toml cannot be read: it is not UTF-8; it is left out" in capsys.readouterr().err
    with pytest.raises(InvalidInput, match="it is not UTF-8"):
        load("bad", environ)


def test_a_renewal_that_fails_speaks_of_no_renewed_certificates(home: Path) -> None:
    told = CliRunner().invoke(main, ["init", str(home / "empty"), "--renew"])
    assert (told.exit_code, "Renewed certificates" in told.stderr) == (1, False)


def test_all_certificates_of_a_folder_are_renewed_with_their_addresses(home: Path) -> None:
    arguments = ["init", "certs", "--server", "s1=10.0.0.1", "--server", "s2=db.example.com"]
    CliRunner().invoke(main, [*arguments, "--node", "n1"], catch_exceptions=False)
    folder = home / "project" / "certs"
    before = {path: path.read_bytes() for path in folder.glob("*/*/cert.pem")}
    told = CliRunner().invoke(main, ["init", "certs", "--renew"], catch_exceptions=False)
    assert "4 certificates created" in told.stdout
    assert "also work for people, nodes and servers that you have removed" in told.stderr
    assert all(path.read_bytes() != old for path, old in before.items())
    found = {
        name: addresses_of(folder / "servers" / name / "cert.pem", Identity("server", name))
        for name in ("s1", "s2")
    }
    assert found == {"s1": ["10.0.0.1"], "s2": ["db.example.com"]}


def test_a_folder_may_have_any_name(tmp_path: Path) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    folder = Path('/home/ann/\U0001f680 \x7f"é')
    context = Context(name="a", servers=("h:1",), certificates=folder, folder=folder)
    save(context, environ)
    assert load("a", environ) == context


@pytest.mark.usefixtures("home")
def test_a_server_that_is_added_does_not_take_the_place_of_the_others() -> None:
    for server in ("s1=10.0.0.1", "s2=10.0.0.2"):
        CliRunner().invoke(main, ["init", "certs", "--server", server], catch_exceptions=False)
    assert load("orb").servers == ("10.0.0.2:7400", "10.0.0.1:7400")


@pytest.mark.usefixtures("home")
def test_a_server_can_be_added_by_who_keeps_the_certificates_elsewhere() -> None:
    for words in (
        ["init", "certs", "--server", "s1=10.0.0.1"],
        ["context", "add", "orb", "--server", "10.0.0.1:7400", "--certs", "mine"],
        ["init", "certs", "--server", "s2=10.0.0.2"],
    ):
        if words[0] == "context":
            shutil.copytree("certs/users/admin", "mine")
        found = CliRunner().invoke(main, words)
        assert (found.exit_code, found.stderr) == (0, "")
    assert load("orb").servers == ("10.0.0.2:7400", "10.0.0.1:7400")


@pytest.mark.usefixtures("home")
def test_servers_may_have_ipv6_addresses_in_brackets() -> None:
    given = ["--server", "s1=[2001:db8::1]", "--server", "s2=[2001:db8::2]:7500"]
    CliRunner().invoke(main, ["init", "certs", *given], catch_exceptions=False)
    assert load("orb").servers == ("[2001:db8::1]:7400", "[2001:db8::2]:7500")
    bare = CliRunner().invoke(main, ["init", "certs", "--server", "s3=2001:db8::3"])
    assert bare.exit_code == 2
    assert "[2001:db8::1]:7400" in bare.stderr
    with pytest.raises(InvalidInput):
        checked_address("2001:db8::3")


@pytest.mark.usefixtures("home")
def test_a_name_that_is_too_long_for_a_certificate_is_refused() -> None:
    longest = "a" * 59
    for name, code in ((longest, 0), (f"{longest}a", 2)):
        result = CliRunner().invoke(main, ["init", "certs", "--node", name], catch_exceptions=False)
        assert result.exit_code == code
    assert "use at most 59 characters" in result.stderr


def test_a_new_cluster_does_not_take_the_context_of_another_one(home: Path) -> None:
    arguments = ["--server", "s1=10.0.0.1"]
    CliRunner().invoke(main, ["init", "first", *arguments], catch_exceptions=False)
    before = load("orb")
    second = CliRunner().invoke(main, ["init", "second", *arguments])
    assert second.exit_code == 1
    assert "the context orb belongs to another cluster" in second.stderr
    assert (load("orb"), (home / "project/second").exists()) == (before, False)
    third = CliRunner().invoke(main, ["init", "second", "--cluster", "other", *arguments])
    assert third.exit_code == 0


def test_a_context_whose_certificates_are_missing_is_replaced_with_a_warning(home: Path) -> None:
    first = CliRunner().invoke(main, ["init", "first", "--server", "s1=10.0.0.1"])
    (home / "project/first").rename(home / "offline")
    second = CliRunner().invoke(main, ["init", "second", "--server", "s1=10.0.0.2"])
    warning = (
        "warning: this replaces the context orb for 10.0.0.1:7400, whose certificates in "
        f"{home}/project/first/users/admin are missing\n"
    )
    assert (first.stderr, second.stderr) == ("", warning)


@pytest.mark.parametrize("environment", ["eu/prod", "a\0"])
def test_an_impossible_environment_of_a_context_is_named(home: Path, environment: str) -> None:
    (home / "project/compose.yaml").write_text("services: {web: {image: i}}\n")
    save(replace(a_context("prod"), environment=environment))
    result = CliRunner().invoke(main, ["--context", "prod", "plan"], catch_exceptions=False)
    assert (result.exit_code, "`environment` is not a valid name" in result.stderr) == (2, True)


def test_a_damaged_choice_of_context_is_named(home: Path) -> None:
    save(a_context("prod"))
    use("prod")
    (file,) = home.rglob("current")
    file.write_bytes(b"prod\xff")
    result = CliRunner().invoke(main, ["status"], catch_exceptions=False)
    assert f"the context file {file} cannot be read: it is not UTF-8" in result.stderr
    assert result.exit_code == 2


def test_a_deleted_folder_is_named(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    gone = home / "gone"
    gone.mkdir()
    monkeypatch.chdir(gone)
    gone.rmdir()
    result = CliRunner().invoke(main, ["status"], catch_exceptions=False)
    assert (result.exit_code, result.stderr) == (
        1,
        "error: the current folder was deleted: change to another one\n",
    )


def test_no_kind_of_broken_context_holds_up_another_one(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    environ, folder = {"XDG_CONFIG_HOME": str(tmp_path)}, tmp_path / "orb/contexts"
    save(a_context("good"), environ)
    (tmp_path / "orb/current").write_text("good")
    (tmp_path / "loop").symlink_to(tmp_path / "loop")
    (folder / "link.toml").symlink_to(tmp_path / "gone")
    start = 'certificates = "/c"\nservers = '
    (folder / "port.toml").write_text(f'{start}["a:{"1" * 5_000}"]')
    (folder / "zero.toml").write_text(f'{start}["a:1"]\nfolder = "/\\u0000"')
    (folder / "loop.toml").write_text(f'{start}["a:1"]\nfolder = "{tmp_path}/loop"')
    assert resolve(None, environ, tmp_path) == a_context("good")
    named = [Path(line.split()[3]).stem for line in capsys.readouterr().err.splitlines()]
    assert named == ["link", "port", "zero"]


@pytest.mark.parametrize("words", [("",), ("--cluster", "a b", "--server", "s1=127.0.0.1")])
def test_a_name_that_cannot_be_is_refused_before_a_key_is_made(
    home: Path, words: tuple[str, ...]
) -> None:
    result = CliRunner().invoke(main, ["init", *words])
    assert (result.exit_code, list(home.rglob("*.pem"))) == (2, [])


def test_two_commands_can_write_one_context_at_once(tmp_path: Path) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    with ThreadPoolExecutor(4) as commands:
        list(commands.map(lambda _: save(a_context("prod"), environ), range(40)))
    assert all_contexts(environ) == [a_context("prod")]
