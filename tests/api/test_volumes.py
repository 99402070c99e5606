"""The same manifest in two environments must not let two databases write to one volume."""

from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from controlplane.api.checks import notes_on_data_elsewhere
from controlplane.state import written_volumes
from controlplane.state.commands import ScaleService, SetReleaseStatus
from controlplane.state.tables import App
from orb import manifest
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import Mount, MountKind, Placement, VolumeSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from tests.api.test_service import apply_request, told
from tests.factories import NOW, a_node, a_service, a_service_spec, a_state_with, an_app_spec
from tests.serving import Serving, serve

SHOP = """
name: shop
services:
  db:
    image: {image}
    volumes: ["data:/var/lib/postgresql/data"]
    deploy: {{ replicas: {replicas}, placement: {{ constraints: ["node.labels.for == {nodes}"] }} }}
volumes:
  data: {{ {data} }}
"""


def a_shop(
    folder: Path,
    *,
    nodes: str = "all",
    data: str = "name: pgdata",
    replicas: int = 1,
    image: str = "postgres",
) -> pb.ApplyRequest:
    path = folder / "compose.yaml"
    path.write_text(SHOP.format(nodes=nodes, data=data, replicas=replicas, image=image))
    return apply_request(manifest.load([path], environment={}).app)


def in_prod(request: pb.ApplyRequest) -> pb.ApplyRequest:
    request.environment = "prod"
    return request


def test_two_environments_do_not_write_to_one_volume(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[tuple[str, str, str]]:
        control, refused = served.control(), []
        await control.Apply(a_shop(tmp_path), timeout=10)
        again = in_prod(a_shop(tmp_path))
        for call, request in ((control.Plan, pb.PlanRequest(apply=again)), (control.Apply, again)):
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await call(request, timeout=10)
            refused.append(told(caught.value))
        return refused

    refusal = (
        "Conflict",
        "db would write to the volume pgdata of shop.db in the environment default",
        (
            "without `name`, each app has its own volume in each environment. To use the "
            "existing data, delete the other app first: it stops, and its volumes stay. "
            "`external: true` lets both write to the volume, which destroys the files of a database"
        ),
    )
    assert serve(tmp_path, story) == [refusal, refusal]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({"nodes": "test"}, {"nodes": "prod"}),
        ({"data": ""}, {"data": ""}),
        ({}, {"data": "name: pgdata, external: true"}),
        ({"replicas": 0}, {}),
    ],
)
def test_what_cannot_meet_or_is_said_to_be_shared_is_applied(
    tmp_path: Path, first: dict[str, str], second: dict[str, str]
) -> None:
    async def story(served: Serving) -> list[bool]:
        control = served.control()
        requests = (a_shop(tmp_path, **first), in_prod(a_shop(tmp_path, **second)))
        return [(await control.Apply(request, timeout=10)).changed for request in requests]

    assert serve(tmp_path, story) == [True, True]


def test_an_app_that_shares_its_volume_already_goes_on_being_updated(tmp_path: Path) -> None:
    async def story(served: Serving) -> bool:
        control = served.control()
        await control.Apply(a_shop(tmp_path, replicas=0), timeout=10)
        await control.Apply(in_prod(a_shop(tmp_path)), timeout=10)
        db = ServiceKey("default", "shop", "db")  # as an older server allowed it
        await served.server._proposer.propose(ScaleService(service=db, replicas=1), author="ann")
        return (
            await control.Apply(in_prod(a_shop(tmp_path, image="postgres:18")), timeout=10)
        ).changed

    assert serve(tmp_path, story)


def test_nodes_that_become_common_count(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[str, str, str]:
        control = served.control()
        await control.Apply(a_shop(tmp_path, nodes="test"), timeout=10)
        await control.Apply(in_prod(a_shop(tmp_path, nodes="prod")), timeout=10)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.Apply(in_prod(a_shop(tmp_path, nodes="test")), timeout=10)
        return told(caught.value)

    assert serve(tmp_path, story)[0] == "Conflict"


def test_a_database_that_had_no_replica_does_not_return_to_a_volume_that_another_one_has_now(
    tmp_path: Path,
) -> None:
    async def story(served: Serving) -> list[tuple[str, str]]:
        control, refused = served.control(), []
        for replicas in (1, 0):
            await control.Apply(a_shop(tmp_path, replicas=replicas), timeout=10)
        await control.Apply(in_prod(a_shop(tmp_path)), timeout=10)
        db = types_pb2.ServiceKey(environment="default", app="shop", service="db")
        undo = pb.UndoRequest(app=types_pb2.AppKey(environment="default", app="shop"), release=1)
        calls = (
            control.Scale(pb.ScaleRequest(service=db, replicas=1), timeout=10),
            control.Plan(pb.PlanRequest(undo=undo), timeout=10),
            control.Undo(undo, timeout=10),
        )
        for call in calls:
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await call
            refused.append(told(caught.value)[:2])
        return refused

    why = "db would write to the volume pgdata of shop.db in the environment prod"
    assert serve(tmp_path, story) == [("Conflict", why)] * 3


def without_db(folder: Path) -> pb.ApplyRequest:
    path = folder / "compose.yaml"
    path.write_text("name: shop\nservices:\n  web: { image: nginx }\n")
    return apply_request(manifest.load([path], environment={}).app)


def test_a_database_may_not_use_the_volume_of_one_that_is_removed_until_that_is_done(
    tmp_path: Path,
) -> None:
    async def story(served: Serving) -> tuple[str, str, str]:
        control, app = served.control(), AppKey("default", "shop")
        await control.Apply(a_shop(tmp_path), timeout=10)
        done = SetReleaseStatus(app=app, number=1, status=ReleaseStatus.DONE)
        await served.server._proposer.propose(done, author="leader")
        await control.Apply(without_db(tmp_path), timeout=10)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.Apply(in_prod(a_shop(tmp_path)), timeout=10)
        return told(caught.value)

    assert serve(tmp_path, story) == (
        "Conflict",
        "db would write to the volume pgdata of shop.db in the environment default",
        "the volume is free once release 2 of shop is done",
    )


def test_an_app_that_moves_to_another_environment_is_told_where_its_data_is() -> None:
    had = ("default.shop.data", "default.shop.logs", "default.store.data", "test.shop.data")
    state = a_state_with(a_node("n1", volumes=had))
    spec = replace(an_app_spec(), volumes=(VolumeSpec(name="data"), VolumeSpec(name="new")))
    prod, shop = AppKey("prod", "shop"), AppKey("default", "shop")
    assert notes_on_data_elsewhere(state, prod, spec) == tuple(
        f"shop starts without the data that it has in {environment} on n1: data. Each environment "
        "has its own volumes"
        for environment in ("default", "test")
    )
    own = a_node("n2")
    facts = replace(own.facts, volumes=("prod.shop.data",))
    restored = a_state_with(*state.nodes.values(), replace(own, facts=facts))
    assert notes_on_data_elsewhere(restored, prod, spec) == (), "it finds its own"
    state.apps[shop] = state.apps[AppKey("test", "shop")] = App(key=shop, release=1, created_at=NOW)
    assert notes_on_data_elsewhere(state, prod, spec) == (), "that app still uses it"


def a_shop_with_bind(bind: str, image: str, nodes: str = "all") -> pb.ApplyRequest:
    source, target, *mode = bind.split(":")
    mount = Mount(kind=MountKind.BIND, source=source, target=target, read_only=bool(mode))
    service = a_service_spec("db", replicas=1, image=image, mounts=(mount,))
    placement = replace(service.task.placement, constraints=(f"node.labels.for=={nodes}",))
    service = replace(service, task=replace(service.task, placement=placement))
    return apply_request(an_app_spec(service))


def in_staging(request: pb.ApplyRequest) -> pb.ApplyRequest:
    request.environment = "staging"
    return request


@pytest.mark.parametrize(
    ("bind", "image"),
    [("/srv/shop:/var/lib/postgresql/data", "own"), ("/srv/shop:/data", "redis:7")],
)
def test_two_environments_do_not_run_databases_on_one_folder(
    tmp_path: Path, bind: str, image: str
) -> None:
    async def story(served: Serving) -> tuple[str, str]:
        control = served.control()
        await control.Apply(a_shop_with_bind(bind, image), timeout=10)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.Apply(in_staging(a_shop_with_bind(bind, image)), timeout=10)
        return told(caught.value)[:2]

    assert serve(tmp_path, story) == (
        "Conflict",
        "db would write to the folder /srv/shop of shop.db in the environment default",
    )


@pytest.mark.parametrize(
    ("bind", "image", "nodes", "is_told"),
    [
        ("/srv/shop:/data", "photos", "all", True),
        ("/srv/shop:/backups", "postgres", "all", True),
        ("/srv/shop:/docker-entrypoint-initdb.d/mongo-init.js", "mongo", "all", True),
        ("/srv/shop:/usr/share/elasticsearch/config/elasticsearch.yml", "own", "all", True),
        ("/srv/shop:/data", "redis", "staging", False),
        ("/srv/shop:/data:ro", "redis", "all", False),
        ("/run/postgresql:/var/run/postgresql", "postgres", "all", False),
    ],
)
def test_other_folders_may_be_shared_and_the_second_environment_is_told_once(
    tmp_path: Path, bind: str, image: str, nodes: str, *, is_told: bool
) -> None:
    async def story(served: Serving) -> list[list[str]]:
        control = served.control()
        second = in_staging(a_shop_with_bind(bind, image, nodes))
        requests = (a_shop_with_bind(bind, image), second, second)
        replies = [await control.Apply(request, timeout=10) for request in requests]
        return [[line for line in reply.changes if "shares" in line] for reply in replies]

    note = (
        "db shares the folder /srv/shop with db in default: a bind is the same in all environments"
    )
    assert serve(tmp_path, story) == [[], [note] if is_told else [], []]


def test_a_volume_that_shows_a_folder_counts_as_that_folder(tmp_path: Path) -> None:
    data = "driver_opts: {type: none, o: bind, device: /srv/shop/}"

    async def story(served: Serving) -> str:
        control = served.control()
        await control.Apply(a_shop(tmp_path, data=data), timeout=10)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.Apply(in_staging(a_shop(tmp_path, data=data)), timeout=10)
        return told(caught.value)[1]

    assert serve(tmp_path, story) == (
        "db would write to the folder /srv/shop of shop.db in the environment default"
    )


@pytest.mark.parametrize(
    ("mine", "is_refused"),
    [
        (("node.labels.staging == true",), False),
        (("node.labels.db == true",), True),
        (("node.labels.later == true",), True),
        ((), True),
    ],
)
def test_databases_on_different_nodes_may_have_the_same_path(
    mine: tuple[str, ...], *, is_refused: bool
) -> None:
    mounts = (Mount(kind=MountKind.BIND, source="/srv/db", target="/var/lib/mysql"),)
    first, second = (
        a_service_spec("db", replicas=1, mounts=mounts, placement=Placement(constraints=each))
        for each in (("node.labels.prod == true",), mine)
    )
    state = a_state_with(
        a_node("n1", labels={"prod": "true", "db": "true"}),
        a_node("n2", labels={"staging": "true", "db": "true"}),
        a_service("db", spec=first),
    )
    found = written_volumes.conflict(state, AppKey("staging", "shop"), an_app_spec(second))
    assert (found is not None) == is_refused
