"""One manifest in two environments must not reach the data or the requests of the other."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace

import grpc
import pytest
import yaml

from controlplane.api.changes import Changes
from controlplane.api.overlaps.judge import check_overlaps
from controlplane.state.commands import ApplyApp
from orb import manifest
from orb.clock import SystemClock
from orb.container import Networking, NetworkSpec
from orb.errors import Conflict
from orb.lifecycle import ReleaseStatus
from orb.spec import Dependency, VolumeSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from tests.api.test_data_at_zero import NAMED, SHOP, STAGING, after, db
from tests.api.test_majorities import Server
from tests.api.test_service import apply_request, told
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.test_joiners import Real
from tests.serving import serve
from tests.virtual_time import run

APPLIED, WARNED, REFUSED = "applied", "warned", "refused"
NFS = {"type": "nfs", "o": "addr=files.test,rw", "device": ":/shop"}
EXTERNAL = {"external": True}
SHARED = {"default": {"name": "back"}}


def on(nodes):
    return {"deploy": {"placement": {"constraints": [f"node.labels.for == {nodes}"]}}}


def request_for(folder, environment, document):
    path = folder / "compose.yaml"
    path.write_text(yaml.safe_dump({"name": "shop", **document}))
    request = apply_request(manifest.load([path], environment={}).app)
    request.environment = environment
    return request


async def outcome(control, request):
    """What `apply` does, and its words. `plan` must agree."""
    found = []
    for call, asked in ((control.Plan, pb.PlanRequest(apply=request)), (control.Apply, request)):
        try:
            reply = await call(asked, timeout=10)
        except grpc.aio.AioRpcError as error:
            found.append((REFUSED, *told(error)[1:]))
        else:
            lines = reply.changes if asked is request else reply.plan.notes
            warnings = [line for line in lines if line.startswith("warning: ")]
            found.append((WARNED if warnings else APPLIED, *warnings))
    assert found[0] == found[1]
    return found[0]


def outcomes(folder, *steps):
    async def story(served):
        control = served.control()
        return [await outcome(control, request_for(folder, *step)) for step in steps]

    return serve(folder, story)


def in_staging(folder, prod, staging):
    first, second = outcomes(folder, ("prod", prod), ("staging", staging))
    assert first == (APPLIED,)
    return second


def with_volume(volume, image="redis", mount="data:/data", **more):
    db = {"image": image, "volumes": [mount], **more}
    return {"services": {"db": db}, "volumes": {"data": volume}}


class SlowDisk(Server):
    async def propose(self, command, **options):
        await asyncio.sleep(1)
        return await super().propose(command, **options)


def test_an_undo_does_not_get_the_volume_of_a_simultaneous_release(tmp_path):
    async def story():
        server = SlowDisk(Real())
        changes = Changes(server, server, SystemClock())
        for volume in (EXTERNAL, {}):
            await changes.apply(request_for(tmp_path, "prod", with_volume(volume)), "ann", "")
            server.toy.run(100, step_ms=10_000)
        staging = changes.apply(request_for(tmp_path, "staging", with_volume(EXTERNAL)), "ann", "")
        undo = changes.undo(pb.UndoRequest(app={"environment": "prod", "app": "shop"}), "ann", "")
        return await asyncio.gather(staging, undo, return_exceptions=True)

    assert [type(one) for one in run(story())] == [pb.ApplyReply, Conflict]


def test_of_two_simultaneous_releases_only_one_gets_the_volume(tmp_path):
    async def story():
        server = SlowDisk(Real())
        changes = Changes(server, server, SystemClock())
        sent = [request_for(tmp_path, one, with_volume(EXTERNAL)) for one in ("prod", "staging")]
        calls = (changes.apply(one, "ann", "") for one in sent)
        return await asyncio.gather(*calls, return_exceptions=True)

    assert [type(one) for one in run(story())] == [pb.ApplyReply, Conflict]


def test_a_database_does_not_start_on_the_external_volume_of_another_environment(tmp_path):
    assert in_staging(tmp_path, with_volume(EXTERNAL), with_volume(EXTERNAL)) == (
        REFUSED,
        "db shares the volume data with shop.db in prod",
        (
            "two databases on one volume destroy it: give it another `name` here. "
            "To take the data over, first remove shop.db in prod, and wait until it has stopped: "
            "the volume stays"
        ),
    )


@pytest.mark.parametrize(
    ("prod", "staging", "expected"),
    [
        (with_volume({"driver_opts": NFS}), None, REFUSED),
        (with_volume({"driver": "cloud", "name": "pg"}), None, REFUSED),
        (with_volume({"driver": "cloud"}), None, APPLIED),
        (with_volume({"driver_opts": {"type": "tmpfs", "device": "tmpfs"}}), None, APPLIED),
        (with_volume(EXTERNAL, image="uploads"), None, WARNED),
        (with_volume(EXTERNAL, mount="data:/data:ro"), None, APPLIED),
        (with_volume(EXTERNAL), with_volume({**EXTERNAL, "name": "other"}), APPLIED),
        (with_volume({"name": "data"}), with_volume(EXTERNAL), WARNED),
        (with_volume(EXTERNAL), with_volume(EXTERNAL, deploy={"replicas": 0}), APPLIED),
        (with_volume(EXTERNAL, **on("a")), with_volume(EXTERNAL, **on("b")), APPLIED),
        (
            with_volume({"driver_opts": NFS}, **on("a")),
            with_volume({"driver_opts": NFS}, **on("b")),
            REFUSED,
        ),
        (
            with_volume({"driver_opts": NFS}),
            with_volume({"driver_opts": {**NFS, "device": "files.test:/shop"}}),
            REFUSED,
        ),
        (
            with_volume({"driver_opts": NFS}),
            with_volume({"driver_opts": {**NFS, "o": "addr=other.test"}}),
            APPLIED,
        ),
    ],
)
def test_volumes(tmp_path, prod, staging, expected):
    assert in_staging(tmp_path, prod, staging or prod)[0] == expected


def test_a_database_without_replicas_is_not_scaled_onto_such_a_volume(tmp_path):
    async def story(served):
        control, off = served.control(), with_volume(EXTERNAL, deploy={"replicas": 0})
        for step in (("prod", with_volume(EXTERNAL)), ("staging", off)):
            await control.Apply(request_for(tmp_path, *step), timeout=10)
        key = types_pb2.ServiceKey(environment="staging", app="shop", service="db")
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.Scale(pb.ScaleRequest(service=key, replicas=1), timeout=10)
        return told(caught.value)[:2]

    assert serve(tmp_path, story) == ("Conflict", "db shares the volume data with shop.db in prod")


@pytest.mark.parametrize(
    ("environment", "image", "expected"),
    [
        ("staging", "redis", REFUSED),
        ("staging", "uploads", WARNED),
        ("prod", "redis", REFUSED),
        ("prod", "uploads", APPLIED),
    ],
)
def test_an_app_of_another_name_counts_too(tmp_path, environment, image, expected):
    app = with_volume(EXTERNAL, image=image)
    steps = (("prod", app), (environment, {**app, "name": "review"}))
    assert [one[0] for one in outcomes(tmp_path, *steps)] == [APPLIED, expected]


def test_nor_does_an_undo_return_to_one(tmp_path):
    async def story(served):
        control, off = served.control(), with_volume(EXTERNAL, deploy={"replicas": 0})
        runs = with_volume(EXTERNAL)
        for step in (("staging", runs), ("staging", off), ("prod", runs)):
            await control.Apply(request_for(tmp_path, *step), timeout=10)
        undo = pb.UndoRequest(app=types_pb2.AppKey(environment="staging", app="shop"), release=1)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.Undo(undo, timeout=10)
        return told(caught.value)[:2]

    assert serve(tmp_path, story) == ("Conflict", "db shares the volume data with shop.db in prod")


def external(name):
    return replace(NAMED, volume=VolumeSpec(name="data", external=True, outside_name=name))


def test_so_is_one_that_has_run_on_another_volume():
    toy = after(db(external("prod")))
    for version in (db(external("staging")), db(external("prod"), replicas=0)):
        toy.do(ApplyApp(environment="staging", spec=an_app_spec(version)))
        toy.run(30)
    with pytest.raises(Conflict):
        check_overlaps(toy.state, STAGING, an_app_spec(db(external("prod"))), only_volumes=True)


def test_a_database_at_zero_keeps_its_volume_and_returns_to_it():
    toy, spec = (
        after(db(external("a")), db(external("a"), replicas=0)),
        an_app_spec(db(external("a"))),
    )
    with pytest.raises(Conflict):
        check_overlaps(toy.state, STAGING, spec)
    toy.do(ApplyApp(environment="staging", spec=spec))  # as an older server allowed it
    check_overlaps(toy.state, SHOP, spec)


def test_an_app_that_has_handed_its_volume_over_does_not_return_to_it():
    spec, new = an_app_spec(db(external("a"))), SHOP._replace(app="new")
    toy = after(db(external("a")), db(external("a"), replicas=0))
    check_overlaps(toy.state, new, replace(spec, name="new"))
    toy.do(ApplyApp(environment="default", spec=replace(spec, name="new")))
    with pytest.raises(Conflict):
        check_overlaps(toy.state, SHOP, spec, only_volumes=True)


@pytest.mark.parametrize("status", [ReleaseStatus.ROLLING, ReleaseStatus.PAUSED])
@pytest.mark.parametrize("was_off", [False, True])
def test_it_hands_it_over_once_a_release_that_is_done_has_no_replica(status, was_off):
    off = db(external("a"), replicas=0)
    toy = after(db(external("a")), *[off] * was_off)
    toy.apply_app(off, a_service_spec("web"))
    kept, number = toy.state.releases[SHOP], toy.state.apps[SHOP].release
    kept[number] = replace(kept[number], status=status)
    with nullcontext() if was_off else pytest.raises(Conflict):
        check_overlaps(toy.state, SHOP._replace(app="new"), an_app_spec(db(external("a"))))


def test_a_volume_is_free_only_once_no_rollback_can_return_to_it():
    toy, spec = after(db(external("old"))), an_app_spec(db(external("old")))
    toy.apply_app(db(external("new")))
    toy.run(2)
    with pytest.raises(Conflict):
        check_overlaps(toy.state, STAGING, spec)
    toy.run(600)
    check_overlaps(toy.state, STAGING, spec)


def test_an_overlap_is_told_once(tmp_path):
    uploads = with_volume(EXTERNAL, image="uploads")
    steps = (("prod", uploads), ("staging", uploads), ("staging", uploads), ("prod", uploads))
    assert [one[0] for one in outcomes(tmp_path, *steps)] == [APPLIED, WARNED, APPLIED, APPLIED]


def calling(url, hostname="", networks=SHARED, name="shop", **more):
    db = {"image": "db", **({"hostname": hostname} if hostname else {}), **more}
    web = {"image": "web", "environment": {"URL": url}, **more}
    return {"name": name, "services": {"db": db, "web": web}, "networks": networks}


def test_a_host_name_does_not_lead_into_another_environment(tmp_path):
    assert in_staging(tmp_path, calling("db:6379", "db"), calling("db:6379", "db")) == (
        REFUSED,
        "calls of shop in staging to db can reach shop.db in prod: they share the network back",
        (
            "replace that `hostname` with a network alias, unless data is kept under it. Or give "
            "the network back another `name` in each environment, or use `constraints` that keep "
            "them on separate nodes"
        ),
    )


@pytest.mark.parametrize(
    ("prod", "staging", "expected"),
    [
        (calling("db:6379"), None, APPLIED),
        (calling("db:6379", "db", networks={}), None, APPLIED),
        (calling("db:6379", "db"), calling("db:6379"), REFUSED),
        (calling("db:6379"), calling("db:6379", "db"), REFUSED),
        (calling("tcp://Cache:1", "cache"), None, REFUSED),
        (calling("db:6379", "db", {"default": {"name": "back", **EXTERNAL}}), None, REFUSED),
        (calling("db:6379", "one"), calling("db:6379", "two"), APPLIED),
        (calling("none", "db"), None, WARNED),
        (calling("db:6379", "{{.Node.Hostname}}"), None, APPLIED),
        (calling("tcp://2.db:6379"), None, REFUSED),
        (calling("tcp://2.db.shop:6379"), None, APPLIED),
        (calling("db:1", "db", **on("a")), calling("db:1", "db", **on("b")), APPLIED),
        (calling("db:1", "db"), calling("db:1", "db", {"default": {"name": "other"}}), APPLIED),
        (calling("db:1", "db"), calling("db:1", name="blog"), WARNED),
        (calling("db:1", "cache"), calling("cache:1", name="blog"), APPLIED),
    ],
)
def test_names(tmp_path, prod, staging, expected):
    assert in_staging(tmp_path, prod, staging or prod)[0] == expected


def test_a_new_call_to_a_name_that_crosses_already_is_not_refused(tmp_path):
    quiet = calling("none", "db")
    steps = (("prod", quiet), ("staging", quiet), ("prod", calling("db:1", "db")))
    assert [one[0] for one in outcomes(tmp_path, *steps)] == [APPLIED, WARNED, WARNED]


def test_the_name_of_a_database_or_user_is_no_call(tmp_path):
    app = calling("none", "cloud")
    app["services"]["web"]["environment"] = {"POSTGRES_DB": "cloud", "DB_USER": "cloud"}
    assert in_staging(tmp_path, app, app)[0] == WARNED


@pytest.mark.parametrize("variable", [{"POSTGRES_DB_HOST": "pg"}, {"APP_DATABASE": "pg://u@pg/x"}])
def test_but_its_host_is(tmp_path, variable):
    app = calling("none", "pg")
    app["services"]["web"]["environment"] = variable
    assert in_staging(tmp_path, app, app)[0] == REFUSED


def serving(**rules):
    def service(rule):
        host, _, path = rule.partition("/")
        ingress = [{"host": host, "path": f"/{path}", "tls": "off"}] if rule else []
        return {"image": "web", "expose": [80], "x-orb": {"ingress": ingress}}

    return {"services": {name: service(rule) for name, rule in rules.items()}}


def test_a_new_service_does_not_take_a_path_of_the_host_of_another_environment(tmp_path):
    staging = serving(web="staging.test", api="shop.test/api")
    assert in_staging(tmp_path, serving(web="shop.test"), staging) == (
        REFUSED,
        "api takes the requests for shop.test/api, but shop.test is a host name of shop in prod",
        "set another `x-orb.ingress` for api in staging",
    )


@pytest.mark.parametrize(
    ("staging", "expected"),
    [
        (serving(web="", api="shop.test/api"), REFUSED),
        (serving(web="shop.test/staging"), WARNED),
        (serving(preview="shop.test/preview"), WARNED),
        (serving(web="staging.test", api="staging.test/api"), APPLIED),
        ({**serving(api="shop.test/api"), "name": "other"}, WARNED),
    ],
)
def test_hosts(tmp_path, staging, expected):
    assert in_staging(tmp_path, serving(web="shop.test"), staging)[0] == expected


def test_an_environment_keeps_its_host_beside_a_path_of_another(tmp_path):
    steps = (
        ("prod", serving(web="shop.test")),
        ("staging", serving(next="shop.test/preview")),
        ("prod", serving(web="shop.test", next="next.test")),
        ("prod", serving(web="shop.test", next="next.test", api="shop.test/api")),
    )
    assert [one[0] for one in outcomes(tmp_path, *steps)] == [APPLIED, WARNED, APPLIED, WARNED]


def test_nor_is_it_refused_the_site_if_the_path_came_first(tmp_path):
    steps = (
        ("staging", serving(web="shop.test/staging")),
        ("prod", serving(web="www.test", api="shop.test")),
    )
    assert [one[0] for one in outcomes(tmp_path, *steps)] == [APPLIED, WARNED]


def test_a_further_network_does_not_make_a_known_call_new():
    def app(*names):
        networks = tuple(NetworkSpec(name=name, outside_name=name) for name in names)
        base = a_service_spec("db", replicas=1)
        container = replace(
            base.task.container, hostname="db", networking=Networking(networks=networks)
        )
        one = replace(base, task=replace(base.task, container=container))
        web = replace(one, name="web", depends_on=(Dependency(service="db"),))
        web = replace(web, task=replace(web.task, container=replace(container, hostname="")))
        return an_app_spec(one, web)

    toy = after()
    for environment, spec in (("default", app("auth", "back")), ("staging", app("back"))):
        toy.do(ApplyApp(environment=environment, spec=spec))
    check_overlaps(toy.state, STAGING, app("auth", "back"))
    with pytest.raises(Conflict):
        check_overlaps(toy.state, STAGING._replace(environment="test"), app("back"))


@pytest.mark.parametrize("rest", [(), (db(external("a"), replicas=0),)], ids=["removed", "at zero"])
def test_a_volume_is_not_handed_over_while_its_database_still_stops(rest):
    web, new = a_service_spec("web"), SHOP._replace(app="new")
    toy, spec = after(db(external("a"))), an_app_spec(db(external("a")))
    (task,) = toy.state.tasks.values()
    toy.deaf.append("n1")
    toy.apply_app(replace(web, replicas=0), *rest)
    toy.run(10)
    assert (toy.release()[1], toy.state.tasks[task.id].ended) == (ReleaseStatus.DONE, False)
    with pytest.raises(Conflict):
        check_overlaps(toy.state, new, spec)
    toy.deaf.clear()
    toy.run(10)
    check_overlaps(toy.state, new, spec)
