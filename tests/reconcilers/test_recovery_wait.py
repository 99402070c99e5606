"""Releases while data that several nodes reach waits after `orb-server recover`."""

from dataclasses import replace

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts, under_way
from controlplane.scheduler.place import Scheduler
from controlplane.state.commands import Single
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Mount, MountKind, ServiceSpec, VolumeSpec
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy

VOLUME = VolumeSpec(name="data", external=True)
DATA = Mount(kind=MountKind.VOLUME, target="/data", source="data", volume=VOLUME)


class Recovered(Toy):
    def beat(self) -> None:
        super().beat()
        if self.why_data_waits:
            self.data_waited_at = self.now

    def _place(self) -> list[Single]:
        scheduler = Scheduler(why_data_waits=lambda: self.why_data_waits)
        return list(scheduler.schedule(self.state, self.now).commands)


def services(version: int) -> list[ServiceSpec]:
    db = a_service_spec("db", replicas=1, image=f"db:{version}", mounts=(DATA,))
    web = a_service_spec("web", replicas=1, image=f"web:{version}")
    return [replace(one, rollout=RolloutSpec(deadline_ms=Millis(120_000))) for one in (db, web)]


def test_a_database_keeps_running_and_is_updated_when_the_wait_is_over() -> None:
    cluster = Recovered(nodes=1)
    cluster.apply_app(*services(1))
    cluster.run(30)
    cluster.why_data_waits = "waits for n2"
    cluster.apply_app(*services(2))
    cluster.run(590, 10_000)
    assert cluster.living() == ["db/1@n1 r1 RUNNING", "web/1@n1 r2 RUNNING"]
    cluster.why_data_waits = ""
    cluster.run(60, 2_000)
    assert cluster.living() == ["db/1@n1 r2 RUNNING", "web/1@n1 r2 RUNNING"]
    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_a_version_without_such_data_that_never_gets_ready_is_rolled_back_in_time() -> None:
    cluster = Recovered(nodes=1)
    cluster.apply_app(*services(1))
    cluster.run(30)
    cluster.why_data_waits = "waits for n2"
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.revision == 2 else None
    )
    cluster.apply_app(services(1)[0], services(2)[1])
    cluster.run(180, 10_000)
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def test_status_and_the_rollout_say_why_the_update_waits() -> None:
    cluster = Recovered(nodes=1)
    cluster.apply_app(services(1)[0])
    cluster.run(30)
    cluster.why_data_waits = "waits for n2"
    cluster.apply_app(services(2)[0])
    cluster.run(10)
    look = replace(a_look(cluster.state), now=cluster.now, why_data_waits="waits for n2")
    why = "the old db/1 stays: after the recovery, the new one waits for n2"
    assert [one.message for one in rollouts(look, Filter())] == [why]
    assert [*under_way(look, Filter())] == [
        f"shop: release 2 is rolling: db 0 of 1 updated ({why})"
    ]
