"""`plan` and `apply` say if a service would start without the data that it has now."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.look import Filter
from controlplane.api.plan import Plans
from controlplane.api.replaced_data import notes_on_replaced_data
from controlplane.api.services import services
from controlplane.state.commands import RegisterNode
from orb.clock import SystemClock
from orb.ids import AppKey, NodeName, TaskId
from orb.lifecycle import TaskState
from orb.spec import Mode, Mount, MountKind, ServiceSpec, VolumeSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import Report
from tests.api.test_data_at_zero import db
from tests.api.test_majorities import Server
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import on

UNNAMED = Mount(kind=MountKind.ANONYMOUS, target="/data")
NFS = {"type": "nfs", "o": "addr=files", "device": ":/shop"}
STAYS = "Orb does not copy it, and it stays where it is"


def volume(key: str, name: str = "", target: str = "/data") -> Mount:
    spec = VolumeSpec(name=key, outside_name=name)
    return Mount(kind=MountKind.VOLUME, source=key, target=target, volume=spec)


def bind(source: str, target: str = "/data") -> Mount:
    return Mount(kind=MountKind.BIND, source=source, target=target)


def request(service: ServiceSpec, app: str = "shop") -> pb.ApplyRequest:
    volumes = tuple(one.volume for one in service.task.container.mounts if one.volume)
    spec = replace(an_app_spec(service), name=app, volumes=volumes)
    return pb.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec))


def declared(key: str, driver: str = "", **options: str) -> Mount:
    return replace(volume(key), volume=VolumeSpec(name=key, driver=driver, driver_opts=options))


async def running(mount: Mount, rules: int | None = None, *, looks_unnamed: bool = False) -> Server:
    toy = Real(nodes=1)
    toy.state.rules = rules or toy.state.rules
    keeps = ("/data",) if mount is UNNAMED or looks_unnamed else ()
    ready = Report(task=TaskId(0), state=TaskState.RUNNING, ready=True, keeps=keeps)
    toy.behaviour = lambda task: None if task.ready else replace(ready, task=task.id)
    server = Server(toy)
    await Changes(server, server, SystemClock()).apply(request(db(mount)), "ann", "")
    toy.run(60, step_ms=2_000)
    return server


async def said(server: Server, service: ServiceSpec) -> list[str]:
    """The warnings and notes of the plan; `apply` must give the same warnings."""
    plan = (await Plans(server).plan(pb.PlanRequest(apply=request(service)))).plan
    reply = await Changes(server, server, SystemClock()).apply(request(service), "ann", "")
    assert list(reply.changes) == list(plan.changes)
    return [*(line for line in plan.changes if line.startswith("warning")), *plan.notes]


@pytest.mark.parametrize(
    "new",
    [
        volume("other"),
        volume("other", "orb-data"),
        declared("other", "rexray"),
        Mount(kind=MountKind.TMPFS, target="/data"),
    ],
)
@pytest.mark.parametrize(
    ("old", "what"), [(UNNAMED, "a volume without a name"), (volume("data"), "the volume data")]
)
async def test_another_mount_at_the_same_path(old: Mount, what: str, new: Mount) -> None:
    assert await said(await running(old), db(new)) == [
        f"warning: db no longer gets its data at /data from {what}. {STAYS}"
    ]


async def test_a_volume_that_was_given_its_name_is_no_longer_called_unnamed() -> None:
    """Agents know such volumes by the form of their names, so they still report the folder."""
    named = volume("data", "0123456789abcdef" * 4)
    server = await running(named, looks_unnamed=True)
    assert [view.keeps for view in services(await server.look(), Filter())] == [()]
    assert await said(server, db(named)) == []
    assert await said(server, replace(db(named), name="store")) == []


@pytest.mark.parametrize(
    ("changes", "more"),
    [
        ({"image": "other:2", "mounts": ()}, ", if its image has them as `VOLUME`"),
        ({"mounts": ()}, ", if its image has them as `VOLUME`"),
        ({"image": "other:2"}, ""),
    ],
)
async def test_data_is_not_promised_if_only_the_image_may_declare_its_volume(changes, more):
    new = db(UNNAMED)
    container = replace(new.task.container, **changes)
    new = replace(new, task=replace(new.task, container=container))
    assert await said(await running(UNNAMED), new) == [
        f"db keeps data on its node in volumes without a name: /data{more}"
    ]


async def test_a_renamed_service_with_an_unnamed_volume() -> None:
    assert await said(await running(UNNAMED), replace(db(UNNAMED), name="store")) == [
        (
            "warning: if db is renamed, the new service does not get its data in volumes without "
            f"a name: /data. {STAYS}"
        ),
        "db leaves data on its node in volumes without a name: /data",
    ]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (volume("data", "pg"), volume("other", "pg")),
        (volume("data", target="/var/cache"), volume("data", target="/run")),
        (bind("/srv/db"), declared("data", type="none", o="bind", device="/srv/db")),
        (declared("data", type="none", o="bind", device="/srv/db"), bind("/srv/db")),
        (declared("data", **NFS), declared("other", **NFS)),
        (UNNAMED, volume("data", "orb-3f9a1c-n1-default-shop-db.1.data-1a2b3c4d")),
    ],
)
async def test_not_the_same_data_in_other_words(old: Mount, new: Mount) -> None:
    assert await said(await running(old), db(new)) == []


@pytest.mark.parametrize(
    ("old", "what"), [(volume("data"), "the volume data"), (bind("/srv/db"), "the folder /srv/db")]
)
async def test_a_mistyped_target_or_a_missing_mount(old: Mount, what: str) -> None:
    assert await said(await running(old), db(replace(old, target="/date"))) == [
        (
            f"warning: db gets {what} at /date, no longer at /data. If it still uses that path, it "
            "starts without its data, and what it writes can be lost"
        )
    ]
    assert await said(await running(old), db(Mount(kind=MountKind.TMPFS, target="/run"))) == [
        f"warning: db no longer gets its data at /data from {what}. {STAYS}"
    ]


async def test_the_folder_above_at_the_path_above() -> None:
    """A `VOLUME` of the image at the former path hides the data, as with PostgreSQL 17."""
    assert await said(await running(bind("/srv/pg/db", "/data/db")), db(bind("/srv/pg"))) == [
        f"warning: db no longer gets its data at /data/db from the folder /srv/pg/db. {STAYS}"
    ]


async def test_a_volume_in_memory_leaves_no_data() -> None:
    server = await running(declared("data", type="tmpfs", device="tmpfs"))
    assert await said(server, db(Mount(kind=MountKind.TMPFS, target="/data"))) == []


async def test_a_mistyped_folder() -> None:
    assert await said(await running(bind("/srv/db")), db(bind("/srv/bd"))) == [
        f"warning: db no longer gets its data at /data from the folder /srv/db. {STAYS}"
    ]


async def test_another_folder_of_a_file_server() -> None:
    server = await running(declared("data", **NFS))
    assert await said(server, db(declared("other", **NFS | {"device": ":/new"}))) == [
        f"warning: db no longer gets its data at /data from the volume data. {STAYS}"
    ]


async def test_beside_older_servers_only_another_image_gives_up_an_unnamed_mount() -> None:
    server, same = await running(UNNAMED, rules=2), db(UNNAMED)
    task = replace(same.task, container=replace(same.task.container, image="db:2"))
    assert (await said(server, same), await said(server, replace(same, task=task))) == (
        [],
        [f"warning: db no longer gets its data at /data from a volume without a name. {STAYS}"],
    )


async def test_a_new_app_with_the_volume_key_of_another_one() -> None:
    server = await running(volume("data"))
    facts = server.toy.state.nodes[NodeName("n1")].facts
    server.toy.do(RegisterNode(facts=replace(facts, volumes=("default.shop.data",))))
    reply = await Plans(server).plan(pb.PlanRequest(apply=request(db(volume("data")), "store")))
    assert list(reply.plan.notes) == [
        (
            "if store is a renamed app, its volume data does not get the data of shop: each app "
            "has its own volumes"
        )
    ]


LEFT = (
    "warning: db is no longer global, and may go on without the data of db/2 on n2, even if that "
    "is the newest. To choose a node, keep `mode: global` and add `constraints`"
)


@pytest.mark.parametrize(
    ("mount", "replicas", "expected"),
    [
        (volume("data"), 1, [LEFT]),
        (bind("/srv/db"), 1, [LEFT]),
        (volume("data"), 2, []),
        (declared("data", **NFS), 1, []),
        (replace(volume("data"), read_only=True), 1, []),
    ],
)
async def test_a_global_service_that_becomes_replicated_leaves_the_data_of_higher_numbers(
    mount: Mount, replicas: int, expected: list[str]
) -> None:
    toy, everywhere = Real(nodes=2), replace(db(mount), mode=Mode.GLOBAL)
    server = Server(toy)
    for version in (everywhere, on("n2", everywhere)):
        await Changes(server, server, SystemClock()).apply(request(version), "ann", "")
        toy.run(60, step_ms=2_000)
    lines = await said(server, db(mount, replicas=replicas))
    assert [line for line in lines if "global" in line] == expected


PG = "/var/lib/postgresql/data"


def postgres(name, mount, image="postgres:17", **environment):
    spec = a_service_spec(name, replicas=1, image=image, mounts=(mount,))
    container = replace(spec.task.container, environment=environment)
    return replace(spec, task=replace(spec.task, container=container))


async def warnings_after(before, after):
    server = Server(toy := Real(nodes=1))
    await Changes(server, server, SystemClock()).apply(request(before), "ann", "")
    toy.run(60, step_ms=2_000)
    return [line for line in await said(server, after) if line.startswith("warning")]


LEFT = f"warning: if db is renamed, pg no longer gets its data at {PG} from the volume d. {STAYS}"
MOVED = (
    f"warning: if db is renamed, pg gets the volume d at /var/lib/postgresql, no longer at {PG}. "
    "If it still uses that path, it starts without its data, and what it writes can be lost"
)


@pytest.mark.parametrize(
    ("new", "warnings"),
    [
        (postgres("pg", volume("d", target=PG)), []),
        (postgres("pg", volume("e", target=PG)), [LEFT]),
        (postgres("pg", bind("/srv/pg", PG), image="shop-pg"), [LEFT]),
        (postgres("pg", volume("d", target="/var/lib/postgresql")), [MOVED]),
        (postgres("files", volume("e"), image="minio"), []),
    ],
)
async def test_a_renamed_database_gets_the_same_warnings(new, warnings):
    assert await warnings_after(postgres("db", volume("d", target=PG)), new) == warnings


def notes(before, after):
    toy = Real(nodes=1)
    toy.apply_app(*before)
    toy.run(8, 4_000)
    return list(notes_on_replaced_data(toy.state, AppKey("default", "shop"), an_app_spec(*after)))


def test_a_client_with_the_image_of_the_database_is_not_taken_for_it():
    data = volume("d", target=PG)
    backup = postgres("backup", replace(data, read_only=True))
    migrate, new = a_service_spec("migrate", image="postgres:17"), volume("e", target=PG)
    assert notes([postgres("db", data)], [backup, migrate, postgres("pg", new)]) == [LEFT]


def test_a_removed_database_is_not_taken_for_one_that_is_renamed():
    first, second = (volume(key, target=PG) for key in "de")
    assert notes([postgres("a", first), postgres("b", second)], [postgres("c", second)]) == []


@pytest.mark.parametrize(
    ("image", "mount", "pgdata", "warns"),
    [
        ("postgres:17", volume("d", target=PG), f"{PG}/pgdata", True),
        ("postgres:17", volume("d", target=PG), PG, False),
        ("postgres:17", volume("d", target=PG), "/var/lib/postgresql/17/docker", True),
        ("postgres:18", volume("d", target="/var/lib/postgresql"), PG, True),
        ("postgres:18", volume("d", target="/var/lib"), "/var/lib/postgresql/18/docker", False),
        ("postgres:17", Mount(kind=MountKind.ANONYMOUS, target=PG), f"{PG}/pgdata", True),
        ("pgvector:pg18", volume("d", target="/var/lib/postgresql"), PG, True),
        ("postgres", volume("d", target="/var/lib/postgresql"), PG, True),
        ("postgres", volume("d", target=PG), f"{PG}/.", False),
        ("redis", volume("d"), f"{PG}/pgdata", False),
    ],
)
def test_another_folder_for_postgres_gets_a_warning(image, mount, pgdata, warns):
    warning = (
        f"warning: db gets another PGDATA. If its files are not at {pgdata}, it starts without its "
        f"data. {STAYS}"
    )
    found = notes([postgres("db", mount, image)], [postgres("db", mount, image, PGDATA=pgdata)])
    assert found == [warning] * warns


def test_so_does_another_part_of_a_volume():
    data = volume("d", target=PG)
    found = notes([postgres("db", data)], [postgres("db", replace(data, subpath="pg"))])
    what = f"another `subpath` of the volume d at {PG}"
    assert found == [f"warning: db gets {what}. Its data stays in the former one"]


def test_a_renamed_database_without_any_mount_gets_a_warning():
    new = a_service_spec("pg", image="postgres:17")
    assert notes([postgres("db", volume("d", target=PG))], [new]) == [LEFT]


def test_a_backup_that_may_write_to_the_old_volume_does_not_hide_it():
    data = volume("d", target=PG)
    backup = postgres("backup", data)
    container = replace(backup.task.container, command=("backup",))
    backup = replace(backup, task=replace(backup.task, container=container))
    assert notes([postgres("db", data)], [backup, postgres("pg", volume("e", target=PG))]) == [LEFT]


def with_options(spec):
    container = replace(spec.task.container, command=("postgres", "-c", "fsync=on"))
    return replace(spec, task=replace(spec.task, container=container))


def test_a_renamed_database_with_new_options_is_not_confused_with_others():
    old, new = volume("d", target=PG), volume("e", target=PG)
    before, backup = [postgres("db", old)], postgres("backup", old, "postgres-backup-local")
    assert notes(before, [postgres("more", new), with_options(postgres("pg", old))]) == []
    assert notes(before, [backup, with_options(postgres("pg", new))]) == [LEFT]


@pytest.mark.parametrize(("image", "warns"), [("postgres:18", True), ("postgres:17.2", False)])
def test_a_version_with_another_default_folder_gets_a_warning(image, warns):
    data = volume("d", target="/var/lib/postgresql")
    warning = (
        "warning: db gets another PGDATA. If its files are not at /var/lib/postgresql/18/docker, "
        f"it starts without its data. {STAYS}"
    )
    assert notes([postgres("db", data)], [postgres("db", data, image)]) == [warning] * warns


@pytest.mark.parametrize(
    ("image", "change", "warns"),
    [
        ("redis:7", {"command": ("redis-server", "--dir", "/srv")}, True),
        ("valkey/valkey", {"working_dir": "/srv"}, True),
        ("redis:7", {"command": ("--dir", "/data/"), "working_dir": "/srv"}, False),
        ("redis:7", {"command": ("/etc/redis.conf",), "working_dir": "/srv"}, False),
        ("redis:7", {"command": ("sh", "-c", 'redis-server --dir "$D"')}, False),
        ("redis:7", {"command": ("sh", "-c", "redis-server --dir /data; sync")}, False),
        ("redis:7", {"command": ("redis-cli", "save"), "working_dir": "/srv"}, False),
        ("app", {"working_dir": "/srv"}, False),
    ],
)
def test_another_folder_for_redis_gets_a_warning(image, change, warns):
    old = postgres("db", volume("d", target="/data"), image)
    new = replace(old, task=replace(old.task, container=replace(old.task.container, **change)))
    warning = (
        "warning: db looks for its files at /srv, no longer at /data, so it may start without its "
        f"data. {STAYS}"
    )
    assert notes([old], [new]) == [warning] * warns
