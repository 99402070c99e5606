"""`orbctl init` with names that a certificate cannot contain as they are."""

from pathlib import Path

from click.testing import CliRunner

from cli.main import main


def test_a_host_name_of_another_alphabet_is_refused_before_any_change(home: Path) -> None:
    command = ["init", "--server", "s1=bücher.example", str(home / "certs")]
    result = CliRunner().invoke(main, command)
    assert (result.exit_code, (home / "certs").exists()) == (2, False)
    assert result.stderr.splitlines() == [
        "error: 'bücher.example' cannot be in a certificate",
        "  → write it in ASCII, with `xn--` for other letters, or use its IP address",
    ]


def test_a_cluster_keeps_a_name_with_punctuation(home: Path) -> None:
    command = ["init", "--cluster", "Shop, Inc.", "--node", "n1", str(home / "certs")]
    CliRunner().invoke(main, command)
    result = CliRunner().invoke(main, command)
    first = f"CA of Shop, Inc.: {home}/certs/ca (kept)"
    assert (result.stdout.splitlines()[0], result.stderr) == (first, "")


def test_it_says_if_the_context_gets_the_certificate_of_another_user(home: Path) -> None:
    command = ["init", str(home / "certs"), "--cluster", "t", "--server", "s1=10.0.0.1", "--user"]
    said = [CliRunner().invoke(main, [*command, user]).stderr for user in ("ann", "ann", "bob")]
    users = home / "certs" / "users"
    assert said == ["", "", f"warning: the context t now uses {users}/bob, not {users}/ann\n"]
