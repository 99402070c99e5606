"""A service that names a volume of Compose starts with its data, or `apply` says why not."""

from dataclasses import replace
from hashlib import sha256
from random import Random

import pytest

from controlplane.api import outside_volumes
from controlplane.api.changes import Changes
from controlplane.api.outside_volumes import meets_outside_data, notes_on_outside_volumes
from controlplane.api.renamed_volumes import with_known_keys
from controlplane.rehearse.play import play
from controlplane.state.commands import ApplyApp, DeleteApp, RegisterNode, RemoveNode
from orb.clock import SystemClock
from orb.ids import AppKey, NodeName
from orb.lifecycle import Availability
from orb.spec import Mode, Mount, MountKind, Placement, ServiceSpec, VolumeSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.test_majorities import Server, warnings
from tests.factories import a_service_key, a_service_spec, a_task_spec, an_app_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import down

OWN = VolumeSpec(name="data")
NAMED = replace(OWN, outside_name="shop_data")
EXTERNAL = replace(NAMED, external=True)
SUGGESTION = (
    "warning: the volume shop_data has data on n3, as from Compose, but db gets a volume of its "
    "own. To use that data, remove its containers and give the volume data `name: shop_data`"
)
ELSEWHERE = (
    "warning: the volume shop_data has data on n3, but db starts without it on n1, because of "
    "other volumes or services. docs/moving.md says what helps"
)
LOGS = VolumeSpec(name="logs")


def left_on(toy: Real, *nodes: str) -> Real:
    for node in nodes:
        facts = toy.state.nodes[NodeName(node)].facts
        toy.do(RegisterNode(facts=replace(facts, outside_volumes=("other", "shop_data"))))
    return toy


def using(name: str, *volumes: VolumeSpec) -> ServiceSpec:
    mounts = (
        Mount(kind=MountKind.VOLUME, source=one.name, target=f"/{one.name}", volume=one)
        for one in volumes
    )
    return a_service_spec(name, replicas=1, task=a_task_spec(mounts=tuple(mounts)))


def apply(toy: Real, volume: VolumeSpec, *constraints: str, replicas: int = 1) -> tuple[str, ...]:
    db = using("db", volume)
    task = replace(db.task, placement=Placement(constraints=constraints))
    return release(toy, replace(db, replicas=replicas, task=task))


def release(toy: Real, *services: ServiceSpec, name: str = "shop") -> tuple[str, ...]:
    mounts = (mount for one in services for mount in one.task.container.mounts)
    volumes = {mount.source: mount.volume for mount in mounts if mount.volume}
    spec = replace(an_app_spec(*services), name=name, volumes=tuple(volumes.values()))
    command = with_known_keys(toy.state, ApplyApp(environment="default", spec=spec))
    app = AppKey("default", name)
    notes = notes_on_outside_volumes(play(toy.state, command, app, toy.now), command.spec)
    assert meets_outside_data(toy.state, app, command.spec) or not notes
    toy.do(command)
    toy.run(30, step_ms=1_000)
    return notes


@pytest.mark.parametrize("volume", [NAMED, EXTERNAL])
@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_the_first_replica_starts_on_the_node_with_the_data(volume: VolumeSpec, node: str) -> None:
    toy = left_on(Real(), node)
    assert (apply(toy, volume, replicas=2), toy.where("db/1")) == ((), [node])
    assert toy.where("db/2") != [node]


def test_it_waits_while_that_node_is_down() -> None:
    toy = left_on(Real(), "n3")
    toy.silent.append("n3")
    toy.run(60, step_ms=1_000)
    apply(toy, NAMED)
    assert toy.where("db/1") == ["-"]
    toy.silent.clear()
    toy.run(30, step_ms=1_000)
    assert toy.living() == ["db/1@n3 r1 RUNNING"]


def test_data_that_it_has_written_comes_before_that_of_compose() -> None:
    toy = Real()
    apply(toy, NAMED)
    left_on(toy, "n3")
    down(toy)
    apply(toy, NAMED)
    assert toy.where("db/1") == ["n1"]


def test_the_name_of_compose_is_suggested_once_and_leads_to_the_data() -> None:
    toy = left_on(Real(), "n3")
    assert (apply(toy, OWN), toy.where("db/1")) == ((SUGGESTION,), ["n1"])
    assert apply(toy, OWN) == ()
    assert (apply(toy, NAMED), toy.where("db/1")) == ((), ["n3"])


def test_several_copies_need_a_choice() -> None:
    assert apply(left_on(Real(), "n3", "n2"), NAMED) == (
        (
            "warning: the volume shop_data has data on n2, n3, and db may start on any node: "
            "name one in `placement`"
        ),
    )
    toy = left_on(Real(), "n2", "n3")
    assert (apply(toy, NAMED, "node.name != n2"), toy.where("db/1")) == ((), ["n3"])


def test_constraints_come_before_the_data() -> None:
    toy = left_on(Real(), "n3")
    assert apply(toy, NAMED, "node.name == n2") == (
        (
            "warning: the volume shop_data has data on n3, where the `placement` of db does "
            "not let it start"
        ),
    )
    assert toy.where("db/1") == ["n2"]


def test_a_start_beside_the_data_of_another_app_is_warned_of() -> None:
    toy, shared = left_on(Real(), "n3"), replace(LOGS, outside_name="logs")
    release(toy, using("reader", shared), name="blog")
    assert (release(toy, using("db", NAMED, shared)), toy.where("db/1")) == ((ELSEWHERE,), ["n1"])


def test_so_is_one_with_a_volume_that_a_global_service_has_on_all_nodes() -> None:
    toy = left_on(Real(), "n3")
    release(toy, replace(using("backup", NAMED), mode=Mode.GLOBAL), name="blog")
    assert (apply(toy, NAMED), toy.where("db/1")) == ((ELSEWHERE,), ["n1"])


def test_so_is_staying_with_another_volume_and_the_manual_says_what_helps() -> None:
    toy = left_on(Real(), "n3")
    release(toy, using("db", OWN, LOGS))
    assert (release(toy, using("db", NAMED, LOGS)), toy.where("db/1")) == ((ELSEWHERE,), ["n1"])
    down(toy)
    db = using("db", replace(NAMED, name="data2"), replace(LOGS, name="logs2"))
    there = Placement(constraints=("node.name == n3",))
    release(toy, replace(db, task=replace(db.task, placement=there)))
    assert toy.living() == ["db/1@n3 r1 RUNNING"]


@pytest.mark.parametrize("volume", [NAMED, EXTERNAL])
def test_replicas_stay_where_a_person_has_copied_their_data(volume: VolumeSpec) -> None:
    toy = Real()
    toy.set_availability("n1", Availability.DRAINING)
    apply(toy, OWN, replicas=2)
    toy.set_availability("n1", Availability.ACTIVE)
    assert apply(left_on(toy, "n2", "n3"), volume, replicas=2) == ()
    assert toy.living() == ["db/1@n2 r2 RUNNING", "db/2@n3 r2 RUNNING"]


def test_the_first_replica_does_not_join_the_data_of_the_second() -> None:
    toy = Real()
    apply(toy, EXTERNAL, replicas=2)
    left_on(toy, "n1", "n2").silent.append("n1")
    toy.run(60, step_ms=1_000)
    toy.do(RemoveNode(node=NodeName("n1")))
    down(toy)
    assert apply(toy, EXTERNAL, replicas=2) == ()
    assert toy.living() == ["db/1@n3 r1 RUNNING", "db/2@n2 r1 RUNNING"]


def test_a_return_to_its_data_in_a_named_volume_is_not_warned_of() -> None:
    toy, volume = Real(), EXTERNAL
    apply(toy, volume, replicas=2)
    down(left_on(toy, "n1", "n2"))
    assert apply(toy, volume, replicas=2) == ()


@pytest.mark.parametrize("trouble", ["", "REHEARSAL_S", "play"])
async def test_apply_answers_although_its_rehearsal_is_slow_or_fails(
    trouble: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def until_late(*given):
        is_set = given[-1]
        is_set.__self__.wait()
        return play(*given)

    monkeypatch.setattr(outside_volumes, "REHEARSAL_S", 60)
    if trouble == "REHEARSAL_S":  # a quick thread could end before even this limit is noticed
        monkeypatch.setattr(outside_volumes, "play", until_late)
    if trouble:
        monkeypatch.setattr(outside_volumes, trouble, 0)
    server = Server(left_on(Real(), "n3"))
    spec = replace(an_app_spec(using("db", NAMED)), volumes=(NAMED,))
    request = pb.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec))
    reply = await Changes(server, server, SystemClock()).apply(request, "ann", "")
    unknown = (
        "warning: the volume shop_data has data on n3, but it is not known whether db starts "
        "there: see `orbctl get replicas`"
    )
    assert (reply.release, warnings(reply.changes)) == (1, [unknown] if trouble else [])


def test_a_late_rehearsal_ends() -> None:
    toy, command = Real(), ApplyApp(environment="default", spec=an_app_spec(using("db")))
    course = play(toy.state, command, AppKey("default", "shop"), toy.now, lambda: True)
    assert (course.is_cut, course.after.tasks) == (True, {})


def test_orb_does_not_choose_between_several_copies() -> None:
    """One may be outdated. `apply` warns instead."""
    toy = left_on(Real(), "n2", "n3")
    assert (len(apply(toy, NAMED)), toy.living()) == (1, ["db/1@n1 r1 RUNNING"])


@pytest.mark.parametrize(
    ("replicas", "constraints", "cordoned", "warns"),
    [
        (1, (), (), True),
        (0, (), (), True),
        (2, (), (), False),
        (1, ("node.hostname == n3",), (), False),
        (1, (), ("n1",), False),
    ],
)
def test_it_warns_of_more_copies_of_a_volume_than_replicas(replicas, constraints, cordoned, warns):
    toy = Real(nodes=3)
    for node in ("n1", "n3"):
        facts = toy.state.nodes[NodeName(node)].facts
        toy.do(RegisterNode(facts=replace(facts, volumes=("default.shop.data",))))
    for node in cordoned:
        toy.set_availability(node, Availability.CORDONED)
    warning = (
        "warning: the volume data is on n1, n3, and Orb cannot tell which copy is the newest: db "
        "may start on an outdated one. Cordon the wrong nodes before you apply, until it runs"
    )
    assert apply(toy, OWN, *constraints, replicas=replicas) == ((warning,) if warns else ())
    assert apply(toy, OWN, *constraints, replicas=replicas) == ()


def after_a_trial():
    toy = left_on(Real(), "n3")
    apply(toy, OWN, "node.hostname == n1")
    down(toy)
    return toy


def test_a_return_to_the_data_of_a_trial_is_told():
    toy = after_a_trial()
    warning = (
        "warning: the volume shop_data has data on n3, as from Compose, but db returns to its "
        "earlier data in Orb. If the data of Compose is the right one, remove its containers and "
        "give the volume data `name: shop_data`"
    )
    assert apply(toy, OWN) == (warning,)
    assert (apply(toy, OWN), toy.where("db/1")) == ((), ["n1"])
    assert (apply(toy, NAMED), toy.where("db/1")) == ((), ["n3"])


@pytest.mark.parametrize("volume", [NAMED, EXTERNAL])
@pytest.mark.parametrize("constraints", [(), ("node.hostname == n3",)])
def test_a_trial_does_not_keep_a_database_from_the_data_of_compose(volume, constraints):
    toy = after_a_trial()
    for _ in range(2):
        for _ in range(2):
            assert (apply(toy, volume, *constraints), toy.where("db/1")) == ((), ["n3"])
        down(toy)


def on(service, *constraints):
    return replace(
        service, task=replace(service.task, placement=Placement(constraints=constraints))
    )


def has_left(toy, node, *names):
    facts = toy.state.nodes[NodeName(node)].facts
    toy.do(RegisterNode(facts=replace(facts, outside_volumes=(*facts.outside_volumes, *names))))


@pytest.mark.parametrize("volume", [NAMED, EXTERNAL])
def test_the_copy_of_another_app_does_not_look_like_a_trial(volume):
    toy, shop = Real(), on(using("db", volume), "node.hostname != n3")
    release(toy, on(shop, "node.hostname == n2"))
    release(toy, on(shop, "node.hostname == n3"), name="staging")
    for app in ("shop", "staging"):
        toy.do(DeleteApp(app=AppKey("default", app)))
        toy.run(10)
    release(toy, shop)
    assert toy.where("db/1") == ["n2"]


@pytest.mark.parametrize("seed", range(12))
def test_after_any_trial_each_service_reaches_the_data_of_compose(seed):
    chance, toy = Random(seed), Real()
    trial, moved, homes = [], [], {}
    for service, key in (("db", "data"), ("web", "files"), ("mq", "queues")):
        name = chance.choice([key, f"shop_{key}", key[0] * 64])
        volume = VolumeSpec(name=key, outside_name=name, external=chance.random() < 0.5)
        homes[service] = [chance.choice(["n1", "n2", "n3"])]
        has_left(toy, *homes[service], name)
        moved.append(using(service, volume))
        own = on(using(service, VolumeSpec(name=key)), f"node.hostname == n{chance.randint(1, 3)}")
        trial += chance.choice([[own], [own], [moved[-1]], []])
    release(toy, *trial or moved)
    for _ in range(2):
        down(toy)
        for _ in range(2):
            assert release(toy, *moved) == ()
            assert {service: toy.where(f"{service}/1") for service in homes} == homes


@pytest.mark.parametrize("volume", [NAMED, EXTERNAL])
def test_a_backup_of_another_app_does_not_keep_a_database_at_its_trial(volume):
    toy = after_a_trial()
    release(toy, using("backup", EXTERNAL), name="tools")
    apply(toy, volume)
    assert toy.where("db/1") == ["n3"]


@pytest.mark.parametrize("is_first", [True, False])
def test_a_running_app_with_another_copy_does_not_draw_a_database_away(is_first):
    toy, db = left_on(Real(), "n3"), using("db", NAMED)
    release(toy, on(db, "node.hostname == n2"))
    staging = on(using("copy", NAMED), "node.hostname == n3")
    if is_first:
        release(toy, staging, name="staging")
    down(toy)
    release(toy, on(staging, "node.hostname == n3", "node.hostname != n1"), name="staging")
    release(toy, on(db, "node.hostname != n3"))
    assert toy.where("db/1") == ["n2"]


def test_a_database_stays_at_its_trial_if_the_data_was_copied_there():
    toy = left_on(after_a_trial(), "n1")
    apply(toy, NAMED)
    assert toy.where("db/1") == ["n1"]
    (mount,) = toy.state.services[a_service_key("db")].spec.task.container.mounts
    assert mount.source == "data"


def test_the_key_after_a_trial_is_never_that_of_another_volume():
    toy = after_a_trial()
    keys = ("shop_data", f"volume-{sha256(b'shop_data').hexdigest()[:12]}")
    release(toy, using("db", NAMED), using("web", *(VolumeSpec(name=key) for key in keys)))
    (mount,) = toy.state.services[a_service_key("db")].spec.task.container.mounts
    assert mount.source not in keys


def after_a_backup(toy):
    release(toy, using("backup", EXTERNAL), name="tools")
    toy.do(DeleteApp(app=AppKey("default", "tools")))
    toy.run(10)
    return toy


def test_a_deleted_app_that_has_used_the_volume_does_not_keep_a_database_at_its_trial():
    toy = after_a_backup(after_a_trial())
    assert (apply(toy, NAMED), toy.where("db/1")) == ((), ["n3"])


def test_an_external_volume_that_was_copied_to_the_trial_is_not_left_for_that_of_another_app():
    toy = left_on(after_a_trial(), "n1")
    apply(toy, EXTERNAL)
    down(toy)
    release(toy, on(using("db", EXTERNAL), "node.hostname == n3"), name="staging")
    toy.do(DeleteApp(app=AppKey("default", "staging")))
    toy.run(10)
    apply(toy, EXTERNAL)
    assert toy.where("db/1") == ["n1"]


def test_a_database_that_has_only_waited_does_not_start_empty_after_down():
    """Nothing records which external volume a key has stood for."""
    toy = left_on(Real(), "n3")
    apply(toy, replace(EXTERNAL, outside_name="trial"), "node.hostname == n1")
    down(toy)
    after_a_backup(toy)
    warning = (
        "warning: the volume shop_data has data on n3, but db returns to n1, where it ran "
        "before. To use that data, run `orbctl down` and give the volume another key with the "
        "same `name`"
    )
    for _ in range(2):
        assert (apply(toy, NAMED), toy.where("db/1")) == ((warning,), ["-"])
        down(toy)
    assert (apply(toy, replace(NAMED, name="other")), toy.where("db/1")) == ((), ["n3"])
