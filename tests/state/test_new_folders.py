"""A release warns if a node may create a bound folder before all others are asked for it."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from controlplane.state import suitability
from controlplane.state.commands import Applied, ApplyApp
from orb.constraints import matches
from orb.spec import Mount, MountKind, Placement
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.settling import Toy

EMPTY = "warning: db may start with an empty /srv/db"
REMEDY = "If another node has the data, name that node in `placement`, or copy the data"
FEW = (
    f"{EMPTY}: only 6 of more than 20 nodes are asked before one creates a missing folder. {REMEDY}"
)
OWN = (
    f"{EMPTY}: the node where it has run creates a missing folder without asking the others. "
    f"{REMEDY}"
)


def warnings(toy: Toy, *paths: str, on: str = "") -> list[str]:
    bind = Mount(kind=MountKind.BIND, source="/", target="/", create_host_path=True)
    mounts = tuple(replace(bind, source=path, target=path) for path in paths)
    placement = Placement(constraints=(f"node.name == {on}",) if on else ())
    db = a_service_spec("db", replicas=1, mounts=mounts, placement=placement)
    answer = toy.do(ApplyApp(environment="default", spec=an_app_spec(db)))
    assert isinstance(answer, Applied)
    toy.run(15, step_ms=1_000)
    return [line for line in answer.details if line.startswith("warning")]


@pytest.mark.parametrize(
    ("nodes", "path", "on", "expected"),
    [
        (21, "/srv/db", "", [FEW]),
        (20, "/srv/db", "", []),
        (21, "/srv/db", "n7", []),
        (21, "/srv/db.conf", "", []),
        (21, "/proc", "", []),
    ],
)
def test_too_many_nodes_to_ask(nodes: int, path: str, on: str, expected: list[str]) -> None:
    assert warnings(Toy(nodes=nodes), path, on=on) == expected


@pytest.mark.parametrize(
    ("nodes", "before", "expected"),
    [
        (2, ("/srv/old",), [OWN]),
        (2, ("/etc/localtime",), [OWN]),
        (1, ("/srv/old",), []),
        (2, (), []),
        (21, ("/srv/db", "/srv/old"), []),
    ],
)
def test_a_new_path_of_a_replica_that_has_run_with_others(
    nodes: int, before: tuple[str, ...], expected: list[str]
) -> None:
    toy = Toy(nodes=nodes)
    warnings(toy, *before)
    assert warnings(toy, "/srv/db") == expected


@pytest.mark.parametrize(
    "constraint", ["node.name == n{}", "node.name != n{}", "node.platform.os == linux"]
)
def test_a_release_does_not_check_every_node_for_every_service(
    constraint: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A server does nothing else while it applies a command."""
    toy, check = Toy(nodes=200), Mock(wraps=matches)
    monkeypatch.setattr(suitability, "matches", check)
    bind = Mount(kind=MountKind.BIND, source="/srv/db", target="/db", create_host_path=True)
    placements = {n: Placement(constraints=(constraint.format(n),)) for n in range(1, 11)}
    toy.apply_app(
        *(a_service_spec(f"db{n}", mounts=(bind,), placement=one) for n, one in placements.items())
    )
    assert check.call_count <= 22 * len(placements)
