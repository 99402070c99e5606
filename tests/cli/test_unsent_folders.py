"""A running service does not get an empty folder in place of one that was sent with its app."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from cli.apply_release import Seen, with_other_services
from orb.errors import InvalidInput
from tests.cli.test_keeping import loaded

SENT = "./html:/srv:ro"


def site(folder: Path, bind: str = SENT):
    return loaded(folder, f"name: shop\nservices: {{web: {{image: w, volumes: [{bind}]}}}}")


@pytest.fixture
def html(tmp_path: Path) -> Path:
    (folder := tmp_path / "html").mkdir()
    (folder / "index").write_text("hello")
    return folder


@pytest.mark.parametrize(
    ("change", "bind"),
    [
        (lambda html: (html / "film").write_bytes(b"x" * 2_000_000), SENT),
        (lambda html: (html / "link").symlink_to("index"), SENT),
        (lambda html: [(html / str(number)).touch() for number in range(100)], SENT),
        (shutil.rmtree, SENT),
        (lambda _: None, "./html:/srv"),
    ],
)
def test_a_folder_that_is_no_longer_sent_is_refused(html, change, bind):
    seen = Seen(1, site(html.parent).app)
    change(html)
    after = site(html.parent, bind)
    with pytest.raises(InvalidInput, match="web would lose what was sent to /srv: "):
        with_other_services(seen, after.app, after, keep=False)
    assert with_other_services(Seen(1, after.app), after.app, after, keep=False) == after.app


@pytest.mark.parametrize(
    "bind",
    ["./html/index:/srv:ro", "{type: bind, source: ./html/index, target: /srv, read_only: true}"],
)
def test_a_file_that_another_checkout_lacks_is_refused(html, bind):
    seen = Seen(1, site(html.parent, bind).app)
    (html / "index").unlink()
    after = site(html.parent, bind)
    with pytest.raises(InvalidInput, match=r"would lose what was sent to /srv: .* does not exist"):
        with_other_services(seen, after.app, after, keep=False)


@pytest.mark.parametrize("change", [Path.mkdir, lambda path: path.write_bytes(b"x" * 600_000)])
def test_so_is_a_file_that_has_become_too_large_or_a_folder(html, change):
    bind = "./html/index:/srv:ro"
    seen = Seen(1, site(html.parent, bind).app)
    (html / "index").unlink()
    change(html / "index")
    after = site(html.parent, bind)
    with pytest.raises(InvalidInput, match="can no longer be sent"):
        with_other_services(seen, after.app, after, keep=False)


def said_about(seen, after, capsys) -> str:
    assert with_other_services(seen, after.app, after, keep=False) == after.app
    return capsys.readouterr().err


def test_a_bind_may_take_the_place_of_a_config_below_it(tmp_path, capsys):
    service = "services: {web: {image: w, configs: [{source: c, target: /srv/seed.json}]}}"
    seen = Seen(1, loaded(tmp_path, f"name: shop\n{service}\nconfigs: {{c: {{content: a}}}}").app)
    assert said_about(seen, site(tmp_path, "./data:/srv"), capsys) == ""


def test_an_absolute_path_is_taken_as_written(html, capsys):
    seen = Seen(1, site(html.parent).app)
    assert said_about(seen, site(html.parent, f"{html}:/srv:ro"), capsys) == ""


@pytest.mark.parametrize("left", [(), (".gitkeep",)])
def test_an_emptied_folder_gets_a_warning(html, left, capsys):
    seen = Seen(1, site(html.parent).app)
    (html / "index").unlink()
    for name in left:
        (html / name).touch()
    warning = f"warning: web loses what was sent to /srv: {html} is empty\n"
    assert said_about(seen, site(html.parent), capsys) == warning


def test_another_checkout_is_warned_that_it_means_another_path_of_the_node(html, capsys):
    (html / "link").symlink_to("index")
    (other := html.parent / "other").mkdir()
    seen = Seen(1, site(html.parent).app)
    assert said_about(seen, site(html.parent), capsys) == ""
    warning = f"web gets {other}/html of its node at /srv, no longer {html},"
    assert warning in said_about(seen, site(other), capsys)


@pytest.mark.parametrize("mode", [0o700, 0o750, 0o775])
def test_the_umask_of_a_checkout_does_not_decide_who_can_run_a_script(html, mode):
    (html / "index").chmod(mode)
    (web,) = site(html.parent).app.services
    assert [one.mode for one in web.task.container.files] == [0o755]


@pytest.mark.parametrize("left", [".DS_Store", "sub/.gitkeep"])
def test_a_folder_with_only_placeholders_counts_as_emptied(html, left, capsys):
    seen = Seen(1, site(html.parent).app)
    (html / "sub").mkdir()
    (html / "index").rename(html / left)
    assert said_about(seen, site(html.parent), capsys) == (
        f"warning: web loses what was sent to /srv: {html} is empty\n"
    )


def test_a_data_folder_may_take_the_place_of_a_sent_file_below_it(html, capsys):
    seen = Seen(1, site(html.parent, "./html/index:/srv/index:ro").app)
    assert said_about(seen, site(html.parent, "./data:/srv"), capsys) == ""


@pytest.mark.parametrize("name", ["index", "Übersicht.html"])
def test_a_missing_folder_that_the_first_release_has_sent_is_refused(html, name):
    (html / "index").rename(html / name)
    app = site(html.parent).app
    (web,) = app.services
    files = tuple(replace(one, mode=0o444) for one in web.task.container.files)
    task = replace(web.task, container=replace(web.task.container, files=files, tmpfs={}))
    seen = Seen(1, replace(app, services=(replace(web, task=task),)))
    shutil.rmtree(html)
    after = site(html.parent)
    with pytest.raises(InvalidInput, match="web would lose what was sent to /srv: "):
        with_other_services(seen, after.app, after, keep=False)


@pytest.mark.parametrize("bind", [SENT, "./html/index:/srv:ro"])
def test_a_path_of_the_node_that_becomes_a_copy_gets_one_warning(html, bind, capsys):
    (html / "index").unlink()
    before = site(html.parent, bind)
    (html / "index").write_text("written by another app")
    after = site(html.parent, bind)

    path = html.parent / bind.partition(":")[0]
    assert said_about(Seen(1, before.app), after, capsys) == (
        f"warning: web gets a copy at /srv, no longer {path} of its node. If it must see what "
        "others write there, bind that absolute path\n"
    )
    assert not said_about(Seen(2, after.app), after, capsys)
