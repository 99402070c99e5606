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
        ("own:1", "/srv/pg:/var/lib/postgresql/17/main", UpdateOrder.STOP_FIRST),
        ("own:1", "/srv/pg:/var/lib/pgsql/data", UpdateOrder.STOP_FIRST),
        ("spilo-17", "/srv/pg:/home/postgres/pgdata", UpdateOrder.STOP_FIRST),
        ("postgres:17", "/run/media/disk/pg:/var/lib/postgresql/data", UpdateOrder.STOP_FIRST),
        ("my-app-mongo", "/srv/db:/data/db", UpdateOrder.STOP_FIRST),
        ("fastapi-postgres-api", "/srv/uploads:/data", UpdateOrder.START_FIRST),
        ("mongo-express", "/srv/exports:/data", UpdateOrder.START_FIRST),
        ("rediscommander/redis-commander", "/srv/exports:/data", UpdateOrder.START_FIRST),
        ("mongo-shop-store", "/srv/uploads:/app/data", UpdateOrder.START_FIRST),
        ("redis-demo-site", "/srv/site:/usr/share/nginx/html/data", UpdateOrder.START_FIRST),
        ("own:1", "/run/mysqld:/var/lib/mysql", UpdateOrder.START_FIRST),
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


@pytest.mark.parametrize(
    ("pgdata", "order"),
    [("/store/17", UpdateOrder.STOP_FIRST), ("/stores", UpdateOrder.START_FIRST)],
)
def test_pgdata_names_the_folder(tmp_path: Path, pgdata: str, order: UpdateOrder) -> None:
    text = manifest("own:1", "/srv/pg:/store") + f"    environment: [PGDATA={pgdata}]\n"
    assert loaded(tmp_path, text).app.services[0].update.order is order


@pytest.mark.parametrize(
    ("right", "order"), [("rw", UpdateOrder.STOP_FIRST), ("ro", UpdateOrder.START_FIRST)]
)
def test_the_folder_may_be_that_of_another_service(
    tmp_path: Path, right: str, order: UpdateOrder
) -> None:
    text = f"""services:
  db: {{image: postgres, volumes_from: ["files:{right}"]}}
  files: {{image: busybox, volumes: ["/srv/pg:/var/lib/postgresql/data"]}}
"""
    assert loaded(tmp_path, text).app.services[0].update.order is order
