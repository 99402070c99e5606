"""A spread over a label that no node has gets a warning."""

import pytest

from controlplane.api.spec_notes import notes_on_spec
from controlplane.state.commands import SetLabels
from orb.spec import Placement
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.join_histories import SHOP
from tests.reconcilers.settling import Toy

WARNING = (
    "warning: no node has the label 'zones', so it does not spread web. Correct `spread`, or set "
    "it with `orbctl label`"
)


@pytest.mark.parametrize(
    ("nodes", "attribute", "expected"),
    [
        (2, "node.labels.zones", (WARNING,)),
        (2, "node.labels.zone", ()),
        (2, "node.hostname", ()),
        (1, "node.labels.zones", ()),
    ],
)
def test_only_an_unknown_label_of_several_nodes_gets_it(nodes, attribute, expected):
    toy = Toy(nodes=nodes)
    toy.do(SetLabels(node="n1", labels={"zone": "a"}))
    spec = an_app_spec(a_service_spec(placement=Placement(spread=(attribute,))))
    assert notes_on_spec(toy.state, SHOP, spec) == expected
