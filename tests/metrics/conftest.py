"""Closes the databases that a test leaves open: Python 3.13 warns of them in some later test."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from controlplane.metrics.database import Database


@pytest.fixture(autouse=True)
def closed_databases(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    opened: list[Database] = []
    open_database = Database.__init__

    def remembered(database: Database, path: Path | None, bytes_max: int) -> None:
        open_database(database, path, bytes_max)
        opened.append(database)

    monkeypatch.setattr(Database, "__init__", remembered)
    yield
    for database in opened:
        database.close()
