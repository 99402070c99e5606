"""A toy cluster whose jobs run until a test ends them."""

from controlplane.state.commands import ReportTasks
from orb.lifecycle import TaskState
from orb.spec import Condition, Dependency
from orb.work import Report
from tests.reconcilers.settling import Toy


def after(name: str, *, required: bool = True) -> tuple[Dependency, ...]:
    return (Dependency(service=name, condition=Condition.COMPLETED, required=required),)


def end(toy: Toy, name: str, exit_code: int = 0, *, unseen: bool = False) -> None:
    """End the running tasks of a service, and let a minute pass."""
    toy.run(2)
    state = TaskState.FAILED if exit_code else TaskState.STOPPED
    for task in list(toy.state.tasks.values()):
        if task.replica.service == name and task.wanted and task.node:
            report = Report(task=task.id, state=state, exit_code=exit_code, unseen=unseen)
            toy.do(ReportTasks(node=task.node, reports=(report,)))
    toy.run(60, 2_000)


def images(toy: Toy) -> set[str]:
    """The images of the wanted tasks."""
    tasks = toy.state.tasks.values()
    return {toy.state.spec_of(task).container.image for task in tasks if task.wanted}
