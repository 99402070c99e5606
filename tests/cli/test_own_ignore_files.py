"""The old builder does not silently copy what the ignore file of a Dockerfile excludes."""

from threading import Event

import pytest

from cli.build import Builder, _build_image, jobs
from cli.queries import Failed
from orb.errors import InvalidInput
from tests.manifest.loading import loaded


def build(folder, own, main, builder=Builder.OLD):
    """Raises Failed if the builder is started: its program is `false`."""
    (folder / "api").mkdir()
    (folder / "api/Dockerfile").touch()
    (folder / "api/Dockerfile.dockerignore").write_bytes(own)
    (folder / ".dockerignore").write_bytes(main)
    text = "services: {api: {build: {dockerfile: api/Dockerfile}}}"
    (job,) = jobs(loaded(folder, text), everything=True)
    _build_image(["false"], job, {}, builder, Event())


@pytest.fixture(autouse=True)
def no_choice_of_builder(monkeypatch):
    monkeypatch.delenv("DOCKER_BUILDKIT", raising=False)


@pytest.mark.parametrize(
    ("own", "main"),
    [(b"# keys\n.git\n.env*\n", b".git\n.env\n"), (b"*\n!app\n", b"*\n!app\n!.env*\n")],
)
def test_a_build_is_refused_if_only_that_file_excludes_something(tmp_path, own, main):
    with pytest.raises(InvalidInput, match=r"can get what it excludes, such as `\.env\*`"):
        build(tmp_path, own, main)


@pytest.mark.parametrize(
    ("own", "main", "builder"),
    [
        (b".env*\n", b"", Builder.BUILDX),
        (b".orb/dev\n./.env\n**/*.log", b".orb\n.env*\n**/*.log", Builder.OLD),
        (b"\xef\xbb\xbf/.git/ \r\n!.env.example\r\n", b".git\n.env*", Builder.OLD),
    ],
)
def test_it_is_built_if_nothing_more_would_be_copied(tmp_path, own, main, builder):
    with pytest.raises(Failed, match="could not be built"):
        build(tmp_path, own, main, builder)


def test_who_asks_for_the_old_builder_gets_a_warning(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("DOCKER_BUILDKIT", "0")
    with pytest.raises(Failed, match="could not be built"):
        build(tmp_path, b".env*\n", b"")
    assert "Dockerfile.dockerignore needs BuildKit" in capsys.readouterr().err


def test_a_pattern_for_any_depth_also_stands_for_the_top(tmp_path):
    with pytest.raises(InvalidInput, match=r"such as `\.env`"):
        build(tmp_path, b"**/.env\n", b"*/.env\n")
