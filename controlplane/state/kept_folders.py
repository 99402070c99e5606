"""Records the folders with unnamed volumes that tasks report, and the homes that follow."""

from dataclasses import replace
from typing import Final

from controlplane.state import colocation, homes, indexes, lent_data
from controlplane.state.former_folders import UNNAMED_VOLUMES_STAY_RULES, contents_of, covered
from controlplane.state.tables import Service, State, Task
from orb.ids import TaskId
from orb.lifecycle import Desired

NO_DATA_NO_HOME_RULES: Final = 3
"""Since these rules, the replicas of a service that has lost its last volume have no homes."""
LATE_FOLDERS_RULES: Final = 3
"""Since these rules, the first data of a service also counts if a release has come before it."""
SAME_NODE_RULES: Final = 3
"""Since these rules, of two new copies of a sidecar the one beside its group's data counts."""

Folders = tuple[str, ...] | None
"""The folders that a task reports; None if its node cannot tell."""


def is_news(state: State, task: Task, folders: Folders) -> bool:
    """Whether a task reports unnamed volumes that the state does not know yet."""
    return _news(state, task, folders) is not None


def _news(state: State, task: Task, folders: Folders) -> Folders:
    """The folders of the service according to the report; None if that changes nothing."""
    service, replica = state.services.get(task.replica.owner), state.replicas.get(task.replica)
    if folders is None or service is None or replica is None or service.spec.is_job:
        return None
    if state.rules < homes.LOCAL_DATA_RULES or task.desired is not Desired.RUN:
        return None
    if task.revision != service.revision:
        return _inherited(state, service, task, folders)
    is_new = service.keeps != folders or (bool(folders) and _makes_home(state, service, task))
    return folders if is_new else None


def _inherited(state: State, service: Service, task: Task, folders: tuple[str, ...]) -> Folders:
    """The folders that the newest revision takes over from an older one, which has first run after
    the release."""
    if not folders or state.rules < LATE_FOLDERS_RULES:
        return None
    mounted = covered(service.spec.task, state.rules)
    free = tuple(folder for folder in folders if folder not in mounted)
    if service.keeps:  # another replica has reported them
        return free if free == service.keeps and _makes_home(state, service, task) else None
    if not free or service.kept:
        return None
    tasks = (each for one in state.replicas_in(service.key) for each in state.tasks_in(one.key))
    has_run = any(each.revision == service.revision and each.container_id for each in tasks)
    return None if has_run else free


def note(state: State, task: Task, reported: Folders) -> bool:
    """Record the unnamed volumes of a task. Returns whether anything changed."""
    folders = _news(state, task, reported)
    if folders is None:
        return False
    service = state.services[task.replica.owner]
    if service.keeps != folders:
        _drop_homes_left(state, service)
        if not {*service.keeps} <= {*folders}:
            homes.remember(state, service)
            if state.rules >= UNNAMED_VOLUMES_STAY_RULES:  # a later release may mount them again
                contents = contents_of(service.spec.task, state.rules)
                service = replace(service, kept={**service.kept, contents: service.keeps})
        service = replace(service, keeps=folders)
        indexes.put_service(state, service)
        _drop_homes_without_data(state, service)
        lent_data.mark_users(state, service.key.owner)
    if folders and _makes_home(state, service, task):
        indexes.put_replica(state, replace(state.replicas[task.replica], home=task.node))
    return True


def _makes_home(state: State, service: Service, task: Task) -> bool:
    """Whether the node of a task with unnamed volumes becomes the home of its replica: it has none
    yet, or its node was removed."""
    home = state.replicas[task.replica].home
    is_free = home is None or (home not in state.nodes and not service.spec.is_global)
    return is_free and not has_better_copy(state, task)


def has_better_copy(state: State, task: Task) -> bool:
    """Whether the replica also has a task on the node with the data of those that it must be with,
    as beside a stand-in. With homes on both nodes, neither copy could ever stop."""
    nodes = {one.node for one in state.tasks_in(task.replica) if one.wanted} - {None, task.node}
    if not nodes or state.rules < SAME_NODE_RULES:
        return False
    theirs = {homes.data_home(state, key) for key in colocation.group(state, task.replica)}
    return task.node not in theirs and not nodes.isdisjoint(theirs)


def _drop_homes_without_data(state: State, service: Service) -> None:
    """Replicas without data may move. A former home would count again with their next volume,
    although that is on another node."""
    is_tied = service.spec.is_global or homes.has_local_data(state, service)
    if is_tied or state.rules < NO_DATA_NO_HOME_RULES:
        return
    for replica in state.replicas_in(service.key):
        if replica.home is not None:
            indexes.put_replica(state, replace(replica, home=None, home_since=TaskId(0)))


def _drop_homes_left(state: State, service: Service) -> None:
    """Before the first data of a service, drop the homes of replicas whose newest version is on
    other nodes. The first release also gave homes for volumes that all nodes reach."""
    is_tied = service.spec.is_global or homes.has_local_data(state, service)
    if is_tied or state.rules < NO_DATA_NO_HOME_RULES:
        return
    for replica in state.replicas_in(service.key):
        new = (one for one in state.tasks_in(replica.key) if one.revision == service.revision)
        nodes = {one.node for one in new if one.wanted and one.node}
        if nodes and replica.home not in {None, *nodes}:
            indexes.put_replica(state, replace(replica, home=None, home_since=TaskId(0)))
