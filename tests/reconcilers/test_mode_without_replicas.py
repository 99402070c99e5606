"""A replica keeps its data through a change of mode, also if it does not run at that time."""

import pytest

from tests.reconcilers.rejoin_histories import Fleet

VOLUMES = "x@#ne"


def nodes_after(history, data=""):
    """The node of each replica, by number. K stands for the *data*."""
    state = Fleet().play(history.replace("K", data).split(", ")).toy.state
    return [t.node for t in sorted(state.tasks.values(), key=lambda t: t.replica) if t.wanted]


@pytest.mark.parametrize("data", f"b{VOLUMES}")
@pytest.mark.parametrize("stop", ["down", "scale 0"])
def test_a_node_gets_the_number_whose_data_it_has(data, stop):
    history = f"apply db:K:1:n3, {stop}, apply db:K:g"
    assert nodes_after(history, data) == ["n3", "n1", "n2", "n4"]
    assert nodes_after(f"{history}, apply db:K:1", data) == ["n3"]


@pytest.mark.parametrize("data", f"b{VOLUMES}")
def test_the_first_replica_returns_after_the_global_service_was_deleted(data):
    assert nodes_after("apply db:K:1:n3, apply db:K:g, down, apply db:K:1", data) == ["n3"]


@pytest.mark.parametrize(
    "history",
    [
        "apply db:b:1:n3, scale 0, apply db:b:g, undo, scale 1",
        "apply db:b:1:n3, down, apply db:b:g, down, apply db:b:1",
        "apply db:@:1:n3, apply web::1, wait, apply db:@:g, wait, apply db:@:1",
        "apply db:x:1:n3, down, apply pg:x:g, apply pg:x:1",
        "apply db:n:1:n3, switch, apply db:m:g, apply db:m:1",
        "apply db:x:1:n3, scale 0, apply db:x!:g, apply db:x:1",
    ],
)
def test_the_original_data_is_found_again(history):
    assert nodes_after(history) == ["n3"]


def test_a_replica_that_was_scaled_away_gets_its_node_back():
    history = "apply db:@:1:n3, apply db:@:2:n4, scale 1, apply db:@:g"
    assert nodes_after(history) == ["n3", "n4", "n1", "n2"]


def test_a_node_with_the_data_of_two_replicas_gets_the_lower_number():
    assert nodes_after("apply db:@:2:n3, down, apply db:@:g") == ["n3", "n1", "n2", "n4"]


@pytest.mark.parametrize("stop", ["down", "scale 0"])
def test_no_number_is_kept_for_a_node_that_does_not_suit(stop):
    assert nodes_after(f"apply db:x:1:n3, {stop}, apply db:x:g:n2, apply db:x:1:n2") == ["n2"]


def test_an_external_volume_that_has_moved_with_the_change_is_not_awaited_at_its_former_node():
    assert nodes_after("apply db:e:1:n3, apply db:e:g:n2, down, apply db:e:1:n2") == ["n2"]
