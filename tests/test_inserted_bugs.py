"""The list of bugs that the suite must find fits the code."""

import pytest

from tests.inserted_bugs import BUGS, ROOT, Bug, is_found, main


def test_each_inserted_bug_changes_exactly_one_place() -> None:
    places = {bug.name: (ROOT / bug.file).read_text().count(bug.right) for bug in BUGS}
    assert places == dict.fromkeys(places, 1)


def test_the_tests_of_each_inserted_bug_exist() -> None:
    assert [name for bug in BUGS for name in bug.tests.split() if not (ROOT / name).exists()] == []


def test_a_test_that_always_fails_finds_nothing(tmp_path) -> None:
    (tmp_path / "test_it.py").write_text("def test_it(): assert 1 == 2")
    with pytest.raises(RuntimeError, match="fails without it too"):
        is_found(Bug("any", "test_it.py", "2", "30", "test_it.py"), tmp_path)


def test_an_unknown_name_is_no_success() -> None:
    with pytest.raises(SystemExit, match="no bug named typo"):
        main(["typo"])
