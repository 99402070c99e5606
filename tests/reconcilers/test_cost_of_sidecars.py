"""The work for an update of a service grows with the number of its sidecars, not its square."""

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
