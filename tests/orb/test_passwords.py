"""Hiding passwords leaves the words of errors, and also finds those in commands that were cut."""

import time

import pytest

from controlplane.state import diffs, wording
from controlplane.state.apply import apply
from controlplane.state.commands import Entry
from controlplane.state.own_commands import Happened
from controlplane.state.tables import State
from orb.container import Hook
from orb.passwords import discreet, hidden
from orb.spec import AppSpec, ContainerSpec, ServiceSpec, TaskSpec
from tests.factories import NOW


@pytest.mark.parametrize(
    "message",
    [
        "error: --password is required",
        "--token must be set.",
        "option --api-key requires an argument",
        "the --client-secret flag is missing",
        "may require authorization: server message: insufficient_scope: authorization failed",
        "may require authorization: authorization failed: no basic auth credentials",
        f"docker://registry:5000/shop/web:1@sha256:{'0' * 64}: not found",
    ],
)
def test_an_error_keeps_its_words(message: str) -> None:
    assert discreet(message) == message


@pytest.mark.parametrize(
    ("form", "password"),
    [
        ("x --password {}", "is"),
        ("x --password {} --verbose", "required"),
        ("x --password {} notes.txt", "is"),
        ("x --password={} required", "is"),
        ("--token is required with --password {}", "hunter2"),
        ("x --password {} is invalid", "hunter2"),
        ("redis://me:{}@db", "12/ab"),
        ("X --CREDENTIALS {}", "hunter2"),
        ("Pwd = {}", "hunter2"),
        ("x --secret {}", "hunter2"),
        ("x --apikey {}", "hunter2"),
        ("mariadb -p{}", "hunter2"),
        ("o=password={0},token={0},uid=1", "a,b"),
        ("cqlsh -p {}", "hunter2"),
    ],
)
def test_a_password_is_hidden_whatever_it_resembles(form: str, password: str) -> None:
    assert discreet(form.format(password)) == form.format("***")


@pytest.mark.parametrize(
    "command",
    [
        "celery -b redis://me:ZZZZZZ@db:6379/0",
        "celery -b redis://me:ZZ@ZZ,Z@db:6379/0",
        "celery -b redis://me:ZZ/ZZZ@db:6379/0",
        r"x --password Z,Z\ Z\;Z",
        "mail smtp://me@example.com:ZZZZZZ@relay",
        'redis-server --requirepass "ZZZ ZZZ"',
        "PGPASSWORD='ZZZZZZ' psql",
        "curl -u 'me:ZZZZZZ' x",
        'curl -u "me:ZZZZZZ" x',
        'x {"password":"ZZZZZZ"}',
    ],
)
def test_no_cut_of_a_changed_command_shows_its_password(command: str) -> None:
    for length in range(wording.TEXT_CHARACTERS_MAX):
        old, new = (wording.value("command", (one * length, command)) for one in "ab")
        assert "Z" not in discreet(f"web: command {old} -> {new}")


def test_a_message_without_a_sign_of_a_password_is_not_searched() -> None:
    """The leader looks at the message of every report."""

    def seconds(end: str) -> float:
        text, began = "no such file or directory " * 10_000 + end, time.process_time()
        discreet(text)
        return time.process_time() - began

    assert 3 * seconds("") < seconds("password key author @ curl mysql mongo")


def change(rules: int, **settings: object) -> str:
    tasks = (TaskSpec(container=ContainerSpec(image="x", **each)) for each in ({}, settings))
    old, new = (AppSpec(name="shop", services=(ServiceSpec(name="web", task=t),)) for t in tasks)
    [line], _ = diffs.of_release(old, new, (), rules)
    return line


@pytest.mark.parametrize("password", ["Z Z", "Z,Z", "Z;Z", "Z&Z", "Z'Z", 'Z"Z', "Z=Z Z"])
@pytest.mark.parametrize(
    "form", ["x --requirepass {}", "x --password={}", "mysql -p{}", "curl -u me:{}", "env PWD={}"]
)
def test_a_password_is_hidden_to_the_end_of_its_word(form: str, password: str) -> None:
    for length in range(40, wording.TEXT_CHARACTERS_MAX):
        words = ("a" * length, *(word.format(password) for word in form.split()))
        assert "Z" not in discreet(change(3, command=words))
        assert "Z" not in discreet(change(3, pre_stop=(Hook(command=words),)))


def test_words_get_quotes_only_under_new_rules_and_scripts_get_none() -> None:
    words = ("sh", "-c", "PGPASSWORD=Z psql; ls", "a b")
    assert [discreet(change(rules, command=words)) for rules in (2, 3)] == [
        "web: command (none) -> sh -c PGPASSWORD=*** psql; ls a b",
        "web: command (none) -> sh -c PGPASSWORD=*** psql; ls 'a b'",
    ]


def test_no_cut_of_an_event_shows_a_password() -> None:
    state = State(rules=3)
    for length in range(440, 500):
        told = f"{'a' * length} --password 'ZZ Z… -> redis://me:ZZZ@db; more"
        apply(state, Entry(command=Happened(kind="release.made", message=told), now=NOW), length)
        assert "Z" not in discreet(state.events[-1].message)


@pytest.mark.parametrize(
    "form",
    [
        "mysql -e 'x;' -p{} shop",
        """mysql -e "select 'a|b' from mysql.user;" -p{}""",
        "mysql -e 'system mysql -p{0};' -p{0}",
        "mongosh --eval 'a(); b()' -p {}",
        "sqlcmd -Q 'select 1;' -P {}",
        "ldapsearch '(&(a=b)(c=d))' -w {}",
        "curl 'http://web/?a&b' -u me:{}",
        "curl -H 'Accept: a; q=1' -u 'me:{}'",
        "mysql -e 'x;'; ssh -p22 'db'",
        "token={0},password = {0}",
        "token={0},Authorization: Bearer {0}",
        "--token={0},--password {0}",
    ],
)
def test_a_separator_before_a_password_does_not_show_it(form: str) -> None:
    assert discreet(form.format("hunter2")) == form.format("***")


@pytest.mark.parametrize(
    ("words", "shown"),
    [
        (("--password=Z Z", "a"), "--password=*** a"),
        (("mysql", "-c", "-pZ&Z"), "mysql -c -p***"),
        (("mysql", "-e", "a|b", "-pZ"), "mysql -e 'a|b' -p***"),
        (("x", "--password", "-uZ&Z"), "x --password ***"),
        (("x", "--password", "Z= Z", "a"), "x --password *** a"),
        (("x", "-proxy-password Z", "-user-token Z"), "x -proxy-password *** -user-token ***"),
        (("sh", "-c", "a 'token=Z=' b 'c'"), "sh -c a 'token=***' b 'c'"),
        (("TOKEN=Z a; b",), "TOKEN=*** a; b"),
        (("sh", "-c", "--", "TOKEN=Z a; b"), "sh -c -- TOKEN=*** a; b"),
        (("sh", "-c", "-e", "TOKEN=Z a; b"), "sh -c -e TOKEN=*** a; b"),
        (("bash", "-ceo", "pipefail", "TOKEN=Z a; b"), "bash -ceo pipefail TOKEN=*** a; b"),
        (("env", "--", "TOKEN=Z Z", "a"), "env -- TOKEN=*** a"),
    ],
)
def test_scripts_are_told_from_values(words: tuple[str, ...], shown: str) -> None:
    assert discreet(change(3, command=words)) == f"web: command (none) -> {shown}"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("web: labels.home.password a;b -> c d", "web: labels.home.password ***"),
        (
            "web: annotations.api_key a -> b; replicas 1 -> 2",
            "web: annotations.api_key ***; replicas 1 -> 2",
        ),
        ("web: labels.t.basicauth.users a:x -> a:y", "web: labels.t.basicauth.users ***"),
        ("web: labels.caddy.basicauth.bob a -> b", "web: labels.caddy.basicauth.bob ***"),
        ("web: labels.h.Authorization Bearer a -> Bearer b", "web: labels.h.Authorization ***"),
        ("web: labels.app.token added", None),
        ("web: labels.routers.keycloak.rule a -> b", None),
        ("node.labels.key == a", None),
    ],
)
def test_a_changed_label_does_not_show_a_password(line: str, expected: str | None) -> None:
    assert discreet(line) == (expected or line)


@pytest.mark.parametrize(
    "name", ["DBPASS", "NGROK_AUTHTOKEN", "TS_AUTHKEY", "RABBITMQ_ERLANG_COOKIE", "mail.pass"]
)
def test_so_named_variables_are_hidden(name: str) -> None:
    assert (hidden(name, "x"), hidden("BYPASS", "x")) == ("***", "x")


def test_several_keys_and_private_keys_under_any_name_are_hidden() -> None:
    names = ("API_KEYS", "TOKENS", "MASTERKEY", "API_KEY2", "MAX_TOKENS", "AUTH0_DOMAIN")
    assert [hidden(name, "x") for name in names] == [*["***"] * 4, "x", "x"]
    assert hidden("APP_PEM", "-----BEGIN EC PRIVATE KEY-----\nMHcC") == "***"
