"""What each server reports about certificates."""

from dataclasses import replace

import pytest

from controlplane.exposition.server_tables import certificate_table
from controlplane.raft.log import Role
from tests.api.looks import a_look, an_agreement
from tests.factories import a_node, a_state_with

OWN = [["server", "s1"], ["ca", ""]]


@pytest.mark.parametrize(
    ("role", "expected"),
    [(Role.LEADER, [*OWN, ["node", "n1"], ["user", "ann"]]), (Role.FOLLOWER, OWN)],
)
def test_only_the_leader_reports_certificates_of_nodes_and_people(
    role: Role, expected: list[list[str]]
) -> None:
    """A former leader does not see their renewal: its alert would never end."""
    look = a_look(a_state_with(a_node("n1")), agreement=replace(an_agreement(), role=role))
    ends = dict.fromkeys(["server s1", "the cluster's CA", "node n1", "user ann"], look.now)
    table = certificate_table(replace(look, ends=ends))
    assert [labels for labels, _ in table.rows] == expected
