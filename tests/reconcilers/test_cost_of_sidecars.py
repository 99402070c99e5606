"""The work for an update of a service grows with the number of its sidecars, not its square."""

import pytest

from tests.reconcilers.join_histories import Joins
from tests.reconcilers.sidecar_histories import History, Version
from tests.reconcilers.test_cost_of_renames import calls


def cost(count: int) -> int:
    history = History()
    cluster = history.cluster
    cluster.apply_app(Version().spec("web", 1), Version("a", "web").spec("side", count))
    history.wait(80)
    cluster.apply_app(Version(image=2).spec("web", 1), Version("a", "web", 2).spec("side", count))
    return calls(cluster.settle)


def test_twice_as_many_sidecars_with_data_cost_about_twice_as_much() -> None:
    assert cost(30) < 2.4 * cost(15)


SHAPES = {
    "star": lambda n: f"s{n}:s0",
    "chain": lambda n: f"s{n}:s{n - 1}",
    "all before": lambda n: f"s{n}::" + ",".join(f"s{one}" for one in range(n)),
}


@pytest.mark.parametrize(("shape", "most"), [("star", 3), ("chain", 6), ("all before", 12)])
def test_twice_as_many_joined_services_do_not_cost_exponentially_more(shape, most):
    def update(count):
        step = " ".join(("apply s0", *map(SHAPES[shape], range(1, count))))
        joins = Joins().play(step)
        joins.begin(step)
        return calls(lambda: joins.toy.run(20, step_ms=10_000))

    assert update(12) < most * update(6)
