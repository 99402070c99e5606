"""Settings of a web service that an anchor also gives to a migration or a database."""

from pathlib import Path

import pytest

from orb.data_folders import database_volumes
from orb.manifest import Loaded
from tests.manifest.loading import loaded


def with_migration(folder: Path, shared: str) -> Loaded:
    text = f"""x-app: &app {{image: app, {shared}}}
services:
  migrate: *app
  web: {{<<: *app, depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
"""
    return loaded(folder, text)


def test_a_migration_does_not_autoscale(tmp_path: Path) -> None:
    found = with_migration(tmp_path, "x-orb: {autoscale: {min: 2, max: 5}}")
    assert [(one.name, one.replicas) for one in found.app.services if not one.autoscale] == [
        ("migrate", 1)
    ]
    assert [one.message for one in found.warnings] == [
        "`autoscale` has no effect: others wait for migrate to complete"
    ]


@pytest.mark.parametrize(
    ("deploy", "expected"),
    [
        ("mode: global", ["migrate does its work once on each node"]),
        ("replicas: 3", ["migrate does its work 3 times, once in each replica"]),
        ("replicas: 1", []),
        ("replicas: 3, mode: replicated-job", []),
    ],
)
def test_several_replicas_of_a_migration_are_warned_of(
    tmp_path: Path, deploy: str, expected: list[str]
) -> None:
    found = with_migration(tmp_path, f"deploy: {{{deploy}}}")
    assert [one.message for one in found.warnings] == expected


@pytest.mark.parametrize(
    ("image", "source", "deploy", "count"),
    [
        ("redis", "data", "mode: global", 1),
        ("redis", "/srv/data", "mode: global", 1),
        ("redis", "/srv/data", "replicas: 2, placement: {max_replicas_per_node: 1}", 1),
        ("redis", "/srv/data", "replicas: 1", 0),
        ("collector", "data", "mode: global", 0),
    ],
)
def test_a_database_with_other_data_on_each_node_is_noted(
    tmp_path: Path, image: str, source: str, deploy: str, count: int
) -> None:
    db = f"{{image: {image}, volumes: ['{source}:/data'], deploy: {{{deploy}}}}}"
    notes = loaded(tmp_path, f"services: {{db: {db}}}\nvolumes: {{data: {{}}}}").notes
    said = "db has other data on each node, and its name leads to any of them"
    assert [one.message for one in notes].count(said) == count


@pytest.mark.parametrize(("folder", "shared"), [("pg", ["data"]), ("{{.Task.Slot}}", [])])
def test_replicas_with_a_pgdata_of_their_own_share_no_database(
    tmp_path: Path, folder: str, shared: list[str]
) -> None:
    service = f"image: postgres, volumes: ['data:/db'], environment: {{PGDATA: '/db/{folder}'}}"
    found = loaded(tmp_path, f"services: {{db: {{{service}}}}}\nvolumes: {{data: }}")
    assert [one.source for one in database_volumes(found.app.services[0].task)] == shared
