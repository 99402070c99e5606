"""The folder of `orbctl init` keeps its keys out of Git."""

import pytest

from cli.certificate_folder import authority_in


@pytest.mark.parametrize(("left", "is_ignored"), [("ca", True), ("notes", False)])
def test_the_empty_folder_of_a_failed_attempt_is_ignored_like_a_new_one(tmp_path, left, is_ignored):
    (tmp_path / left).mkdir()
    authority_in(tmp_path, "test")
    assert (tmp_path / ".gitignore").exists() is is_ignored
