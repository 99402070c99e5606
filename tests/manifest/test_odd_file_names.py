"""A path that cannot be sent is refused with its true reason."""

import pytest

from tests.manifest.loading import refusal

LATIN_1 = "caf\udce9"


@pytest.mark.parametrize("bind", ["..:/conf:ro", "./data:/data"])
def test_a_name_that_is_not_utf_8_is_named(tmp_path, bind):
    (tmp_path / "conf" / LATIN_1).mkdir(parents=True)
    (tmp_path / "conf" / LATIN_1 / "menu").write_text("tea")
    text = f"services: {{web: {{image: web, volumes: ['{bind}']}}}}"
    assert refusal(tmp_path / "conf" / LATIN_1, text) == (
        f"compose.yaml:1:40: the name {LATIN_1!r} in this path is not UTF-8 text\n"
        "  Rename the file or folder."
    )
