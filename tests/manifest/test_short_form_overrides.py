"""`port` and `replicas` of the short form, in a file on top of another one."""

from pathlib import Path

import pytest

from orb.manifest import Loaded, load

BASE = "application: a\nimage: i\nport: 80\nreplicas: 3\ndeploy: {labels: {a: b}}\n"


def on_top(folder: Path, text: str) -> Loaded:
    (folder / "a.yaml").write_text(BASE)
    (folder / "b.yaml").write_text(text)
    return load([folder / "a.yaml", folder / "b.yaml"], environment={})


@pytest.mark.parametrize(
    ("short", "long"),
    [
        ("port: 81", "ports: ['81:81']"),
        ("port: 81\nports:", "ports: ['81:81']"),
        ("port: 81\nports: !override ['82:82']", "ports: !override ['81:81', '82:82']"),
        ("port: 81\nports: !reset ['82:82']", "ports: !override ['81:81']"),
        ("port: 81\nports: !reset null", "ports: !override ['81:81']"),
        ("replicas:", "deploy: {}"),
        ("replicas: !reset null", "deploy: {replicas: !reset null}"),
        ("replicas: !reset null\ndeploy: {replicas: 2}", "deploy: {replicas: 2}"),
        ("replicas: 2\ndeploy: !override {}", "deploy: !override {replicas: 2}"),
        ("replicas: 2\ndeploy: !reset null", "deploy: !override {replicas: 2}"),
    ],
)
def test_tags_work_as_in_the_long_form(tmp_path: Path, short: str, long: str) -> None:
    found = on_top(tmp_path, short)
    assert (found.app, found.warnings) == (on_top(tmp_path, f"services:\n a:\n  {long}").app, ())


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("port: !reset null", "a tag on `port` does not remove the ports of earlier files"),
        ("port: !override 81", "a tag on `port` does not remove the ports of earlier files"),
        ("port: 81\nports: '82:82'", "`ports` is ignored: it must be a list"),
        ("replicas: 2\ndeploy: [{mode: global}]", "`deploy` is ignored: it must be a map"),
    ],
)
def test_what_has_no_effect_gets_a_warning(tmp_path: Path, text: str, said: str) -> None:
    assert [each.message for each in on_top(tmp_path, text).warnings] == [said]
