"""`status` names a node whose `address` leads other machines to themselves."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from tests.api.looks import a_look
from tests.factories import a_node, a_state_with

ANY = str(IPv4Address(0))


@pytest.mark.parametrize(
    ("addresses", "named"),
    [
        ((ANY, "10.0.0.2"), "n1 (0.0.0.0)"),
        (("::", "::"), "n1 (::), n2 (::)"),
        (("n1.example.org", "127.0.1.1"), "n2 (127.0.1.1)"),
        (("localhost", "10.0.0.2"), "n1 (localhost)"),
        (("127.0.0.1", "::1"), ""),
        ((ANY,), ""),
        (("10.0.0.1", "10.0.0.2"), ""),
    ],
)
def test_it_is_named_unless_all_nodes_may_share_a_machine(addresses, named):
    nodes = [a_node(f"n{number + 1}") for number in range(len(addresses))]
    pairs = zip(nodes, addresses, strict=True)
    state = a_state_with(*(replace(x, facts=replace(x.facts, address=at)) for x, at in pairs))
    said = (
        f"other machines cannot reach tasks at the address of {named}: set `address` of the agent "
        "to one that they reach, then `orbctl restart` the apps there"
    )
    assert status(a_look(state), Filter()).problems == ((said,) if named else ())
