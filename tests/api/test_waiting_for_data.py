"""`status` and `rollout status` say why a release waits for data."""

from dataclasses import replace

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.api.status import status
from tests.api.looks import a_look
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.volume_histories import Disks, Version


def said_after(**services: Version) -> tuple[tuple[str, ...], list[str]]:
    disks = Disks(Real(nodes=2))
    disks.release(60, a=Version("x", avoids="n2"), b=Version("y", avoids="n1"))
    disks.release(60, **services)
    look = replace(a_look(disks.cluster.state), now=disks.cluster.now)
    return status(look, Filter()).rollouts, [one.message for one in rollouts(look, Filter())]


def test_they_name_the_volume_that_is_on_another_node() -> None:
    why = (
        "a/1 must run on n1, but the data of its volume y is on n2, so the old one stays: use "
        "another key for y, which is then empty, and copy the data into it"
    )
    line = f"shop: release 2 is rolling: a 0 of 1 updated ({why})"
    assert said_after(a=Version("xy")) == ((line,), [why])


def test_they_say_why_an_exchange_of_volumes_does_not_begin() -> None:
    why = (
        "waits for a node: n2, where its data lies, has no place for the new a/1, so the old one "
        "stays: n2 does not satisfy its constraints or platform"
    )
    phase = f"waits for its data, which is in use ({why})"
    line = f"shop: release 2 is rolling: a {phase}; b {phase}"
    assert said_after(a=Version("y", avoids="n2"), b=Version("x")) == ((line,), [why, why])
