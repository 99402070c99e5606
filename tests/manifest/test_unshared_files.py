"""Configs and secrets that Compose would copy into a shared volume."""

import pytest

from tests.manifest.loading import loaded

WARNING = (
    "web does not get the config 'c' through 'v': unlike Compose, Orb does not copy it there, "
    "so the file is empty or outdated"
)


@pytest.mark.parametrize(
    ("source", "seed", "web", "expected"),
    [
        ("content: a", "v:/v", "volumes: ['v:/w:ro']", [WARNING]),
        ("content: a", "v:/v/sub, x:/v", "volumes: ['v:/w']", [WARNING]),
        ("content: a", "v:/v, x:/v/sub", "volumes: ['v:/w']", []),
        ("content: a", "v:/v/s", "volumes: ['v:/w']", []),
        ("content: a", "/v", "volumes: [/v]", []),
        ("content: a", "v:/v", "volumes: ['x:/v']", []),
        ("content: a", "v:/v", "volumes: ['v:/w'], configs: [{source: c, target: /w/sub/c}]", []),
        ("file: compose.yaml", "v:/v", "volumes: ['v:/w']", []),
    ],
)
def test_a_service_that_misses_the_copy_is_named(tmp_path, source, seed, web, expected):
    text = f"""
services:
  seed: {{image: i, volumes: [{seed}], configs: [{{source: c, target: /v/sub/c}}]}}
  web: {{image: i, {web}}}
configs: {{c: {{{source}}}}}
volumes: {{v: , x: }}
"""
    assert [one.message for one in loaded(tmp_path, text).warnings] == expected
