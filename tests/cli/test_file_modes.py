"""The default permissions of a file let a program change its copy, and replace no running task."""

from dataclasses import replace
from pathlib import Path

import pytest

from cli.apply_arguments import selected
from cli.apply_release import Seen, with_other_services
from cli.merging import with_held_defaults
from orb.spec import AppSpec
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from tests.cli.test_keeping import loaded

MANIFEST = """
name: shop
services:
  web:
    image: {image}
    configs: [{{source: site{mode}}}, inline]
    secrets: [{{source: key{mode}}}]
    deploy: {{resources: {{reservations: {reserved}}}}}
configs: {{site: {{file: ./site}}, inline: {{content: a}}}}
secrets: {{key: {{file: ./key}}}}
"""


def manifest(mode: str = "", image: str = "web:1", reserved: str = "{}") -> str:
    return MANIFEST.format(mode=mode and f", mode: '{mode}'", image=image, reserved=reserved)


def modes(app: AppSpec) -> list[int]:
    return [one.mode for one in app.services[0].task.container.files]


def sent(folder: Path, before: str, after: str) -> AppSpec:
    new = loaded(folder, after)
    return with_other_services(Seen(1, loaded(folder, before).app), new.app, new, keep=False)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for name in ("site", "key"):
        (tmp_path / name).write_text(name)
    return tmp_path


@pytest.mark.parametrize("own", [0o400, 0o444, 0o600, 0o666])
def test_the_owner_may_write_to_a_content_from_a_file(folder: Path, own: int) -> None:
    """Redis Sentinel refused the copy that `cp` had made of its configuration."""
    (folder / "site").chmod(own)
    assert modes(loaded(folder, manifest()).app) == [0o644, 0o444, 0o644]


@pytest.mark.parametrize("reserved", ["{}", "{cpus: 1}"])
def test_an_unchanged_service_keeps_the_former_default(folder: Path, reserved: str) -> None:
    before = manifest("0444", reserved=reserved)
    assert sent(folder, before, manifest(reserved=reserved)) == loaded(folder, before).app


def test_an_unchanged_service_keeps_the_former_reservation_too(folder: Path) -> None:
    before = manifest("0444", reserved="{cpus: 0.1}")
    assert sent(folder, before, manifest()) == loaded(folder, before).app


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (manifest("0444"), manifest(image="web:2")),
        (manifest("0444"), manifest("0644")),
        (manifest("0400"), manifest()),
        (manifest("0555"), manifest()),
    ],
)
def test_a_changed_service_gets_the_new_permissions(folder: Path, before: str, after: str) -> None:
    assert modes(sent(folder, before, after)) == [0o644, 0o444, 0o644]


def test_the_mode_of_another_service_for_the_same_path_is_no_change(folder: Path) -> None:
    other = "services:\n  worker: {image: w, secrets: [{source: key, mode: '0400'}]}\n"
    before, after = (one.replace("services:\n", other) for one in (manifest("0444"), manifest()))
    assert sent(folder, before, after) == loaded(folder, before).app


def test_programs_keep_the_former_default_too(folder: Path) -> None:
    before = loaded(folder, manifest("0444")).app
    assert with_held_defaults(loaded(folder, manifest()).app, before, ()) == before


@pytest.mark.parametrize("former", ["0544", "0754"])
def test_a_script_keeps_the_mode_of_a_former_checkout(folder: Path, former: str) -> None:
    for file in folder.iterdir():
        file.chmod(0o744)
    before = loaded(folder, manifest(former)).app
    assert sent(folder, manifest(former), manifest()) == before
    assert with_held_defaults(loaded(folder, manifest()).app, before, ()) == before


def test_a_script_that_a_person_opens_to_all_is_a_change(folder: Path) -> None:
    (folder / "site").chmod(0o755)
    assert modes(sent(folder, manifest("0544"), manifest())) == [0o755, 0o444, 0o644]


@pytest.mark.parametrize(("mode", "stays"), [(0o444, True), (0o644, False)])
def test_a_folder_that_the_first_release_has_sent_is_no_change(folder: Path, mode, stays) -> None:
    (folder / "html").mkdir()
    (folder / "html" / "index").write_text("hello")
    new = loaded(folder, "name: shop\nservices: {web: {image: w, volumes: ['./html:/srv:ro']}}")
    (web,) = new.app.services
    files = tuple(replace(one, mode=mode) for one in web.task.container.files)
    task = replace(web.task, container=replace(web.task.container, tmpfs={}, files=files))
    before = replace(new.app, services=(replace(web, task=task),))
    found = with_other_services(Seen(1, before), new.app, new, keep=False)
    assert found == (before if stays else new.app)


ON_A_FOLDER = """
name: shop
services:
  db: {image: d, volumes: ["pg:/data"]}
  seed: {image: s, restart: "no", volumes: ["pg:/data"]}
volumes: {pg: {driver_opts: {type: none, o: bind, device: /srv/pg}}}
"""


def with_device(app: AppSpec, device: str) -> AppSpec:
    message = to_message(app, types_pb2.AppSpec)
    mounted = (one.task.container.mounts[0].volume for one in message.services)
    for volume in (*message.volumes, *mounted):
        volume.driver_opts["device"] = device
    return to_record(message, AppSpec, "spec")


@pytest.mark.parametrize("only", [False, True])
@pytest.mark.parametrize("former", ["/srv/pg/", "/a/../srv/pg", "//srv/pg"])
def test_a_volume_keeps_the_notation_of_its_folder(folder: Path, former: str, only) -> None:
    new = loaded(folder, ON_A_FOLDER)
    before = with_device(new.app, former)
    new = selected(new, ["db"], with_needs=True) if only else new
    assert with_other_services(Seen(1, before), new.app, new, keep=False, only=only) == before


@pytest.mark.parametrize(("options", "former"), [("bind", "/pg"), ("rw", "/srv/pg/")])
def test_another_folder_or_a_corrected_disk_is_a_change(folder: Path, options, former) -> None:
    new = loaded(folder, ON_A_FOLDER.replace("bind", options))
    seen = Seen(1, with_device(new.app, former))
    assert with_other_services(seen, new.app, new, keep=False) == new.app
