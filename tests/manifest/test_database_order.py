"""A database with a bound folder stops first, whatever `order` says."""

from pathlib import Path

import pytest

from orb.spec import UpdateOrder
from tests.manifest.loading import loaded, warnings_of


def manifest(image: str, bind: str, order: str = "start-first") -> str:
    return f"""services:
  db:
    image: {image}
    volumes: ["{bind}"]
    deploy: {{update_config: {{order: {order}}}}}
"""


@pytest.mark.parametrize(
    ("image", "bind", "order"),
    [
        ("postgres:17", "/srv/pg:/var/lib/postgresql/data", UpdateOrder.STOP_FIRST),
        ("postgres:17", "/srv/pg:/pgdata", UpdateOrder.STOP_FIRST),
        ("redis:7", "/srv/redis-{{.Task.Slot}}:/data", UpdateOrder.STOP_FIRST),
        ("own:1", "/srv/db:/var/lib/mysql", UpdateOrder.STOP_FIRST),
        ("own:1", "/srv/mq:/bitnami/rabbitmq/mnesia", UpdateOrder.STOP_FIRST),
        ("redis:7", "/srv/redis-{{.Task.ID}}:/data", UpdateOrder.START_FIRST),
        ("own:1", "/srv/db:/var/lib/mysql:ro", UpdateOrder.START_FIRST),
        ("own:1", "/srv/uploads:/data", UpdateOrder.START_FIRST),
        ("own:1", "/srv/certs:/certs/kafka", UpdateOrder.START_FIRST),
        ("own:1", "/run/postgresql:/run/postgresql", UpdateOrder.START_FIRST),
    ],
)
def test_only_a_database_with_its_files_there_cannot_start_first(
    tmp_path: Path, image: str, bind: str, order: UpdateOrder
) -> None:
    assert loaded(tmp_path, manifest(image, bind)).app.services[0].update.order is order


def test_it_is_reported_if_the_manifest_says_otherwise(tmp_path: Path) -> None:
    asked, usual = (
        warnings_of(tmp_path, manifest("redis:7", "/srv/redis:/data", order))
        for order in ("start-first", "stop-first")
    )
    warning = (
        "compose.yaml:5:14: warning: db stops first: two databases at once would damage the files "
        "in its folder\n"
        "  Write `order: stop-first`. If it only reads the folder, bind that with `:ro`."
    )
    assert [one for one in asked if one not in usual] == [warning]
