"""A rendered manifest does not get the override of its environment."""

import io
from pathlib import Path

import pytest

from orb.manifest import load

WEB = "services: {web: {image: i}}"
BOTH = "services: {web: {image: i}, backup: {image: i}}"
PIPED = "this file is ignored, because the manifest comes from a pipe"
NAMED = "this file is ignored, because the manifest is called rendered.yaml"
PARTIAL = "compose.prod.yaml is ignored"


@pytest.mark.parametrize(
    ("files", "text", "environment", "expected"),
    [
        (["-"], WEB, "prod", ([PIPED], PARTIAL)),
        (["-"], BOTH, "prod", ([PIPED], "")),
        (["-", "compose.prod.yaml"], WEB, "prod", ([], "")),
        (["-"], WEB, "staging", ([], "")),
        (["-"], WEB, "default", ([], "")),
        (["rendered.yaml"], WEB, "prod", ([NAMED], PARTIAL)),
        (["rendered.yaml"], "services: {other: {image: i}}", "prod", ([], "")),
    ],
)
def test_it_gets_a_warning(tmp_path, monkeypatch, files, text, environment, expected):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
    Path("rendered.yaml").write_text(text)
    Path("compose.prod.yaml").write_text(
        "services: {web: {scale: 2}, backup: {image: i}, mail: !reset null, debug: !reset {}}"
    )
    found = load([*map(Path, files)], environment={}, target_environment=environment)
    assert ([one.message for one in found.warnings], found.why_partial) == expected


@pytest.mark.parametrize(
    ("files", "text", "expected"),
    [
        (["orb.yaml"], WEB, PARTIAL),
        (["orb.yaml"], BOTH, ""),
        (["orb.yaml", "compose.prod.yaml"], WEB, ""),
    ],
)
def test_an_imported_manifest_may_lack_its_services(tmp_path, files, text, expected):
    (tmp_path / "orb.yaml").write_text(text)
    (tmp_path / "compose.prod.yaml").write_text("services: {backup: {image: i}}")
    found = load([tmp_path / one for one in files], environment={}, target_environment="prod")
    assert found.why_partial == expected
