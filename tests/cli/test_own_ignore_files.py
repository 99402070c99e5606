"""The old builder does not silently copy what the ignore file of a Dockerfile excludes."""

import re
from threading import Event

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cli.build import Builder, _build_image, jobs
from cli.own_ignore_files import _pattern
from cli.queries import Failed
from orb.errors import InvalidInput
from tests.manifest.loading import loaded


def build(folder, own, main, file, builder=Builder.OLD):
    """Raises Failed if the builder is started: its program is `false`."""
    for name in ("api/Dockerfile", file):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()
    (folder / "api/Dockerfile.dockerignore").write_bytes(own)
    (folder / ".dockerignore").write_bytes(main)
    text = "services: {api: {build: {dockerfile: api/Dockerfile}}}"
    (job,) = jobs(loaded(folder, text), everything=True)
    _build_image(["false"], job, {}, builder, Event())


@pytest.fixture(autouse=True)
def no_choice_of_builder(monkeypatch):
    monkeypatch.delenv("DOCKER_BUILDKIT", raising=False)


@pytest.mark.parametrize(
    ("own", "main", "file"),
    [
        (b"# keys\n.git\n.env*\n", b".git\n.env\n", ".env.prod"),
        (b"*\n!app\n", b"*\n!app\n!.env*\n", ".env"),
        (b"*\n!app\n**/.env\n", b"*\n!app\n", "app/.env"),
        (b"**/.env", b"*/.env", ".env"),
        (b"**/.env", b".env\n*/.env", "a/b/.env"),
        (b"**.pem", b"*.pem", "a/key.pem"),
        (b"secret*", b"secret*\n!*.md", "secrets.md"),
        (b"key[0-9]\n", b"key[^1]", "key1"),
        (b"keys", b"", "keys/a/b"),
        (b"config", b"config\n!config/*.json\nconfig", "config/keys.json"),
        (b"certs/*.pem", b"certs/**.pem", "certs/key.pem"),
    ],
)
def test_a_build_is_refused_if_only_that_file_excludes_something(tmp_path, own, main, file):
    with pytest.raises(InvalidInput, match=re.escape(f"what it excludes, such as `{file}`")):
        build(tmp_path, own, main, file)


@pytest.mark.parametrize(
    ("own", "main", "file", "builder"),
    [
        (b".env*\n", b"", ".env", Builder.BUILDX),
        (b".env*\n**/Dockerfile*\n", b"", "app.py", Builder.OLD),
        (b"logs/dev\n./.env\n", b"logs\n.env*\n", "logs/dev/1", Builder.OLD),
        (b"modules", b"modules\n!**/package.json", "modules/a/package.json", Builder.OLD),
        (b"*.py[cod]", b"*.pyc\n*.pyo\n*.pyd", "a.pyc", Builder.OLD),
        (b"\xef\xbb\xbf/old/ \r\n!.env.example\r\n", b"old\n.env*", "old/a", Builder.OLD),
    ],
)
def test_it_is_built_if_nothing_more_would_be_copied(tmp_path, own, main, file, builder):
    with pytest.raises(Failed, match="could not be built"):
        build(tmp_path, own, main, file, builder)


def test_who_asks_for_the_old_builder_gets_a_warning(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("DOCKER_BUILDKIT", "0")
    with pytest.raises(Failed, match="could not be built"):
        build(tmp_path, b".env*\n", b"", ".env")
    assert "Dockerfile.dockerignore needs BuildKit" in capsys.readouterr().err


@given(st.text(alphabet="az/*?[]^-\\.(|&~", min_size=1, max_size=12))
def test_any_line_is_a_pattern_and_matches_itself_once_it_is_escaped(line):
    assert _pattern(line).pattern
    assert _pattern("".join(f"\\{letter}" for letter in line)).fullmatch(line)
