"""A release says what a change of a volume or network really does."""

from dataclasses import replace
from typing import Any

import pytest

from controlplane.state.apply import apply
from controlplane.state.commands import Applied, ApplyApp, Entry, UndoRelease
from orb.container import Ipam, IpamPool, Networking, NetworkSpec
from orb.ids import AppKey
from orb.spec import AppSpec, Port, VolumeSpec
from tests.factories import NOW, a_service_spec, a_volume, an_app_spec
from tests.reconcilers.settling import Toy

OTHER = (
    "warning: the volume data is another one now: it does not get the former data, which stays "
    "where it is"
)
SAME = (
    "warning: the volume data is the one that first had its name, with the `driver_opts` and data "
    "of that one. For a new, empty one, change its `name` too"
)
FIRST = SAME.replace(
    "For a new, empty one, change its `name` too",
    "If its `driver_opts` have changed since, that is older data",
)
UNCLEAR = (
    "warning: the volume data may not use its new `driver_opts`: common keeps its former place and "
    "data, also for apps that have it as `external`. If Orb has created it, this app gets another "
    "volume, without that data; else it stays there. To move it, change its `name` too, in all "
    "apps that use it"
)
KEPT = (
    "warning: the network back may keep its former settings: an engine cannot change a network. "
    "Change its `name` too, in all apps that use it"
)
HELD = (
    "warning: the network back cannot be created on nodes where the former one has 10.7.0.0/24, so "
    "the release may fail. Use another subnet, or delete the app first"
)
OWN, WIDER, ELSEWHERE, SIX = (
    {"ipam": Ipam(pools=(IpamPool(subnet=subnet),))}
    for subnet in ("10.7.0.0/24", "10.7.0.0/16", "10.8.0.0/24", "fd00::/64")
)
BRIDGE = {"driver_opts": {"com.docker.network.bridge.name": "br0"}}
BRIDGE_HELD = HELD.replace("10.7.0.0/24", "the bridge br0").replace("subnet", "bridge name")
NAMED, DISK = {"outside_name": "common"}, {"driver_opts": {"device": "/dev/sdb"}}

Settings = dict[str, Any]


def warnings(*specs: AppSpec) -> list[str]:
    state, found = Toy(nodes=1).state, []
    for spec in specs:
        command = ApplyApp(environment="default", spec=spec)
        answer = apply(state, Entry(command=command, now=NOW), state.index + 1)
        assert isinstance(answer, Applied)
        found += [line for line in answer.details if line.startswith("warning")]
    return found


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ({}, NAMED, [OTHER]),
        (NAMED, {}, [OTHER]),
        ({}, {"external": True}, [OTHER]),
        ({}, DISK, [OTHER]),
        (DISK, {}, [OTHER]),
        (NAMED | DISK, NAMED, [SAME]),
        (NAMED, NAMED | DISK, [UNCLEAR]),
        (NAMED | {"external": True}, NAMED | DISK, [UNCLEAR]),
        (NAMED | DISK, NAMED | {"external": True}, [FIRST]),
        (NAMED, NAMED | {"external": True}, []),
        ({}, {"outside_name": "orb-3f9a1c-n1-default-shop-data"}, []),
        ({}, {"driver": "local", "labels": {"a": "b"}}, []),
    ],
)
def test_a_changed_volume(old: Settings, new: Settings, expected: list[str]) -> None:
    volumes = (VolumeSpec(name="data", **each) for each in (old, new))
    assert warnings(*(replace(an_app_spec(), volumes=(one,)) for one in volumes)) == expected


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (NAMED, NAMED | {"internal": True}, [KEPT]),
        (NAMED, {"outside_name": "closed", "internal": True}, []),
        (NAMED, NAMED | {"external": True}, []),
        (NAMED | {"external": True}, NAMED, []),
        ({}, {"internal": True}, []),
        (OWN, OWN | {"internal": True}, [HELD]),
        (OWN, WIDER, [HELD]),
        (OWN | NAMED, OWN | {"outside_name": "other"}, [HELD]),
        (OWN | NAMED, WIDER | NAMED, [KEPT]),
        (OWN, OWN, []),
        (OWN, ELSEWHERE, []),
        (OWN, SIX, []),
        (BRIDGE, BRIDGE | {"internal": True}, [BRIDGE_HELD]),
        (BRIDGE, BRIDGE, []),
    ],
)
def test_a_changed_network(old: Settings, new: Settings, expected: list[str]) -> None:
    def app(settings: Settings) -> AppSpec:
        networking = Networking(networks=(NetworkSpec(name="back", **settings),))
        web = a_service_spec()
        container = replace(web.task.container, networks=("back",), networking=networking)
        return an_app_spec(replace(web, task=replace(web.task, container=container)))

    assert warnings(app(old), app(new)) == expected


@pytest.mark.parametrize(
    ("old", "new"), [({}, NAMED), (NAMED, NAMED | DISK), (NAMED | DISK, NAMED)]
)
def test_an_undo_returns_to_the_former_volume(old: Settings, new: Settings) -> None:
    toy = Toy(nodes=1)
    for each in (old, new):
        spec = replace(an_app_spec(), volumes=(VolumeSpec(name="data", **each),))
        toy.do(ApplyApp(environment="default", spec=spec))
    answer = toy.do(UndoRelease(app=AppKey("default", "shop"), to=1))
    assert isinstance(answer, Applied)
    assert [line for line in answer.details if line.startswith("warning")] == [
        "warning: the volume data is the one of release 1 again: data in another one stays there"
    ]


@pytest.mark.parametrize(
    ("seconds", "mounts", "count"), [(60, (a_volume(),), 1), (5, (a_volume(),), 0), (60, (), 0)]
)
def test_a_longer_grace_period_comes_too_late_for_what_runs(seconds, mounts, count) -> None:
    old = a_service_spec("db", replicas=1, mounts=mounts)
    container = replace(old.task.container, stop_grace_period_ms=seconds * 1000)
    new = replace(old, task=replace(old.task, container=container))
    said = (
        "warning: running replicas of db still stop with their former `stop_grace_period`, and are "
        "killed after it"
    )
    assert warnings(an_app_spec(old), an_app_spec(new)) == [said] * count
    assert warnings(an_app_spec(replace(old, replicas=0)), an_app_spec(new)) == []
    with_port = replace(new, task=replace(new.task, ports=(Port(target=80),)))
    assert warnings(an_app_spec(old), an_app_spec(with_port)) == []
