"""The ports at which known databases listen by default."""

import re
from typing import Final

from orb.data_folders import database_mounts
from orb.images import repository_of
from orb.spec import TaskSpec

_USUAL: Final = {
    "postgres|postgis|pgvector|timescale|pgsql|pgdata": 5432,
    "mysql|mariadb|percona(?!.*(mongo|postgres))": 3306,
    "mssql": 1433,
    "mongo": 27017,
    "redis|valkey": 6379,
    "etcd": 2379,
    "elasticsearch|opensearch": 9200,
    "clickhouse": 8123,
    "cassandra": 9042,
    "cockroach": 26257,
    "couchdb": 5984,
    "influxdb": 8086,
    "neo4j": 7687,
    "rabbitmq|mnesia": 5672,
    "kafka": 9092,
}
"""The default ports of databases, by parts of the names of their images and folders."""


def default_ports(spec: TaskSpec) -> set[int]:
    """The default port of the database, by its image or else by its folders."""
    image = repository_of(spec.container.image).rpartition("/")[2]
    folders = " ".join(one.target for one in database_mounts(spec))
    for text in (image, folders, "pgdata" if "PGDATA" in spec.container.environment else ""):
        if found := {port for name, port in _USUAL.items() if re.search(name, text)}:
            return found
    return set()
