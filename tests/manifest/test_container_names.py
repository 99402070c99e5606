"""A `container_name` that leads to two services gets a warning."""

import pytest

from tests.manifest.loading import warnings_of

WARNING = (
    "the name cache leads to {} and to second: while both run, each gets a part of the calls, and "
    "of the data that they write\n  "
    "Give each service a `container_name` of its own, or remove it."
)


@pytest.mark.parametrize(
    ("first", "more", "other"),
    [
        ("redis: {image: i, container_name: cache}", "", "redis"),
        ("redis: {image: i, container_name: Cache}", "", "redis"),
        ("cache: {image: i}", "", "cache"),
        ("redis: {image: i, container_name: redis}", "", ""),
        ("redis: {image: i, container_name: cache}", "networks: [other]", ""),
        ("redis: {image: i, container_name: cache, profiles: [off]}", "", ""),
    ],
)
def test_a_name_of_two_services_on_one_network(tmp_path, first, more, other):
    copy = f"second: {{image: i, container_name: cache, {more}}}"
    text = f"services:\n  {first}\n  {copy}\nnetworks: {{other: {{}}}}\n"
    found = [one.partition(": warning: ")[2] for one in warnings_of(tmp_path, text)]
    assert found == [WARNING.format(other)] * bool(other)
