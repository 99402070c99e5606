"""A database in the node's network is kept without its agent only if its port is known."""

from pathlib import Path

import pytest

from orb.manifest import load
from tests.manifest.loading import loaded

WARNING = (
    "with `network_mode: host`, Orb knows only the ports that the image of db exposes: if it "
    "listens at another one and its agent fails, a second database can start on files that nodes "
    "share"
)
BOUND = "network_mode: host, volumes: ['/mnt/db:/data']"


@pytest.mark.parametrize(
    ("keys", "is_told"),
    [
        (BOUND, True),
        ("network_mode: host, volumes: ['outer:/data']", True),
        ("network_mode: host, volumes: ['own:/data']", False),
        ("volumes: ['/mnt/db:/data']", False),
        (BOUND + ", expose: [6380]", False),
        (BOUND + ", expose: [6380/udp]", True),
        (BOUND + ", expose: [6380], pre_start: [{command: 'true'}]", False),
        (BOUND + ", deploy: {mode: replicated-job}", False),
        (BOUND + ", deploy: {mode: global}", False),
        (BOUND + ", deploy: {placement: {constraints: [node.hostname == n1]}}", False),
    ],
)
def test_one_that_could_run_twice_gets_a_warning(
    tmp_path: Path, keys: str, *, is_told: bool
) -> None:
    volumes = "volumes: {own: {}, outer: {external: true}}"
    found = loaded(tmp_path, f"services: {{db: {{image: redis, {keys}}}}}\n{volumes}")

    assert [each.message for each in found.warnings] == [WARNING] * is_told


def test_a_local_cluster_gets_none(tmp_path: Path) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text(f"services: {{db: {{image: redis, {BOUND}}}}}")

    assert load([path], environment={}, here=True).warnings == ()
