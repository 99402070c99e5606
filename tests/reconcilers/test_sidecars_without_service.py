"""Sidecars of a service that does not run: it crashes, or waits for its dependencies."""

from pathlib import Path

import pytest

from controlplane.state.commands import UndoRelease
from controlplane.state.tables import Task
from orb.colocation import joined_by
from orb.lifecycle import ReleaseStatus
from orb.work import Report
from tests.reconcilers.settling import failed
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.unnamed_volumes import WithVolumes, service


class Slow(WithVolumes):
    """Tasks crash only after a moment, and the migration `data` runs while it is *held*."""

    held = False

    def _step(self, task: Task) -> Report | None:
        container = self.state.spec_of(task).container
        assert len(task.beside) == len(joined_by(container))
        is_young = task.ready and self.now - task.since < 500
        is_held = self.held and task.replica.service == "data"
        return None if task.wanted and (is_young or is_held) else super()._step(task)


@pytest.mark.parametrize("depth", [1, 2])
def test_a_release_that_continues_ends_though_sidecars_lack_their_service(
    tmp_path: Path, depth: int
) -> None:
    update = {"order": "stop-first", "failure_action": "continue"}
    chain = [("side", "web"), ("inner", "side")][:depth]
    sidecars = {name: service(network_mode=f"service:{other}") for name, other in chain}
    shop = Slow(tmp_path)
    shop.deploy(web=service(deploy={"update_config": update}))
    shop.deploy(web=service("crash:1", deploy={"update_config": update}), **sidecars)
    shop.run(30)
    assert shop.release() == (
        2,
        ReleaseStatus.FAILED,
        "web/1 failed 3 times, last on n1: exit code 1",
    )


def test_a_new_sidecar_is_not_done_because_its_unchanged_service_crashes(tmp_path: Path) -> None:
    shop = Slow(tmp_path)
    shop.deploy(web=service())
    shop.behaviour = lambda task: failed(task) if task.replica.service == "web" else None
    shop.deploy(web=service(), side=service(network_mode="service:web"))
    shop.run(30)
    assert shop.release() == (2, ReleaseStatus.ROLLING, "")


def everywhere(name: str, image: str) -> dict[str, dict[str, object]]:
    """A global service with a port of its nodes, its sidecar with steps, and its migration."""
    mode, port = {"mode": "global"}, {"target": 80, "published": 80, "mode": "host"}
    needs = {"data": {"condition": "service_completed_successfully"}}
    steps = {"x-orb": {"rollout": {"steps": ["50%"], "bake": "10s"}}}
    return {
        name: service(deploy=mode, ports=[port], depends_on=needs),
        "side": service(deploy=mode, network_mode=f"service:{name}") | steps,
        "data": service(image, restart="no"),
    }


def test_a_global_sidecar_waits_for_its_service_after_a_rename_was_undone(tmp_path: Path) -> None:
    shop = Slow(tmp_path)
    shop.deploy(**everywhere("web", "plain:1"))
    shop.held = True
    shop.deploy(**everywhere("site", "plain:2"))
    shop.do(UndoRelease(app=SHOP))
    shop.wait()
    shop.held = False
    shop.wait()
    assert shop.release() == (3, ReleaseStatus.DONE, "")
    assert [shop.where(f"side/{number}") for number in (1, 2, 3)] == [["n1"], ["n2"], ["n3"]]


def test_steps_do_not_keep_a_global_sidecar_whose_service_is_gone(tmp_path: Path) -> None:
    shop = Slow(tmp_path)
    shop.deploy(**everywhere("web", "plain:1"))
    shop.deploy(**everywhere("site", "plain:2"))
    shop.run(60, step_ms=2_000)
    assert shop.release() == (2, ReleaseStatus.DONE, "")
    assert [shop.where(f"side/{number}") for number in (1, 2, 3)] == [["n1"], ["n2"], ["n3"]]
