"""The canonical text of configs and secrets: what is read back is what was there."""

from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from orb.manifest import load
from orb.manifest.render import render
from orb.manifest.render_sources import declared_files
from tests.manifest.loading import loaded
from tests.soak import examples


def again(folder: Path, text: str) -> bool:
    """Whether the canonical text of *text* is loaded as the same, and is its own."""
    first = loaded(folder, text, {"PASSWORD": "p"})
    written = render(first.app, first.given)
    path = folder / "other" / "compose.yaml"
    path.parent.mkdir(exist_ok=True)
    path.write_text(written)
    second = load([path], environment={"PASSWORD": "p"})
    assert render(second.app, second.given) == written
    return second.app == first.app and second.contents == first.contents


@given(
    st.text(max_size=60)
    | st.text("a \t\r\n:#-|>\"'$\\\x00\x07\x7f\x85\u2028\ufeff{}[]&*!%@`", max_size=30)
)
@settings(max_examples=examples(75), deadline=None, suppress_health_check=list(HealthCheck))
def test_a_carried_file_is_written_out_whole(
    tmp_path_factory: pytest.TempPathFactory, content: str
) -> None:
    folder = tmp_path_factory.mktemp("config")
    (folder / "a.conf").write_bytes(content.encode())
    assert again(folder, "services: {web: {image: i, volumes: ['./a.conf:/a.conf:ro']}}\n")


@pytest.mark.parametrize("content", [b"", b"\xff\xfe", b"\x00", b"a\r\nb", b" a: ${B}\n\n"])
def test_bytes_that_are_no_text_are_named_by_their_file(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "a.conf").write_bytes(content)
    body = (
        "configs: {c: {file: a.conf}}\nsecrets: {s: {file: a.conf}, e: {environment: PASSWORD}}\n"
    )
    assert again(tmp_path, "services: {web: {image: i, configs: [c], secrets: [s, e]}}\n" + body)


def test_the_text_of_secrets_is_never_written(tmp_path: Path) -> None:
    (tmp_path / "s.txt").write_text("hidden")
    body = "services: {web: {image: i, secrets: [s, e]}}\n"
    body += "secrets: {s: {file: s.txt}, e: {environment: PASSWORD}}\n"
    found = loaded(tmp_path, body, {"PASSWORD": "hidden too"})
    written = render(found.app, found.given)
    assert "hidden" not in written
    assert f"file: {tmp_path}/s.txt" in written.replace('"', "")


@pytest.mark.parametrize(
    ("use", "source"),
    [
        ("secrets: [s]", "file: conf/db.txt"),
        ("secrets: [s]", "file: link"),
        ("secrets: [s]", "environment: PASSWORD"),
        ("build: {secrets: [s]}", "file: conf/db.txt"),
        ("build: {secrets: [s]}", "file: ~/conf/db.txt"),
        ("build: {secrets: [s]}", "file: link"),
        ("build: {secrets: [s]}", "file: hard"),
        ("init: true", "file: ./conf/db.txt"),
    ],
)
def test_nor_is_it_written_as_a_file_of_a_bind(tmp_path: Path, use: str, source: str) -> None:
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/app.ini").write_text("shown")
    (tmp_path / "conf/db.txt").write_text("p")
    (tmp_path / "link").symlink_to("conf/db.txt")
    (tmp_path / "hard").hardlink_to(tmp_path / "conf/db.txt")
    body = f"services: {{web: {{image: i, volumes: ['./conf:/conf:ro'], {use}}}}}\n"
    body += f"secrets: {{s: {{{source}}}}}\n"
    found = loaded(tmp_path, body, {"PASSWORD": "p", "HOME": str(tmp_path)})
    assert declared_files(found.app, found.given)["configs"] == {
        "app.ini": {"content": "shown"},
        "db.txt": {"file": f"{tmp_path}/conf/db.txt"},
    }


@pytest.mark.parametrize("unused", ["loop", '"a\\0b"'])
def test_an_empty_secret_or_an_impossible_one_hides_no_config(tmp_path: Path, unused: str) -> None:
    (tmp_path / "loop").symlink_to("loop")
    body = "services: {web: {image: i, configs: [c], secrets: [s]}}\n"
    body += "configs: {c: {environment: C}}\n"
    body += f"secrets: {{s: {{environment: S}}, unused: {{file: {unused}}}}}\n"
    found = loaded(tmp_path, body, {"C": "", "S": ""})
    again = loaded(tmp_path, render(found.app, found.given), {"S": ""})
    assert again.app == found.app


@pytest.mark.parametrize("use", ["build: {secrets: [s]}", "init: true"])
def test_nor_is_the_variable_of_a_secret_written_as_a_config(tmp_path: Path, use: str) -> None:
    body = f"services: {{web: {{image: i, configs: [c, d], {use}}}}}\n"
    body += "configs: {c: {environment: TOKEN}, d: {environment: D}}\n"
    body += "secrets: {s: {environment: TOKEN}}\n"
    found = loaded(tmp_path, body, {"TOKEN": "p", "D": "shown"})
    assert declared_files(found.app, found.given)["configs"] == {
        "c": {"environment": "TOKEN"},
        "d": {"content": "shown"},
    }


@pytest.mark.parametrize("bound", ["conf", "link", "deep"])
@pytest.mark.parametrize("named", ["conf", "link/", "''"])
def test_nor_is_a_file_in_the_folder_of_a_secret(tmp_path: Path, bound: str, named: str) -> None:
    (tmp_path / "conf/sub").mkdir(parents=True)
    (tmp_path / "conf/sub/db.txt").write_text("p")
    (tmp_path / "conf.ini").write_text("shown")
    (tmp_path / "link").symlink_to("conf")
    (tmp_path / "deep").symlink_to("conf/sub")
    body = f"services: {{web: {{image: i, volumes: ['./{bound}:/a:ro', './conf.ini:/b:ro']}}}}\n"
    found = loaded(tmp_path, body + f"secrets: {{s: {{file: {named}}}}}\n")
    file = next((tmp_path / bound).rglob("db.txt"))
    assert declared_files(found.app, found.given)["configs"] == {
        "conf.ini": {"content": "shown"},
        "db.txt": {"content": "p"} if named == "''" else {"file": str(file)},
    }
