"""`status` names a global service that runs nowhere, although it lacks no replica."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.commands import SetAvailability, SetLabels
from orb.ids import NodeName
from orb.lifecycle import Availability
from orb.spec import Ingress, Mode, Placement, RestartCondition, RestartPolicy
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.test_joiners import Real

ON_N1 = Placement(constraints=("node.hostname==n1",))
PRIVATE = a_service_spec(mode=Mode.GLOBAL, placement=ON_N1)
RULES = (Ingress(host="shop.test", port=80, tls="off"),)
PUBLIC = replace(PRIVATE, ingress=RULES)
WITH_DATA = replace(
    a_service_spec(mode=Mode.GLOBAL, placement=ON_N1, mounts=(a_volume(),)), ingress=RULES
)
NAMED = (
    "shop.web: it runs on no node, so its requests fail: no node that takes tasks suits it; see "
    "`orbctl get nodes`, then use `orbctl uncordon` or `orbctl label`"
)


def problems(cluster):
    found = status(a_look(cluster.state), Filter()).problems
    return [one for one in found if one.startswith("shop.web")]


def set_first_node(cluster, availability):
    cluster.do(SetAvailability(node=NodeName("n1"), availability=availability))
    cluster.run(10, 2_000)


@pytest.mark.parametrize(
    ("spec", "availability", "named"),
    [
        pytest.param(PUBLIC, Availability.DRAINING, [NAMED], id="drained"),
        pytest.param(WITH_DATA, Availability.DRAINING, [NAMED], id="drained, with data"),
        pytest.param(PUBLIC, Availability.CORDONED, [], id="it runs on a cordoned node"),
        pytest.param(PRIVATE, Availability.DRAINING, [], id="not published"),
    ],
)
def test_it_is_named_until_its_node_takes_tasks_again(spec, availability, named):
    cluster = Real(nodes=2)
    cluster.apply_app(spec)
    assert NAMED not in problems(cluster)
    cluster.run(10, 2_000)

    set_first_node(cluster, availability)
    assert problems(cluster) == named

    set_first_node(cluster, Availability.ACTIVE)
    assert problems(cluster) == []


UNMET = (
    "shop.web: it runs on no node: none meets its `placement` and `platform`; compare them with "
    "`orbctl get nodes`, then correct the manifest or use `orbctl label`"
)


@pytest.mark.parametrize(("spec", "named"), [(PRIVATE, UNMET), (PUBLIC, NAMED)])
def test_it_is_named_while_no_node_meets_its_constraints(spec, named):
    cluster = Real(nodes=2)
    mistyped = replace(spec.task, placement=Placement(constraints=("node.hostname==m1",)))
    for one, expected in ((replace(spec, task=mistyped), [named]), (spec, [])):
        cluster.apply_app(one)
        cluster.run(60, 2_000)
        assert problems(cluster) == expected


@pytest.mark.parametrize(
    ("rules", "named"),
    [((), [UNMET.replace("it runs on no node", "it can start on no node")]), (RULES, [])],
)
def test_work_that_may_finish_on_a_node_that_it_must_leave_counts_as_running(rules, named):
    cluster = Real(nodes=1)
    placement = Placement(constraints=("node.labels.use != db",))
    once = RestartPolicy(condition=RestartCondition.NONE)
    spec = a_service_spec(mode=Mode.GLOBAL, placement=placement)
    cluster.apply_app(replace(spec, restart=once, ingress=rules))
    cluster.run(10, 2_000)

    cluster.do(SetLabels(node=NodeName("n1"), labels={"use": "db"}))
    cluster.run(10, 2_000)
    counts = status(a_look(cluster.state), Filter()).services
    assert cluster.living() == ["web/1@n1 r1 RUNNING"]
    assert [counts[one] for one in ("desired", "running", "ready")] == [0, 1, 0]
    assert problems(cluster) == named
