"""The profiles that a command with named services enables for their builds."""

import pytest

from cli.needed_profiles import needed_profiles
from orb.manifest import load

MANIFEST = """name: shop
services:
  web: {image: "web:1", depends_on: [db]}
  shop:
    image: "shop:1"
    depends_on: {other: {condition: service_started, required: false}}
  late:
    image: "late:1"
    depends_on: {tool: {condition: service_started, required: false}}
  tool: {build: {context: ., additional_contexts: {base: "service:base"}}, profiles: [store]}
  db: {image: "db:1", profiles: [store]}
  other: {build: {context: ., additional_contexts: {base: "service:base"}}}
  base: {build: ., profiles: [dev]}
"""


@pytest.mark.parametrize(
    ("name", "profiles"),
    [
        ("web", {"store"}),
        ("other", {"store", "dev"}),
        ("shop", {"store", "dev"}),
        ("late", {"store", "dev"}),
    ],
)
def test_only_the_base_of_a_service_that_is_applied_counts(tmp_path, name, profiles):
    (tmp_path / "Dockerfile").write_text("FROM scratch\n")
    (file := tmp_path / "compose.yaml").write_text(MANIFEST)
    whole = load([file], environment={}, profiles=("*",))
    assert set(needed_profiles(whole, (), [name])) == {"", *profiles}
