"""A cluster whose servers know less than its nodes."""

from dataclasses import replace

from controlplane.scheduler import schedule
from controlplane.state.commands import RegisterNode, RemoveNode, ReportTasks
from controlplane.state.own_commands import NoteRecovery
from orb.ids import NodeName
from orb.lifecycle import TaskState
from orb.volumes import nameless
from orb.work import Report
from tests.factories import a_replica_key, some_facts
from tests.reconcilers.test_joiners import newest
from tests.reconcilers.unnamed_volumes import WithVolumes


def anonymous(replica: str = "db/1") -> str:
    return nameless(a_replica_key(replica), "/d")


class Restored(WithVolumes):
    def has(self, node: str, *volumes: str, is_full: bool = False) -> None:
        """The node reports these volumes of the app; it joins if it is new."""
        names = tuple(f"default.shop.{one}" for one in volumes)
        facts = some_facts(node, cpus=64, memory_gib=64, volumes=names)
        self.do(RegisterNode(facts=replace(facts, disk_full=is_full, machine=f"0-{node}")))

    def recover(self) -> None:
        self.do(NoteRecovery(identity="one"))
        self.run(1)

    def lacks_task(self, replica: str = "db/1") -> None:
        task = newest(self, replica)
        assert task.node
        report = Report(task=task.id, state=TaskState.FAILED, gone=True)
        self.do(ReportTasks(node=task.node, reports=(report,)))

    def forget(self, node: str) -> None:
        self.silent.append(node)
        self.wait()
        self.do(RemoveNode(node=NodeName(node)))
        self.wait()

    def why(self) -> str:
        return " ".join(schedule(self.state, self.now).pending.values())
