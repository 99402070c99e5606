"""Services that a release removes: what has been good serves until the release is done."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from controlplane.state import invariants
from controlplane.state.claims import CHOSEN_PORTS
from controlplane.state.commands import (
    Applied,
    ApplyApp,
    AssignTasks,
    CreateTasks,
    OpenService,
    Refused,
    ReportTasks,
    RollBack,
    ScaleService,
    SetReleaseStatus,
    SetSecret,
    StopTasks,
)
from controlplane.state.tables import State
from orb.contents import FileKind
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import Desired, ReleaseStatus
from orb.spec import (
    AppSpec,
    Mount,
    MountKind,
    Port,
    PublishMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from tests.factories import (
    NOW,
    a_grant,
    a_node,
    a_report,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task_spec,
    a_volume,
    an_app_spec,
    an_app_with_files,
    some_resources,
    with_files,
)
from tests.state.test_apps import SHOP, declare, do

WEB, FRONT = a_service_key("web"), a_service_key("front")


def ended(state: State, status: ReleaseStatus = ReleaseStatus.DONE) -> None:
    number = state.apps[SHOP].release
    answer = do(state, SetReleaseStatus(app=SHOP, number=number, status=status))
    assert isinstance(answer, Applied)


def running(state: State, key: ServiceKey, node: str = "n1") -> None:
    """Its first replica has a task on the node."""
    revision = state.services[key].revision
    do(state, OpenService(service=key, revision=revision))
    made = CreateTasks(service=key, revision=revision, numbers=(1,), reason="new")
    do(state, made)
    (task,) = (each.id for each in state.tasks.values() if each.node is None)
    do(state, AssignTasks(tasks=(task,), nodes=(NodeName(node),), why=""))


def good(*services: ServiceSpec) -> State:
    """A release of these that is done, each with a task."""
    state = a_state_with(a_node("n1"))
    do(state, declare(an_app_spec(*services)))
    for one in services:
        running(state, ServiceKey(*SHOP, one.name))
    ended(state)
    return state


def standing(state: State) -> dict[str, Desired]:
    """What is wanted of the tasks that have not ended, by service."""
    return {t.replica.service: t.desired for t in state.tasks.values() if not t.ended}


def test_a_database_leaves_at_once_though_it_got_its_volume_a_moment_ago() -> None:
    for rules, desired in ((2, Desired.STOP), (1, Desired.RUN)):
        state = good(a_service_spec("db"))
        state.rules = rules
        do(state, declare(an_app_spec(a_service_spec("db", mounts=(a_volume(),)))))
        do(state, declare(an_app_spec(a_service_spec("postgres", mounts=(a_volume(),)))))
        assert standing(state) == {"db": desired}


def test_what_a_release_removes_runs_until_it_is_done() -> None:
    state = good(a_service_spec("web"))
    do(state, declare(an_app_spec(a_service_spec("front"))))
    assert state.apps[SHOP].outgoing == ("web",)
    assert standing(state) == {"web": Desired.RUN}

    ended(state)

    assert state.apps[SHOP].outgoing == ()
    assert list(state.services) == [FRONT]
    assert standing(state) == {"web": Desired.STOP}


def test_what_a_failed_release_had_removed_was_never_away() -> None:
    state = good(a_service_spec("web"))
    before, task = state.services[WEB], list(state.tasks.values())
    do(state, declare(an_app_spec(a_service_spec("front"))))

    do(state, RollBack(app=SHOP, number=2, cause="front/1 failed 3 times"))

    assert state.services == {WEB: before}
    assert list(state.tasks.values()) == task
    assert state.apps[SHOP].outgoing == ()


def test_what_never_served_leaves_nothing_behind() -> None:
    state = good(a_service_spec("web"))
    for name in ("front", "portal", "site"):
        do(state, declare(an_app_spec(a_service_spec(name))))
        running(state, a_service_key(name))
        assert sorted(state.services) == sorted([a_service_key(name), WEB])
    assert state.apps[SHOP].outgoing == ("web",)


def test_what_was_changed_by_a_release_that_was_never_good_is_as_it_was() -> None:
    state = good(a_service_spec("web"))
    before = state.services[WEB]
    do(state, declare(an_app_spec(a_service_spec("web", image="broken:v2"))))
    assert state.services[WEB].revision == 2
    do(state, declare(an_app_spec(a_service_spec("front"))))
    assert state.services[WEB].spec == before.spec
    assert state.services[WEB].revision == before.revision
    assert standing(state) == {"web": Desired.RUN}


def test_who_has_what_only_one_can_have_goes_first() -> None:
    data = a_service_spec("db", mounts=(a_volume(),), replicas=1)
    port = Port(target=80, published=80, mode=PublishMode.HOST)
    edge = a_service_spec("edge", task=a_task_spec(ports=(port,)))
    for old in (data, edge):
        state = good(old)
        do(state, declare(an_app_spec(replace(old, name="next"))))
        assert standing(state) == {old.name: Desired.STOP}
        assert state.apps[SHOP].outgoing == ()


def test_a_folder_of_the_node_is_data_unless_its_service_starts_beside_itself() -> None:
    orders = {order: UpdateConfig(order=order) for order in UpdateOrder}
    for source, order, rules, outgoing in (
        ("/srv/pg", UpdateOrder.STOP_FIRST, 3, ()),
        ("/srv/pg", UpdateOrder.STOP_FIRST, 2, ("db",)),
        ("/srv/pg", UpdateOrder.START_FIRST, 3, ("db",)),
        ("/etc/localtime", UpdateOrder.STOP_FIRST, 3, ("db",)),
    ):
        folder = Mount(kind=MountKind.BIND, source=source, target="/data")
        old = a_service_spec("db", mounts=(folder,), replicas=1, update=orders[order])
        state = good(old)
        state.rules = rules
        do(state, declare(an_app_spec(replace(old, name="pg"))))
        assert state.apps[SHOP].outgoing == outgoing


@pytest.mark.parametrize(
    ("source", "target", "outgoing"),
    [
        ("/tmp/shop/data", "/data", ()),  # noqa: S108 - compared
        ("/etc/stacks/shop/db", "/var/lib/postgresql/data", ()),
        ("/run/media/ann/disk/shop", "/var/lib/mysql", ()),
        ("/run/mysqld/mysqld.sock", "/var/lib/mysql/mysql.sock", ("db",)),
        ("/run/postgresql", "/var/run/postgresql", ("db",)),
        ("/var/run/postgresql", "/sockets/postgres", ("db",)),
        ("/run/mysqld", "/mysqld", ("db",)),
        ("/run/redis", "/data", ()),
        ("/run/redis", "/bitnami/redis/data", ()),
        ("/run/mongodb", "/bitnami/mongodb", ()),
        ("/run/postgresql", "/pgdata", ()),
        ("/run/media/ann/redis", "/redis", ()),
        ("/etc/redis", "/usr/local/etc/redis", ("db",)),
        ("/etc/ssl/certs", "/certs", ("db",)),
        ("/dev/sdb", "/data", ("db",)),
    ],
)
def test_a_renamed_database_stops_first_also_if_its_folder_is_among_those_of_the_system(
    source: str, target: str, outgoing: tuple[str, ...]
) -> None:
    folder = Mount(kind=MountKind.BIND, source=source, target=target)
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    old = a_service_spec("db", mounts=(folder,), replicas=1, update=update)
    state = good(old)
    do(state, declare(an_app_spec(replace(old, name="pg"))))
    assert state.apps[SHOP].outgoing == outgoing


def test_data_that_was_shared_before_sends_nobody_away() -> None:
    data = a_service_spec("db", mounts=(a_volume(),), replicas=1)
    copies = replace(data, name="backup")
    state = good(data, copies)
    do(state, declare(an_app_spec(copies)))
    assert state.apps[SHOP].outgoing == ("db",)


def test_a_service_that_gave_its_volume_away_does_not_return_with_it_when_it_is_removed() -> None:
    with_data = (a_volume(),)
    state = good(a_service_spec("front"), a_service_spec("web", mounts=with_data))
    front = a_service_spec("front", mounts=with_data)
    do(state, declare(an_app_spec(front, a_service_spec("web"))))
    do(state, declare(an_app_spec(front)))
    assert (state.apps[SHOP].outgoing, list(state.services)) == ((), [FRONT])


def test_it_makes_room_for_whoever_finds_none() -> None:
    whole = a_node("n1").facts.capacity
    state = good(a_service_spec("web", needs=whole, replicas=1))
    do(state, declare(an_app_spec(a_service_spec("front", needs=some_resources(), replicas=1))))
    do(state, OpenService(service=FRONT, revision=2))
    do(state, CreateTasks(service=FRONT, revision=2, numbers=(1,), reason="new"))
    (old, new) = state.tasks
    why = f"preempted by shop.front/1 (task {new})"
    stop = StopTasks(tasks=(old,), reason=why, makes_room_for=new)
    assert schedule(state, NOW).commands == (stop,)


def test_its_port_is_not_for_other_apps_yet_which_are_told_when() -> None:
    web = a_service_spec("web", task=a_task_spec(ports=(Port(target=80, published=80),)))
    state = good(web)
    do(state, declare(an_app_spec(a_service_spec("front"))))
    blog = AppSpec(name="blog", services=(replace(web, name="posts"),))
    assert do(state, declare(blog)) == Refused(
        "posts: port 80/tcp of the nodes is published by shop.web already: "
        "it is removed, and the port free once its release 2 is done"
    )
    ended(state)
    assert isinstance(do(state, declare(blog)), Applied)


def test_it_takes_back_no_port_that_another_app_has_got_since() -> None:
    open_web = a_service_spec("web", task=a_task_spec(ports=(Port(target=80, published=8080),)))
    state = good(a_service_spec("front"), open_web)
    do(state, declare(an_app_spec(a_service_spec("front"), a_service_spec("web"))))
    do(state, declare(an_app_spec(open_web, name="blog")))
    do(state, declare(an_app_spec(a_service_spec("front"))))
    assert state.apps[SHOP].outgoing == ("web",)
    assert list(state.published.values()) == [{ServiceKey("default", "blog", "web"): None}]
    assert invariants.check(state) == []


def test_nobody_scales_what_is_on_its_way_out() -> None:
    state = good(a_service_spec("web"))
    do(state, declare(an_app_spec(a_service_spec("front"))))
    answer = do(state, ScaleService(service=WEB, replicas=7))
    assert answer == Refused(
        "web is removed by the current release of shop: it stops when that goes on, and stays if "
        "you undo that"
    )


def test_what_serves_stays_though_its_release_was_never_good() -> None:
    state = a_state_with(a_node("n1"))
    services = (a_service_spec("broken"), a_service_spec("web"))
    do(state, declare(AppSpec(name="shop", services=services)))
    running(state, a_service_key("broken"))
    running(state, WEB)
    report = a_report(list(state.tasks)[-1], ready=True)
    do(state, ReportTasks(node=NodeName("n1"), reports=(report,)))
    do(state, declare(an_app_spec(a_service_spec("front"))))
    assert state.apps[SHOP].outgoing == ("web",)
    assert standing(state) == {"broken": Desired.STOP, "web": Desired.RUN}


def test_a_new_secret_stays_with_a_service_that_the_next_release_removes() -> None:
    """With the old one its tasks would be replaced, and finished work would be repeated."""
    state = a_state_with(a_node("n1"))
    do(state, SetSecret(environment="default", name="pass", content=b"old"))
    grant = a_grant("pass", b"", kind=FileKind.SECRET)
    web, front = with_files(a_service_spec("web"), grant), a_service_spec("front")
    do(
        state,
        ApplyApp(environment="default", spec=an_app_with_files(web, front, external=("pass",))),
    )
    running(state, WEB)
    ended(state)
    do(state, SetSecret(environment="default", name="pass", content=b"new"))
    do(state, OpenService(service=WEB, revision=2))
    before = state.services[WEB]
    do(state, ApplyApp(environment="default", spec=an_app_spec(front)))
    assert state.apps[SHOP].outgoing == ("web",)
    assert state.services[WEB] == before


def test_it_takes_back_no_chosen_port_if_none_is_free() -> None:
    def publishing(targets: range) -> ServiceSpec:
        ports = tuple(Port(target=target, published=0) for target in targets)
        return a_service_spec("web", task=a_task_spec(ports=ports))

    state = good(a_service_spec("front"), publishing(range(80, 81)))
    do(state, declare(an_app_spec(a_service_spec("front"), a_service_spec("web"))))
    do(state, declare(an_app_spec(publishing(range(1, len(CHOSEN_PORTS))), name="blog")))
    front = replace(publishing(range(80, 81)), name="front")
    assert isinstance(do(state, declare(an_app_spec(front))), Applied)
    assert state.apps[SHOP].outgoing == ("web",)
    chosen = {key.service: one.chosen for key, one in state.services.items() if key.owner == SHOP}
    assert chosen == {"front": {"80/tcp": CHOSEN_PORTS[-1]}, "web": {}}
    assert invariants.check(state) == []
