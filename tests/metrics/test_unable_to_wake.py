"""A service with `min: 0` needs a replica while some proxy cannot start one."""

from dataclasses import replace

from controlplane.api.traffic import kept_awake
from controlplane.state.choices import ChooseReplicas
from tests.metrics.test_workloads import NODES, SLEEPS, WEB, World


def outcome(proxy: str, *, can_hold: bool) -> tuple[list[ChooseReplicas], list[str]]:
    """What follows when a node changes while the service has no replica."""
    world = World(SLEEPS, replicas=0)
    node = world.state.nodes[NODES[0]]
    facts = replace(node.facts, proxy=proxy, can_hold=can_hold)
    world.state.nodes[NODES[0]] = replace(node, facts=facts)
    world.serve(4, each=0)
    return world.decided(), list(kept_awake(world.state, world.state.services[WEB]))


def test_a_replica_starts_when_an_older_agent_joins() -> None:
    assert outcome("haproxy", can_hold=False) == (
        [ChooseReplicas(service=WEB, old=0, new=1)],
        ["one replica stays: starting on demand needs agent 0.2 and HAProxy with Lua on n1"],
    )


def test_other_nodes_start_none() -> None:
    assert outcome("haproxy", can_hold=True) == outcome("", can_hold=False) == ([], [])
