"""Overrides after which other volumes or ports would apply than in Compose."""

import pytest

from orb.manifest import load
from tests.manifest.loading import loaded, refusal, warnings_of

WEB = "services: {web: {image: web, volumes: ['data:/data']}}\n"
EMPTY = ("null", "{}", "{name: null}")
OLD = WEB + "volumes: {data: {external: {name: prod}}}\n"


@pytest.mark.parametrize("kind", ["volumes", "networks", "secrets"])
@pytest.mark.parametrize(
    "name", ["staging", "''", "!reset prod", *(f"staging, external: {empty}" for empty in EMPTY)]
)
def test_a_name_does_not_silently_lose_to_the_old_notation(tmp_path, kind, name):
    text = (
        f"services: {{web: {{image: web}}}}\n{kind}:\n  data: {{external: {{name: prod}}}}\n"
        f"---\n{kind}:\n  data: {{name: {name}}}\n"
    )
    assert refusal(tmp_path, text) == (
        "compose.yaml:6:10: this `name` cannot replace that below `external` in compose.yaml:3:21\n"
        "  Write `external: true` there, with `name` beside it. If the app has run, it has used "
        "the name there."
    )


@pytest.mark.parametrize(
    ("override", "name"),
    [
        ("{name: prod}", "prod"),
        ("{name: null}", "prod"),
        ("{external: {name: staging}}", "staging"),
        ("{external: !reset null, name: staging}", "staging"),
        ("{external: {name: !reset null}, name: staging}", "staging"),
        ("{external: !override {}, name: staging}", "staging"),
        ("{external: !override true, name: staging}", "staging"),
        ("!override {name: staging}", "staging"),
    ],
)
def test_clear_overrides_of_the_old_notation_apply(tmp_path, override, name):
    app = loaded(tmp_path, f"{OLD}---\nvolumes: {{data: {override}}}\n").app
    assert [volume.outside_name for volume in app.volumes] == [name]


@pytest.mark.parametrize(
    ("anchor", "web", "column"),
    [
        ("{ports: !reset []}", "{<<: *a, ports: ['443:443']}", 17),
        ("{environment: {DEBUG: !reset null}}", "{<<: *a, environment: {A: b}}", 17),
        ("!override {A: b}", "{environment: {<<: *a}}", 23),
        ("{env_file: !reset []}", "{<<: *a, env_file: prod.env}", 17),
        ("{dns: !override [10.0.0.1]}", "{<<: *a, dns: 10.0.0.2}", 17),
        ("{build: {args: !reset {}}}", "{<<: *a, build: .}", 17),
        ("{extra_hosts: {db: !reset null}}", "{<<: *a, extra_hosts: {db: 10.0.0.2}}", 17),
        ("{environment: {DEBUG: !reset null}}", "{<<: *a, environment: null}", 17),
        ("{environment: {DEBUG: !reset null}}", "{<<: *a, environment: {DEBUG: ''}}", None),
        ("{env_file: !reset []}", "{<<: *a, env_file: !override prod.env}", None),
        ("{command: !override [a]}", "{<<: *a, command: [b]}", None),
        ("{healthcheck: {test: !reset []}}", "{<<: *a, healthcheck: {test: [CMD, b]}}", None),
        ("{ports: !reset []}", "{<<: *a, ports: !override ['443:443']}", None),
        ("{ports: !reset []}", "{<<: *a}", None),
        ("{ports: !reset []}", "!override {<<: *a, image: web, ports: ['443:443']}", None),
        ("{ports: !reset []}", "{<<: [*a], ports: ['443:443']}", None),
        ("{user: !reset null}", "{<<: *a, user: ann}", None),
        ("!override {A: b}", "{environment: !override {<<: *a}}", None),
    ],
)
def test_a_tag_that_only_compose_takes_from_an_anchor_is_named(tmp_path, anchor, web, column):
    (tmp_path / "prod.env").touch()
    text = f"services: {{web: {{image: web}}}}\n---\nx-a: &a {anchor}\nservices:\n  web: {web}\n"
    said = (
        f"compose.yaml:5:{column}: warning: unlike in Compose, the `!reset` or `!override` of the "
        "anchor does not apply here: values of earlier files stay\n  Repeat the tag here."
    )
    assert warnings_of(tmp_path, text) == ([said] if column else [])


@pytest.mark.parametrize(
    "text",
    ["include: [../base.yaml]", "services: {web: {extends: {file: ../base.yaml, service: web}}}"],
)
@pytest.mark.parametrize(
    ("folders", "read"), [(["."], "."), (["releases"], "releases"), ([".", "releases"], ".")]
)
def test_the_parent_of_a_linked_folder_is_that_of_the_link(tmp_path, text, folders, read):
    (tmp_path / "releases/5").mkdir(parents=True)
    (tmp_path / "current").symlink_to("releases/5")
    (tmp_path / "current/compose.yaml").write_text(text)
    for folder in folders:
        base = f"services: {{web: {{image: web, command: ['{folder}']}}}}"
        (tmp_path / folder / "base.yaml").write_text(base)
    app = load([tmp_path / "current/compose.yaml"], environment={}).app
    assert [one.task.container.command for one in app.services] == [(read,)]
