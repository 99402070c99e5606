"""`describe node` shows the problem that `status` names."""

from dataclasses import replace

import pytest

from controlplane.api.describe import describe
from controlplane.api.names import Asked
from orb.work import Usage
from tests.api.looks import a_look
from tests.factories import a_node, a_state_with


@pytest.mark.parametrize(
    ("stored", "reported", "lines"),
    [
        ("", "", ()),
        ("", "a disk is read-only", ("a disk is read-only",)),
        ("no answer", "no answer", ("it gets no new tasks: no answer",)),
    ],
)
def test_a_problem_of_a_node_is_described_once(stored, reported, lines):
    node = a_node("n1")
    node = replace(node, facts=replace(node.facts, trouble=stored, proxy="HAProxy 2.6"))
    look = replace(a_look(a_state_with(node)), usage={"n1": Usage(trouble=reported)})

    assert describe(look, Asked("default", "n1")).explanation == lines
