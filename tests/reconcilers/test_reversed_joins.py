"""Releases may change which container joins which, in any direction."""

import pytest

from orb.lifecycle import ReleaseStatus
from orb.validate.app import conflicts
from tests.reconcilers.join_histories import Joins, history, service


def test_a_service_and_its_sidecar_change_roles():
    joins = Joins().play("apply web vpn:web", "apply vpn web:vpn")
    assert joins.toy.living() == ["vpn/1@n1 r2 RUNNING", "web/1@n1 r2 RUNNING"]


@pytest.mark.parametrize(
    "steps",
    [
        ["apply a d:a b:d c:b", "apply c d:c"],
        ["apply d:::2 c:d::=2 b:c::=2", "apply c:::=2! b:c::=2 d:b::2"],
        ["apply b:::= d:::= c:d:b", "apply d:::= b::d c::b"],
        *map(history, range(10)),
    ],
    ids=", ".join,
)
def test_all_services_run_after_each_step(steps):
    joins = Joins()
    for step in steps:
        assert (joins.play(step).down(), joins.toy.release()[1]) == ([], ReleaseStatus.DONE)


@pytest.mark.parametrize(
    ("count", "messages"),
    [(32, []), (33, ["s32 ends a chain of more than 32 containers that join one another"])],
)
def test_a_chain_has_a_limit(count, messages):
    words = ("s0", *(f"s{n}:s{n - 1}" for n in range(1, count)))
    assert [one.message for one in conflicts(tuple(service(one, 1) for one in words))] == messages
