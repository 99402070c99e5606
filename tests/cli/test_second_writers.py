"""A renamed database must not start beside the old one, which `apply SERVICE` or --keep leaves."""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from cli.apply_arguments import selected
from cli.apply_release import Seen, with_other_services
from orb.errors import InvalidInput
from tests.cli.fake_control import a_service_view
from tests.cli.test_keeping import loaded

Services = dict[str, dict[str, object]]


def writer(
    mount: str = "rows:/data", image: str = "postgres:15", **keys: object
) -> dict[str, object]:
    return {"image": image, "volumes": [mount], **keys}


DATABASE = writer("rows:/var/lib/postgresql/data")


def applied(
    folder: Path, old: Services, new: Services, *names: str, keep: bool, share: bool = False
) -> list[str]:
    """The services of the app after the second manifest."""
    texts = (
        yaml.safe_dump({"name": "shop", "services": each, "volumes": {"rows": {}, "other": {}}})
        for each in (old, new)
    )
    before, whole = (loaded(folder, text) for text in texts)
    after = selected(whole, names, with_needs=True)
    spec = with_other_services(
        Seen(1, before.app), after.app, after, keep=keep, only=bool(names), share=share
    )
    return sorted(one.name for one in spec.services)


@pytest.mark.parametrize("data", ["rows", "/srv/rows"])
@pytest.mark.parametrize(("names", "keep"), [(["pg"], False), (["web"], False), ([], True)])
def test_a_rename_is_refused(tmp_path: Path, data: str, names: list[str], *, keep: bool) -> None:
    old = {"db": writer(f"{data}:/data")}
    new = {
        "pg": writer(f"{data}:/data", "postgres:16"),
        "web": {"image": "web", "depends_on": ["pg"]},
    }
    with pytest.raises(InvalidInput) as refused:
        applied(tmp_path, old, new, *names, keep=keep)
    assert refused.value.message == (
        f"pg takes over {data} from db, which would keep running: both would write to it"
    )
    assert applied(tmp_path, old, new, keep=False) == ["pg", "web"]


@pytest.mark.parametrize(
    "renamed",
    [
        writer(image="mirror.example.com/library/postgres:15"),
        writer(image="postgis:15"),
        writer(command="-c fsync=on"),
        writer("rows:/var/lib/postgresql", "postgres:18", command="-c fsync=on"),
        writer(
            "rows:/var/lib/pg", "mirror.example.com/postgres:18", command="postgres -c fsync=on"
        ),
    ],
)
def test_keep_needs_a_confirmation_if_more_than_the_name_changes(
    tmp_path: Path, renamed: dict[str, object]
) -> None:
    old, new = {"db": writer()}, {"pg": renamed}
    with pytest.raises(InvalidInput, match="pg takes over rows from db"):
        applied(tmp_path, old, new, keep=True)
    assert applied(tmp_path, old, new, keep=True, share=True) == ["db", "pg"]


@pytest.mark.parametrize("second", [writer(image="cron:1"), writer(image="web:1", command="--b")])
def test_keep_only_warns_of_other_programs_that_may_share_data(
    tmp_path: Path, second: dict[str, object], capsys: pytest.CaptureFixture[str]
) -> None:
    old = {"web": writer(image="web:1")}
    assert applied(tmp_path, old, {"worker": second}, keep=True) == ["web", "worker"]
    assert capsys.readouterr().err == (
        "warning: worker will write to rows beside web, which --keep keeps\n"
        "  → if worker is its new name, apply the manifest without --keep\n"
    )


def test_a_database_with_an_image_of_its_own_is_known_by_its_path(tmp_path: Path) -> None:
    mount = "rows:/var/lib/mysql"
    with pytest.raises(InvalidInput, match="new takes over rows from db"):
        applied(tmp_path, {"db": writer(mount, "a:1")}, {"new": writer(mount, "b:1")}, keep=True)


@pytest.mark.parametrize("declared", [False, True])
def test_a_service_takes_its_turn_only_if_the_other_one_is_named(
    tmp_path: Path, *, declared: bool
) -> None:
    idle = writer(deploy={"replicas": 0})
    old, new = {"db": writer(), **({"pg": idle} if declared else {})}, {"db": idle, "pg": writer()}
    with pytest.raises(InvalidInput, match="pg takes over rows from db"):
        applied(tmp_path, old, new, "pg", keep=False)
    assert applied(tmp_path, old, new, "db", "pg", keep=False) == ["db", "pg"]


@pytest.mark.parametrize("names", [[], ["pg"]])
@pytest.mark.parametrize("keep", [False, True])
@pytest.mark.parametrize("declared", [False, True])
def test_a_database_does_not_start_beside_one_whose_profile_is_not_enabled(
    tmp_path: Path, names: list[str], *, keep: bool, declared: bool
) -> None:
    idle = writer(deploy={"replicas": 0})
    old = {"db": writer(), **({"pg": idle} if declared else {})}
    new = {"db": writer(profiles=["old"]), "pg": writer()}
    with pytest.raises(InvalidInput) as refused:
        applied(tmp_path, old, new, *names, keep=keep)
    assert refused.value.remedy == (
        "no enabled profile selects db: scale it to 0 first; "
        "if they are meant to share it, add --share-data once"
    )
    assert applied(tmp_path, old, new, *names, keep=keep, share=True) == ["db", "pg"]
    assert applied(tmp_path, {**old, "db": idle}, new, *names, keep=keep) == ["db", "pg"]


def test_a_database_may_share_a_folder_beside_its_own_data(tmp_path: Path) -> None:
    db = writer(volumes=["/srv/one:/data", "rows:/backups"])
    pg = writer(volumes=["/srv/two:/data", "rows:/backups"])
    assert applied(tmp_path, {"db": db}, {"pg": pg}, keep=True) == ["db", "pg"]
    unselected = {"db": {**db, "profiles": ["old"]}, "pg": pg}
    assert applied(tmp_path, {"db": db}, unselected, keep=False) == ["db", "pg"]


@pytest.mark.parametrize("image", ["postgres:15", "postgres-backup-local:15"])
def test_a_service_may_share_only_the_backups_of_a_database(tmp_path: Path, image: str) -> None:
    db = writer(volumes=["other:/var/lib/postgresql/data", "rows:/backups"])
    backup = writer("rows:/backups", image, command="sh /backup.sh")
    assert applied(tmp_path, {"db": db}, {"backup": backup}, keep=True) == ["backup", "db"]
    unselected = {"db": {**db, "profiles": ["db"]}, "backup": backup}
    assert applied(tmp_path, {"db": db}, unselected, keep=False) == ["backup", "db"]


@pytest.mark.parametrize(
    "mounts", [["rows:/srv", "other:/data"], ["rows:/backups"], ["rows:/data", "other:/backups"]]
)
def test_a_folder_less_does_not_hide_a_rename(tmp_path: Path, mounts: list[str]) -> None:
    with pytest.raises(InvalidInput, match="pg takes over rows from db"):
        applied(tmp_path, {"db": writer(volumes=mounts)}, {"pg": writer(mounts[0])}, keep=True)


@pytest.mark.parametrize(("data", "extra"), [("/data", "/backups/postgres"), ("/srv", "/data")])
def test_a_new_folder_does_not_hide_a_rename(tmp_path: Path, data: str, extra: str) -> None:
    pg = writer(volumes=[f"rows:{data}", f"other:{extra}"])
    with pytest.raises(InvalidInput, match="pg takes over rows from db"):
        applied(tmp_path, {"db": writer(f"rows:{data}")}, {"pg": pg}, keep=True)


def test_a_volume_moves_only_if_both_services_are_named(tmp_path: Path) -> None:
    old, new = {"db": writer()}, {"db": writer("other:/data"), "pg": writer()}
    with pytest.raises(InvalidInput):
        applied(tmp_path, old, new, "pg", keep=False)
    assert applied(tmp_path, old, new, "db", "pg", keep=False) == ["db", "pg"]


@pytest.mark.parametrize(
    ("old", "new", "keep"),
    [
        ({"db": writer()}, {"db": writer(), "pg": writer()}, False),
        ({"db": writer()}, {"db": writer(profiles=["a"]), "pg": writer(image="cron:1")}, False),
        ({"db": writer(), "pg": writer()}, {"pg": writer(image="postgres:16")}, False),
        ({"db": writer()}, {"pg": writer("rows:/data:ro")}, False),
        ({"db": writer(deploy={"replicas": 0})}, {"pg": writer()}, False),
        ({"db": writer(deploy={"mode": "replicated-job"})}, {"pg": writer()}, False),
        ({"db": writer()}, {"pg": writer("rows:/from", command="backup")}, True),
        ({"db": writer("rows:/run/pg")}, {"pg": writer("rows:/run/pg", "web")}, True),
    ],
)
def test_services_may_still_share_data(
    tmp_path: Path, old: Services, new: Services, *, keep: bool
) -> None:
    assert applied(tmp_path, old, new, "pg", keep=keep) == ["db", "pg"]


def test_a_global_database_without_its_profile_is_removed_and_not_scaled(tmp_path: Path) -> None:
    db = writer(deploy={"mode": "global"})
    with pytest.raises(InvalidInput) as refused:
        applied(tmp_path, {"db": db}, {"db": {**db, "profiles": ["old"]}, "pg": db}, keep=False)
    assert refused.value.remedy == (
        "no enabled profile selects db: remove it from the manifest first; "
        "if they are meant to share it, add --share-data once"
    )
    assert applied(tmp_path, {"db": db}, {"pg": db}, keep=False) == ["pg"]


def only_pg(folder, old, *views):
    """The services after `apply pg`, whose manifest has no other one."""
    texts = (
        yaml.safe_dump({"name": "shop", "services": each, "volumes": {"rows": {}}})
        for each in (old, {"pg": {**DATABASE, "command": "-c work_mem=2MB"}})
    )
    before, whole = (loaded(folder, text) for text in texts)
    after = selected(whole, ("pg",), with_needs=True)
    spec = with_other_services(Seen(1, before.app, views), after.app, after, keep=False, only=True)
    return sorted(one.name for one in spec.services)


def test_a_database_at_0_replicas_does_not_return_beside_its_successor(tmp_path: Path) -> None:
    with pytest.raises(InvalidInput, match="pg takes over rows from db"):
        only_pg(tmp_path, {"db": DATABASE, "pg": {**DATABASE, "scale": 0}})


@pytest.mark.parametrize("command", ["-c work_mem=1MB", "postgres /etc/db.conf", None])
def test_a_database_without_restarts_has_ended_only_if_it_has_completed(tmp_path, command) -> None:
    old = {"db": {**DATABASE, "restart": "no", "command": command}}
    down = a_service_view("db", running=0, ready=0)
    with pytest.raises(InvalidInput, match="pg takes over rows from db"):
        only_pg(tmp_path, old, replace(down, failed=1))
    assert only_pg(tmp_path, old, replace(down, desired=1, completed=1)) == ["db", "pg"]


def test_a_failed_tool_with_the_image_of_the_database_has_ended(tmp_path: Path) -> None:
    old = {"check": {**DATABASE, "restart": "no", "command": "pg_checksums -c"}}
    failed = a_service_view("check", running=0, ready=0, failed=1)
    assert only_pg(tmp_path, old, failed) == ["check", "pg"]


@pytest.mark.parametrize(
    ("image", "old", "new"),
    [
        ("pgvector/pgvector", "postgres -c work_mem=1MB", "postgres -c work_mem=2MB"),
        ("postgis/postgis", "postgres /etc/db.conf", None),
        ("postgres", "bash -e -c 'exec gosu db postgres'", None),
        ("mongo", "numactl --interleave=all mongod", None),
        ("mariadb", "mysqld --max-connections=100", None),
        ("redis", "sh -c 'rm -f x; exec /usr/bin/redis-server /a.conf'", "redis-server /b.conf"),
        ("cockroachdb/cockroach", "start-single-node --cache=1GB", "start-single-node --cache=2GB"),
    ],
)
def test_a_crashed_database_may_return_whatever_its_command(tmp_path, image, old, new) -> None:
    def app(name: str, command: str | None):
        service = {**DATABASE, "image": image, "restart": "no", "command": command}
        text = {"name": "shop", "services": {name: service}, "volumes": {"rows": {}}}
        return loaded(tmp_path, yaml.safe_dump(text))

    seen = Seen(1, app("db", old).app, (a_service_view("db", running=0, ready=0, failed=1),))
    after = selected(app("pg", new), ("pg",), with_needs=True)
    with pytest.raises(InvalidInput, match="pg takes over rows from db"):
        with_other_services(seen, after.app, after, keep=False, only=True)
