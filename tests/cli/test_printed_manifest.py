"""Applying the output of `orbctl config` meets the same checks as applying the files."""

from pathlib import Path

import pytest

from cli.origin import project_of
from orb.manifest import ManifestError, load

MANIFEST = "services: {web: {image: i, secrets: [pw]}}\nsecrets: {pw: {environment: PW}}"


def printed(orbctl, manifest, *options):
    Path("compose.yaml").write_text(manifest)
    result = orbctl("config", *options)
    assert result.exit_code == 0
    Path("printed.yaml").write_text(result.stdout)
    return Path("printed.yaml")


def origin(path, **options):
    return project_of(load([path], environment={}, **options), takes_over=False).origin


def test_an_app_with_the_name_of_its_folder_stays_with_its_project(orbctl) -> None:
    path = printed(orbctl, "services: {web: {image: i}}")
    assert origin(path) == origin(Path("compose.yaml")) != ""
    assert origin(path, project_name="project") == ""
    path.write_text(path.read_text().replace("name: project", "name: other"))
    assert origin(path) == ""


def test_an_app_with_its_own_name_has_no_project(orbctl) -> None:
    assert "x-orb" not in printed(orbctl, "name: a\nservices: {web: {image: i}}").read_text()


def test_a_relative_path_that_is_not_sent_stays_known(orbctl) -> None:
    path = printed(orbctl, "services: {web: {image: i, volumes: ['./conf:/a:ro', '/srv:/b']}}")
    assert load([path], environment={}).given.not_sent == {str(Path("conf").absolute())}
    assert load([path], environment={}, here=True).given.not_sent == set()


@pytest.mark.parametrize("by_file", [True, False])
def test_a_secret_does_not_get_the_value_that_was_overridden(orbctl, monkeypatch, by_file) -> None:
    Path(".env").write_text("PW=dev")
    Path("prod.env").write_text("PW=live")
    if not by_file:
        monkeypatch.setenv("PW", "live")
    path = printed(orbctl, MANIFEST, *(("--env-file", "prod.env") if by_file else ()))

    with pytest.raises(ManifestError, match="`config` has overridden PW, but"):
        load([path], environment={})
    assert "live" not in path.read_text()
    for environment in ({"PW": "live"}, {"COMPOSE_ENV_FILES": "prod.env"}):
        assert load([path], environment=environment).contents == (b"live",)


def test_another_folder_has_its_own_variables(orbctl) -> None:
    Path(".env").write_text("PW=dev")
    Path("live").mkdir()
    Path("live/.env").write_text("PW=live")
    path = printed(orbctl, MANIFEST, "--env-file", "live/.env").rename("live/printed.yaml")
    assert load([path], environment={}).contents == (b"live",)


def test_a_value_that_was_not_overridden_is_read_again(orbctl) -> None:
    Path(".env").write_text("PW=dev\nCOMPOSE_PROJECT_NAME=shop")
    assert load([printed(orbctl, MANIFEST)], environment={}).contents == (b"dev",)


def test_a_preview_does_not_become_the_app_that_the_variables_name(orbctl) -> None:
    Path(".env").write_text("COMPOSE_PROJECT_NAME=live")
    path = printed(orbctl, "services: {web: {image: i}}", "-p", "preview")

    for environment in ({}, {"COMPOSE_ENV_FILES": ".env"}):
        with pytest.raises(ManifestError, match="has overridden COMPOSE_PROJECT_NAME"):
            load([path], environment=environment)
    assert load([path], environment={}, project_name="preview").app.name == "preview"
    Path(".env").unlink()
    assert load([path], environment={}).app.name == "preview"


@pytest.mark.parametrize(
    ("dotenv", "named"),
    [
        ("PW=a\nCOMPOSE_PROJECT_NAME=shop-${STAGE:-live}", "COMPOSE_PROJECT_NAME"),
        ("STAGE=live\nPW=of-${STAGE}", "STAGE"),
    ],
)
def test_a_value_may_be_built_from_an_overridden_one(orbctl, monkeypatch, dotenv, named) -> None:
    Path(".env").write_text(dotenv)
    monkeypatch.setenv("STAGE", "preview")
    path = printed(orbctl, MANIFEST)

    with pytest.raises(ManifestError, match=f"has overridden {named}, but"):
        load([path], environment={})
    same = {"STAGE": "preview"}
    assert load([path], environment=same).app == load([Path()], environment=same).app


def test_the_folder_of_the_manifest_counts_too(orbctl) -> None:
    Path("deploy").mkdir()
    for name, text in (("compose.yaml", MANIFEST), (".env", "PW=dev"), ("prod.env", "PW=live")):
        Path("deploy", name).write_text(text)
    path = printed(orbctl, "", "-f", "deploy/compose.yaml", "--env-file", "deploy/prod.env")
    with pytest.raises(ManifestError, match="has overridden PW, but"):
        load([path.rename("deploy/printed.yaml")], environment={})


def test_a_config_is_not_read_again(orbctl, monkeypatch) -> None:
    Path(".env").write_text("PW=dev")
    monkeypatch.setenv("PW", "live")
    path = printed(orbctl, MANIFEST.replace("secrets", "configs"))
    assert load([path], environment={}).contents == (b"live",)


def test_a_secret_may_be_built_from_another_one(orbctl, monkeypatch) -> None:
    Path(".env").write_text("PW=dev\nURL=db:${PW}")
    monkeypatch.setenv("PW", "live")
    both = MANIFEST.replace("[pw]", "[pw, url]").replace("PW}", "PW}, url: {environment: URL}")
    path = printed(orbctl, both)
    assert load([path], environment={"PW": "live"}).contents == (b"live", b"db:live")


def test_a_secret_may_be_overridden_together_with_its_parts(orbctl, monkeypatch) -> None:
    Path(".env").write_text("STAGE=dev\nPW=of-${STAGE}")
    monkeypatch.setenv("STAGE", "live")
    monkeypatch.setenv("PW", "of-live")
    with pytest.raises(ManifestError, match="has overridden PW, but"):
        load([printed(orbctl, MANIFEST)], environment={})
