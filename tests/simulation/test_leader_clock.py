"""The simulated leader knows of its clock what the real one does."""

from controlplane.clock_jumps import ClockJumps
from controlplane.state.own_commands import Happened
from controlplane.state.view import View
from tests.simulation.mixed import JUMPS_FROM, mixed_world
from tests.simulation.world import World


def test_decisions_get_the_jumps_of_this_leader() -> None:
    seen = []

    def decide(view: View, _: object) -> tuple[()]:
        seen.append(view.jumps)
        return ()

    world = World(0, 1, decide)
    control, world.faults.active = world.control, False
    world.start()
    before = control.now
    control.jump(60_000)
    world.run(2_000)
    assert seen[-1].skipped == ((before, before + 60_000),)

    control.commit(Happened(kind="test", message="now"), "ann")
    control.fall()
    control.ahead_ms = 0
    control.lead()
    began = control.now
    world.run(2_000)
    assert seen[-1] == ClockJumps(set_back_to=began, set_back_from=began + 60_000)


def test_a_random_fault_lets_the_clock_jump_within_a_term() -> None:
    world, _, _ = mixed_world(JUMPS_FROM, 0)
    world.start()
    clocks = set()
    for _ in range(40):
        world.run(1_000)
        clocks.add((world.control.reigns, world.control.ahead_ms))
    assert len(clocks) > len({reign for reign, _ in clocks})
