"""A copied service of a database gets a warning if it still has the data of the first one."""

from pathlib import Path

import pytest
import yaml

from tests.manifest.loading import loaded

DATA = "/bitnami/postgresql"


def warnings(folder: Path, mount: str, **changes: object) -> list[str]:
    db = {"image": "bitnami/postgresql:16", "volumes": [mount]}
    manifest = {"services": {"db": db, "copy": db | changes}, "volumes": {"data": {}}}
    return [one.message for one in loaded(folder, yaml.safe_dump(manifest)).warnings]


@pytest.mark.parametrize("source", ["data", "/srv/pg"])
@pytest.mark.parametrize(
    "changes", [{}, {"environment": {"TZ": "UTC"}}, {"image": "bitnami/postgresql:17"}]
)
def test_a_copy_gets_a_warning(tmp_path: Path, source: str, changes: dict[str, object]) -> None:
    assert warnings(tmp_path, f"{source}:{DATA}", **changes) == [
        f"copy and db run the same program on {source}: two database servers can destroy its data"
    ]


@pytest.mark.parametrize(
    "changes",
    [
        {"command": "pg_basebackup"},
        {"environment": {"PGDATA": f"{DATA}/standby"}},
        {"volumes": [f"/srv/pg:{DATA}:ro"]},
        {"volumes": [f"/srv/other:{DATA}"]},
        {"profiles": ["spare"]},
        {"deploy": {"replicas": 0}},
        {"deploy": {"mode": "replicated-job"}},
        {"deploy": {"placement": {"constraints": ["node.hostname == n2"]}}},
    ],
)
def test_another_role_or_place_gets_none(tmp_path: Path, changes: dict[str, object]) -> None:
    assert warnings(tmp_path, f"/srv/pg:{DATA}", **changes) == []


@pytest.mark.parametrize("mount", ["data:/backups", "/srv/{{.Service.Name}}:" + DATA])
def test_other_folders_get_none(tmp_path: Path, mount: str) -> None:
    assert warnings(tmp_path, mount) == []


@pytest.mark.parametrize(
    ("target", "count"),
    [
        ("/var/lib/mysql", 1),
        ("/var/lib/mysql-data", 1),
        ("/var/lib/mysql-files", 0),
        ("/var/lib/mysql-files/", 0),
        ("/var/lib/mysql_backup", 0),
        ("/backups/mysql", 0),
    ],
)
def test_servers_may_share_imports_and_backups(tmp_path: Path, target: str, count: int) -> None:
    services = {name: {"image": "mysql:8", "volumes": [f"both:{target}"]} for name in "ab"}
    manifest = yaml.safe_dump({"services": services, "volumes": {"both": {}}})
    assert len(loaded(tmp_path, manifest).warnings) == count


@pytest.mark.parametrize("target", ["/pg-files", "/backup/pg"])
def test_the_folder_of_pgdata_has_data_whatever_its_name(tmp_path: Path, target: str) -> None:
    one = {"image": "postgres:15", "environment": {"PGDATA": target}, "volumes": [f"v:{target}"]}
    manifest = yaml.safe_dump({"services": {"a": one, "b": one}, "volumes": {"v": {}}})
    assert len(loaded(tmp_path, manifest).warnings) == 1
