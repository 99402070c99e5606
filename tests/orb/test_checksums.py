"""Checksums name the groups in which two copies differ."""

from random import Random

import pytest

from orb.checksums import FEW_GROUPS, GROUPS, Checksums


@pytest.mark.parametrize("size", [0, 1, FEW_GROUPS, FEW_GROUPS + 1, GROUPS])
def test_several_tables_are_compared_as_one_also_after_changes(size):
    chance, theirs = Random(size), Checksums()
    first, *more = tables = [Checksums() for _ in range(3)]
    for table, groups in zip(tables, (size, 2, 500), strict=True):
        for group in chance.sample(range(GROUPS), groups):
            table.toggle(group, hashed := chance.getrandbits(64))
            theirs.toggle(group, hashed)
    assert first.differing(theirs.packed(), more) == []
    for table, group in zip(tables, (0, 7, GROUPS - 1), strict=True):
        table.toggle(group, 1 << 63)
    assert first.differing(theirs.packed(), more) == [0, 7, GROUPS - 1]
