"""A change that only comes from another checkout or user gets a warning."""

import os

import pytest

from cli.apply_release import Seen, with_other_services
from orb.manifest import load
from tests.cli.test_keeping import loaded

MANIFEST = """
name: shop
services:
  web: {image: w, environment: {URL: "db://u:${PW}@db", MODE: fast}, secrets: [pw]}
secrets: {pw: {environment: PW}}
"""
KEY = "name: shop\nservices: {web: {image: w, volumes: ['./app.key:/app.key:ro']}}"


def said(before, after, capsys):
    with_other_services(Seen(1, before.app), after.app, after, keep=False)
    return capsys.readouterr().err


@pytest.fixture
def in_prod(tmp_path):
    (tmp_path / "compose.yaml").write_text(MANIFEST)
    (tmp_path / ".env").write_text("PW=for-tests\nDEBUG=0")
    (tmp_path / ".env.prod").write_text("PW=real")
    return lambda **shell: load([tmp_path], environment=shell, target_environment="prod")


def test_a_missing_file_of_the_environment_is_named(in_prod, tmp_path, capsys):
    before = in_prod()
    (tmp_path / ".env.prod").unlink()
    assert said(before, in_prod(), capsys) == (
        "warning: this changes URL, the secret pw to the values in .env, because .env.prod does "
        "not exist here. Restore that file if this environment has its own values\n"
    )


def test_values_from_elsewhere_get_no_warning(in_prod, tmp_path, capsys):
    before = in_prod()
    (tmp_path / ".env.prod").write_text("")
    assert said(before, (usual := in_prod()), capsys) == ""
    (tmp_path / ".env.prod").unlink()
    assert said(before, in_prod(PW="rotated"), capsys) == ""
    (tmp_path / "compose.yaml").write_text(MANIFEST.replace("fast", "v10"))
    assert said(usual, in_prod(), capsys) == ""


def test_a_key_that_becomes_private_for_another_user_is_named(tmp_path, capsys, monkeypatch):
    (tmp_path / "app.key").write_text("key")
    (tmp_path / "app.key").chmod(0o600)
    before, owner = loaded(tmp_path, KEY), os.getuid()
    monkeypatch.setattr(os, "getuid", lambda: owner + 1)
    after = loaded(tmp_path, KEY)
    assert f"could read /app.key, but now only user {owner} can" in said(before, after, capsys)
    assert said(after, after, capsys) == ""


def test_a_pointer_of_git_lfs_is_named(tmp_path):
    (tmp_path / "app.key").write_text("version https://git-lfs.github.com/spec/v1\n")
    messages = [one.message for one in loaded(tmp_path, KEY).warnings]
    assert messages == ["app.key is only a pointer of Git LFS, and is sent as that"]


def test_a_value_that_only_resembles_one_of_the_usual_file_gets_no_warning(tmp_path, capsys):
    (tmp_path / ".env").write_text("USER=postgres\nRELOAD=true")
    web = "{image: w, environment: {URL: '${URL}', CLOSED: '${CLOSED}'}}"
    (tmp_path / "compose.yaml").write_text(f"name: shop\nservices: {{web: {web}}}")
    before, after = (
        load([tmp_path], environment={"URL": url, "CLOSED": closed}, target_environment="prod")
        for url, closed in (("postgres://a@db", "false"), ("postgres://b@db", "true"))
    )
    assert said(before, after, capsys) == ""
