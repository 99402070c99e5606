"""No message repeats the value of a variable: it may be a password."""

from pathlib import Path

import pytest

from orb.manifest import ManifestError
from orb.manifest.diagnostics import Place, Problems, excerpt, without_values
from tests.manifest.loading import loaded

VALUE = "hunter2-long"


def told(folder: Path, text: str) -> str:
    """Everything that is said about a manifest."""
    try:
        found = loaded(folder, text)
    except ManifestError as error:
        return str(error)
    return "\n".join(map(str, (*found.warnings, *found.notes)))


@pytest.mark.parametrize("line", [
    f"PASSWORD {VALUE}",
    f"PASSWORD='{VALUE}",
    f'PASSWORD="{VALUE}',
    f"PASS WORD={VALUE}",
    f"PASSWORD=a${{{VALUE}!}}",
    f"PASSWORD=a${{{VALUE}",
    f"={VALUE}",
    f"PASSWORD=a\n{VALUE}!",
    f"PASSWORD={VALUE}\nB=${{A:?$PASSWORD}}",
])  # fmt: skip
@pytest.mark.parametrize("where", [".env", "app.env", "raw"])
def test_a_wrong_line_of_variables_is_named_by_its_place_only(
    tmp_path: Path, line: str, where: str
) -> None:
    (tmp_path / where).write_text(f"{line}\n")
    env_file = "{path: raw, format: raw}" if where == "raw" else "{path: app.env, required: false}"
    text = told(tmp_path, f"services: {{web: {{image: i, env_file: {env_file}}}}}\n")
    assert VALUE not in text


@pytest.mark.parametrize("body", [
    "image: '$PW !'", "ports: ['$PW']", "environment: ['$PW']", "environment: ['$PW x']",
    "restart: $PW", "cap_add: [$PW]", "mem_limit: $PW", "volumes: ['$PW:/x']", "secrets: [$PW]",
    "depends_on: [$PW]", "networks: [$PW]", "container_name: '$PW!'", "extra_hosts: ['$PW']",
    "logging: {driver: '$PW !'}", "hostname: '${X:?$PW}'",
])  # fmt: skip
def test_a_value_in_a_wrong_place_is_shown_as_its_variable(tmp_path: Path, body: str) -> None:
    (tmp_path / ".env").write_text(f"PW={VALUE}\n")
    image = "" if body.startswith("image") else "image: i, "
    text = told(tmp_path, f"services: {{web: {{{image}{body}}}}}\n")
    assert VALUE not in text
    assert "${PW}" in text or "NAME=value" in text


@pytest.mark.parametrize("value", [
    f"*{VALUE}", f"!{VALUE} x", f"!!int {VALUE}", f"'{VALUE}' x", f'"{VALUE}\\0"',
    f"'a${{{VALUE}!}}'", f"@{VALUE}",
])  # fmt: skip
def test_what_is_wrong_with_a_written_value_does_not_repeat_it(tmp_path: Path, value: str) -> None:
    text = f"services:\n  web:\n    image: i\n    environment:\n      PASSWORD: {value}\n"
    assert VALUE not in told(tmp_path, text)


def test_a_value_is_hidden_where_it_is_cut_and_short_ones_where_they_stand_alone() -> None:
    long = "abcdefghij" * 10
    names = {long: "LONG", "port": "SHORT", "it's-so": "QUOTE"}
    message = f"the port 'port' is not '{long[:60]}…', {long!r} or {chr(34)}it's-so{chr(34)}"
    assert without_values(message, names) == (
        "the port '${SHORT}' is not '${LONG}…', '${LONG}' or \"${QUOTE}\""
    )


def test_the_own_machine_is_no_secret() -> None:
    """Another variable of this value would be named where none was used."""
    problems = Problems()
    problems.hide({"SMTP_HOST": "localhost", "DOMAIN": "shop.example.com"})
    problems.note(Place("a"), "web.localhost and shop.example.com")
    assert [each.message for each in problems.found] == ["web.localhost and ${DOMAIN}"]


@pytest.mark.parametrize(
    "password", ["Zq7xK2mPv9LtR4wYb8Nc", "Zq7\\K2mPv9LtR4wYb8NcZq7xK2mPv9LtR4w"]
)
def test_no_cut_of_a_text_shows_the_beginning_of_a_value(password):
    texts = (f"{'-' * before}{password}@redis:6379/0{'-' * 60}" for before in range(70))
    shown = (without_values(excerpt(text), {password: "PASSWORD"}) for text in texts)
    assert [text for text in shown if "Zq7" in text] == []
