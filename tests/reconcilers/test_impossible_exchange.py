"""An exchange of data does not begin while a new task would find no node."""

from tests.reconcilers.settling import Toy, scaled
from tests.reconcilers.test_exchange import on_no_node, ready, with_volume


def test_a_replica_that_returns_after_a_scale_down_does_not_start_it() -> None:
    toy = Toy(nodes=2)
    for replicas in (2, 1):
        toy.apply_app(scaled(with_volume("a", "x"), replicas), with_volume("b", "y"))
        toy.run(30)
    toy.apply_app(scaled(with_volume("a", "y"), 2), on_no_node(with_volume("b", "x")))
    toy.run(60, 5_000)
    assert ready(toy) == [("a/1", 1), ("a/2", 1), ("b/1", 1)]
