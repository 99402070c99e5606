"""A change that a restore has lost is not blamed on another command."""

import pytest

from tests.cli.fake_control import a_node_view, a_replica_view, a_service_view, an_event_view

RECOVERED = an_event_view(kind="cluster.recovered", environment="", app="", service="")
LOST = (
    "error: the servers were restored to a state from before the {}\n"
    "  → check `orbctl status`, then run the command again\n"
)
ENDED = (
    "error: another command has ended the drain of n1: tasks still run there\n"
    "  → `orbctl events` shows who did it\n"
)


@pytest.mark.parametrize(
    ("order", "expected"), [(1, (1, LOST.format("deletion of shop"))), (-1, (0, ""))]
)
def test_down_fails_if_a_restore_brings_the_app_back(orbctl, cluster, order, expected):
    cluster.services, cluster.replicas = [a_service_view()], [a_replica_view()]
    cluster.events = [an_event_view(kind="app.deleted"), RECOVERED][::order]
    result = orbctl("down", "shop", "-y", "--timeout", "1m")
    assert (result.exit_code, result.stderr) == expected


DELETED, APPLIED = an_event_view(kind="app.deleted"), an_event_view(kind="release.made")
ELSEWHERE = an_event_view(kind="release.made", environment="prod")


@pytest.mark.parametrize(
    ("events", "is_lost"),
    [
        ([APPLIED, DELETED, RECOVERED, APPLIED], False),
        ([DELETED, ELSEWHERE, RECOVERED, RECOVERED, APPLIED], False),
        ([DELETED, RECOVERED, ELSEWHERE], True),
        ([DELETED, APPLIED, RECOVERED], True),
        ([DELETED, APPLIED, RECOVERED, APPLIED], True),
        ([DELETED, RECOVERED, APPLIED, RECOVERED], True),
        ([RECOVERED, APPLIED], True),
    ],
)
def test_down_blames_only_a_restore_that_had_the_app(orbctl, cluster, events, is_lost):
    cluster.services, cluster.replicas = [a_service_view()], [a_replica_view()]
    cluster.events = events
    result = orbctl("down", "shop", "-y", "--timeout", "1m")
    expected = (1, LOST.format("deletion of shop")) if is_lost else (0, "")
    assert (result.exit_code, result.stderr) == expected


@pytest.mark.parametrize(("order", "said"), [(1, LOST.format("drain of n1")), (-1, ENDED)])
def test_drain_names_what_has_ended_it(orbctl, cluster, order, said):
    def end(cluster):
        cluster.nodes = [a_node_view("n1", tasks=1)]

    cluster.nodes = [a_node_view("n1", tasks=1, availability="draining")]
    cluster.events = [an_event_view(kind="node.active", node="n1"), RECOVERED][::order]
    cluster.delivered = dict.fromkeys(("releases", "services", "replicas"), cluster.version)
    cluster.steps.append(end)
    result = orbctl("drain", "n1", "-y", "--timeout", "1m")
    assert (result.exit_code, result.stderr) == (1, said)
