"""`forget` names the databases of a node before it asks."""

from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_node_view

WARNING = (
    "warning: n1 has the data of these databases: shop.cache, shop.db. Without the node, they can "
    "start empty or with an older copy, at once or after `scale` or `down`. To keep the data, "
    "start the node again, or follow `Add and remove nodes` in docs/install.md"
)


def test_the_databases_are_named_before_the_question(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1", state="down", databases=("shop.cache", "shop.db"))]
    result = orbctl("forget", "n1")
    assert (result.exit_code, result.stderr.splitlines()[0]) == (1, WARNING)
    assert cluster.asked("RemoveNode") == []


def test_a_script_still_removes_a_node_with_a_database(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [a_node_view("n1", state="down", databases=("shop.cache", "shop.db"))]
    result = orbctl("forget", "n1", "-y")
    assert (result.exit_code, result.stderr.splitlines()[0]) == (0, WARNING)
    assert [request.node for request in cluster.asked("RemoveNode")] == ["n1"]


def test_it_warns_of_databases_that_still_run(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1", state="down", kept=("shop.db/1",))]
    assert orbctl("forget", "n1").stderr.splitlines()[0] == (
        "warning: these databases may still run on n1: shop.db/1. Switch the machine off first: "
        "on a file server, a replacement would destroy their files"
    )
