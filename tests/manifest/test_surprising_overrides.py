"""Overrides after which other volumes or ports would apply than in Compose."""

import pytest

from orb.manifest import load
from tests.manifest.loading import loaded, refusal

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
