"""`apply --keep` of the first release must not start a renamed database beside the old one."""

from pathlib import Path

import pytest
import yaml

from controlplane.api.checks import check_declared
from controlplane.state.commands import ApplyApp
from orb.equivalent_specs import KEYS_KNOWN
from orb.errors import Conflict
from orb.v1 import control_pb2 as pb
from tests.cli.test_second_writers import writer
from tests.manifest.loading import loaded
from tests.reconcilers.settling import Toy

Service = dict[str, object]


async def check(
    folder: Path,
    db: Service,
    pg: Service,
    request: pb.ApplyRequest,
    before: Service | None = None,
    first: Service | None = None,
) -> None:
    """Check a request for both after a release with `db` as *first*, and `pg` as *before*."""

    def command(**services: Service) -> ApplyApp:
        text = yaml.safe_dump({"name": "shop", "services": services, "volumes": {"rows": {}}})
        return ApplyApp(environment="default", spec=loaded(folder, text).app)

    toy = Toy(nodes=1)
    toy.do(command(db=first or writer(), **({"pg": before} if before else {})))
    await check_declared(toy.state, command(db=db, pg=pg), request, toy.now)


@pytest.mark.parametrize(
    "pg",
    [
        writer(),
        writer(image="mirror.example.com/library/postgres:16"),
        writer(command="-c fsync=on"),
        writer(command="postgres --fsync on"),
    ],
)
async def test_the_same_program_on_the_same_data_needs_a_confirmation(
    tmp_path: Path, pg: Service
) -> None:
    with pytest.raises(Conflict) as refused:
        await check(tmp_path, writer(), pg, pb.ApplyRequest())
    assert refused.value.message == "pg would write to rows beside db, with the same program"
    idle = {**pg, "deploy": {"replicas": 0}}
    await check(tmp_path, writer(), idle, pb.ApplyRequest())
    await check(tmp_path, writer(), pg, pb.ApplyRequest(), before=idle)
    await check(tmp_path, writer(), pg, pb.ApplyRequest(keys_known=KEYS_KNOWN))


@pytest.mark.parametrize(
    ("db", "pg"),
    [
        (writer(), writer(command="backup")),
        (writer(), writer(image="backup:1")),
        (writer(), writer("rows:/from")),
        (writer(), writer("rows:/data:ro")),
        (writer(image="postgres:16"), writer(image="postgres:16")),
    ],
)
async def test_other_services_share_data_as_before(
    tmp_path: Path, db: Service, pg: Service
) -> None:
    await check(tmp_path, db, pg, pb.ApplyRequest())


@pytest.mark.parametrize(
    ("image", "server", "tool"),
    [
        ("mariadb:11", "mariadbd", "mariadb-backup --backup --target-dir=/backups"),
        ("mysql:8", "mysqld", "mysqldump --all-databases"),
        ("mongo:7", "mongod", "mongodump --out /data/dump"),
        ("redis:7", "redis-server", "redis-cli -h db --rdb /data/copy.rdb"),
    ],
)
async def test_a_tool_of_the_image_is_not_its_database(
    tmp_path: Path, image: str, server: str, tool: str
) -> None:
    db = writer(image=image)
    await check(tmp_path, db, writer(image=image, command=tool), pb.ApplyRequest(), first=db)
    with pytest.raises(Conflict):
        await check(tmp_path, db, writer(image=image, command=server), pb.ApplyRequest(), first=db)


async def test_a_second_worker_is_accepted_as_in_the_first_release(tmp_path: Path) -> None:
    worker = writer(image="worker:1")
    await check(tmp_path, worker, worker, pb.ApplyRequest(), first=worker)


@pytest.mark.parametrize("path", ["/backups", "/docker-entrypoint-initdb.d", "/etc/postgresql"])
async def test_a_second_database_with_its_own_data_is_accepted(tmp_path: Path, path: str) -> None:
    db, pg = (
        writer(volumes=[f"{folder}:/var/lib/postgresql/data", f"rows:{path}"])
        for folder in ("/srv/one", "/srv/two")
    )
    await check(tmp_path, db, pg, pb.ApplyRequest(), first=db)
