"""A running service does not get an empty folder in place of one that was sent with its app."""

import shutil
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
    with pytest.raises(InvalidInput, match="web would get an empty folder at /srv: "):
        with_other_services(seen, after.app, after, keep=False)
    assert with_other_services(Seen(1, after.app), after.app, after, keep=False) == after.app


@pytest.mark.parametrize("is_emptied", [False, True])
def test_an_absolute_path_and_an_emptied_folder_are_taken_as_written(html, is_emptied):
    seen = Seen(1, site(html.parent).app)
    if is_emptied:
        (html / "index").unlink()
    after = site(html.parent, SENT if is_emptied else f"{html}:/srv:ro")
    assert with_other_services(seen, after.app, after, keep=False) == after.app
