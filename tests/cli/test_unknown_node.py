"""A mistyped node must not look like an empty one, which may be switched off."""

import grpc
import pytest

from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Refusal


@pytest.mark.parametrize("verb", ["get", "top"])
def test_an_empty_list_says_whether_its_node_exists(
    orbctl: Orbctl, cluster: FakeCluster, verb: str
) -> None:
    empty = orbctl(verb, "replicas", "--node", "n1")
    cluster.refusals.append(
        Refusal(
            method="Describe",
            code=grpc.StatusCode.NOT_FOUND,
            error="NotFound",
            details="there is no node 'N1'",
            remedy="list them",
        )
    )
    unknown = orbctl(verb, "replicas", "--node", "N1")
    said = f"{empty.stderr}warning: there is no node 'N1'\n  → list them\n"
    assert (unknown.exit_code, unknown.stdout, unknown.stderr) == (0, empty.stdout, said)
