"""Files that are included or extended from other folders: their paths start where they stand."""

import os
from pathlib import Path

import pytest

from orb.manifest import load


def write(folder: Path, **files: str) -> None:
    for name, text in files.items():
        path = folder / name.replace("__", "/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".yaml").write_text(text)


def contexts(folder: Path) -> dict[str, str]:
    """What each service is built from, seen from the first manifest."""
    builds = load([folder / "compose.yaml"], environment={}).builds
    return {name: os.path.relpath(build.context, folder) for name, build in builds.items()}


def test_an_image_is_built_from_the_folder_of_its_own_file(tmp_path: Path) -> None:
    write(
        tmp_path,
        backend__compose=(
            "services:\n  api: {build: .}\n  job: {build: {dockerfile: Job, context: ../lib}}\n"
            "  cron: {build: {dockerfile: Cron}}\n"
        ),
        compose=(
            "include: [backend/compose.yaml]\nservices:\n"
            "  web: {extends: {file: backend/compose.yaml, service: api}}\n  own: {build: .}\n"
        ),
    )
    assert contexts(tmp_path) == {
        "api": "backend",
        "cron": "backend",
        "job": "lib",
        "own": ".",
        "web": "backend",
    }


def test_an_extended_build_without_context_uses_that_of_the_project(tmp_path: Path) -> None:
    extends = "{extends: {file: %sbase.yaml, service: base}}"
    write(
        tmp_path,
        common__base="services:\n  base: {build: {target: prod}}\n",
        jobs__compose=f"services:\n  job: {extends % '../common/'}\n",
        compose=(
            "include: [jobs/compose.yaml]\n"
            f"services:\n  web: {extends % 'common/'}\n  api: {{build: ./api}}\n"
            f"---\nservices:\n  api: {extends % 'common/'}\n"
        ),
    )
    assert contexts(tmp_path) == {"api": "api", "job": "jobs", "web": "."}


def test_what_a_builder_fetches_is_no_folder(tmp_path: Path) -> None:
    contexts = "{base: docker-image://x, lib: ./lib, api: 'service:b'}"
    write(
        tmp_path,
        more__compose=(
            "services:\n  a:\n    build:\n      context: https://example.com/a.git\n"
            f"      additional_contexts: {contexts}\n  b: {{build: .}}\n"
        ),
        compose="include: [more/compose.yaml]\n",
    )
    build = load([tmp_path / "compose.yaml"], environment={}).builds["a"]
    assert build.context == "https://example.com/a.git"
    assert build.additional_contexts == {
        "base": "docker-image://x",
        "lib": str(tmp_path / "more/lib"),
        "api": "service:b",
    }


def test_a_step_before_the_start_has_the_files_and_variables_of_its_own_folder(
    tmp_path: Path,
) -> None:
    step = "{command: x, volumes: ['./data:/data'], env_file: a.env, environment: [WORD]}"
    write(
        tmp_path,
        db__compose=f"services: {{db: {{image: i, pre_start: [{step}]}}}}\n",
        compose="include: [db/compose.yaml]\n",
    )
    (tmp_path / "db/a.env").write_text("A=1\n")
    (tmp_path / "db/.env").write_text("WORD=inner\n")
    _, job = load([tmp_path / "compose.yaml"], environment={}).app.services
    container = job.task.container
    assert [mount.source for mount in container.mounts] == [str(tmp_path / "db/data")]
    assert container.environment == {"A": "1", "WORD": "inner"}


def test_an_equals_sign_is_part_of_a_path_or_address(tmp_path: Path) -> None:
    (tmp_path / "part").mkdir()
    (tmp_path / "part/compose.yaml").write_text(
        "services:\n  api:\n    build:\n      context: v=1\n"
        "      additional_contexts: [a=v=2, 'b=https://example.com/b.tar?v=3']\n"
    )
    (tmp_path / "compose.yaml").write_text("include: [part/compose.yaml]\n")
    build = load([tmp_path], environment={}).builds["api"]
    assert (build.context, build.additional_contexts) == (
        f"{tmp_path}/part/v=1",
        {"a": f"{tmp_path}/part/v=2", "b": "https://example.com/b.tar?v=3"},
    )


def test_a_secret_of_a_build_has_the_variables_of_its_own_folder(tmp_path: Path) -> None:
    write(
        tmp_path,
        api__compose="services: {api: {build: {secrets: [s]}}}\nsecrets: {s: {environment: T}}\n",
        compose="include: [api/compose.yaml]\n",
    )
    (tmp_path / "api/.env").write_text("T=abc\n")
    (secret,) = load([tmp_path], environment={}).builds["api"].secrets
    assert secret.value == "abc"


@pytest.mark.parametrize("setting", ["project_directory: '${FOLDER:-}'", "env_file: []"])
def test_an_empty_setting_of_an_included_file_means_its_default(
    tmp_path: Path, setting: str
) -> None:
    write(
        tmp_path,
        more__compose="services: {api: {image: 'api:${TAG:-latest}', build: .}}",
        compose=f"include: [{{path: more/compose.yaml, {setting}}}]",
    )
    (tmp_path / "more/.env").write_text("TAG=7\n")
    (api,) = load([tmp_path / "compose.yaml"], environment={}).app.services
    assert (api.task.container.image, contexts(tmp_path)) == ("api:7", {"api": "more"})


def test_the_null_device_is_an_empty_file(tmp_path: Path) -> None:
    write(
        tmp_path,
        compose=(
            "services: {api: {image: 'api:${TAG:-1}', env_file: /dev/null, secrets: [key]}}\n"
            "secrets: {key: {file: /dev/null}}\n"
        ),
    )
    (tmp_path / ".env").write_text("TAG=7\n")
    paths = [tmp_path / "compose.yaml", Path("/dev/null")]
    found = load(paths, environment={"COMPOSE_ENV_FILES": "/dev/null"})
    (api,) = found.app.services
    assert (api.task.container.image, found.contents) == ("api:1", (b"",))


@pytest.mark.parametrize("key", ["pre_start", "post_start", "pre_stop"])
@pytest.mark.parametrize("names", ["[A]", "{A: null}"])
def test_a_hook_that_repeats_an_included_one_runs_once(
    tmp_path: Path, key: str, names: str
) -> None:
    text = f"services:\n  web:\n    image: a\n    {key}: [{{command: go, environment: {names}}}]\n"
    include = "include: [inner/compose.yaml]\n"
    write(tmp_path, inner__compose=text, once=include, twice=include + text)
    (tmp_path / "inner/.env").write_text("A=1\n")
    once, twice = (load([tmp_path / f"{name}.yaml"], environment={}) for name in ("once", "twice"))
    assert twice.app == once.app
