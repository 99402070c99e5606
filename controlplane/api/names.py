"""Resolves names such as `web`, `shop.web`, `web/3`, `n2` or `shop` to objects and their tasks."""

import difflib
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from controlplane.api.look import Look
from controlplane.api.replicas import main_task, message_of, number_of, state_word
from controlplane.state.former_revisions import data_of, is_off
from controlplane.state.homes import data_home
from controlplane.state.release_tasks import has_completed
from controlplane.state.tables import Service, State, Task
from orb.errors import Conflict, InvalidInput, NotFound
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import TaskState

KINDS: Final = ("service", "replica", "node", "app")
CANDIDATES_SHOWN_MAX: Final = 10
"""Meanings of an ambiguous name in one error."""


class Meaning(NamedTuple):
    """The object that a name resolves to. Only the key of its kind is set."""

    kind: str
    key: ServiceKey | ReplicaKey | NodeName | AppKey

    def __str__(self) -> str:
        match self.key:
            case ReplicaKey(_, app, _, _):
                return f"replica {app}.{self.key.name}"
            case ServiceKey(_, app, service):
                return f"service {app}.{service}"
            case AppKey(_, app):
                return f"app {app}"
            case _:
                return f"node {self.key}"


@dataclass(frozen=True, slots=True)
class Asked:
    """A name as the user typed it. An empty environment or kind matches any."""

    environment: str
    name: str
    kind: str = ""


def resolve(state: State, asked: Asked, *, app_before_node: bool = False) -> Meaning:
    """The object with that name. Raises NotFound, or InvalidInput if the name is ambiguous.
    *app_before_node* is for requests that cannot mean a node: an app has no longer name."""
    if asked.kind not in {"", *KINDS}:
        raise InvalidInput(f"{asked.kind!r} must be one of {', '.join(KINDS)}")
    found = [one for one in _meanings(state, asked) if asked.kind in {"", one.kind}]
    if len(found) > 1:
        found = _without_its_app(found)
    if app_before_node and [one.kind for one in found] == ["node", "app"]:
        found = found[1:]
    if len(found) == 1:
        return found[0]
    if found:
        raise _ambiguous(asked, found)
    raise _unknown(state, asked)


def exactly(meaning: Meaning) -> Asked:
    """The full name of the object, which stays unambiguous when others are created."""
    match meaning.key:
        case ReplicaKey(environment, app, _, _):
            return Asked(environment, f"{app}.{meaning.key.name}", meaning.kind)
        case ServiceKey(environment, app, service):
            return Asked(environment, f"{app}.{service}", meaning.kind)
        case AppKey(environment, app):
            return Asked(environment, app, meaning.kind)
        case name:
            return Asked("", name, meaning.kind)


def _meanings(state: State, asked: Asked) -> Iterator[Meaning]:
    app, dot, rest = asked.name.rpartition(".")
    service, slash, _ = rest.partition("/")
    number = number_of(rest) if slash else None
    for key in sorted(state.services):
        if key.service == service and app in {"", key.app} and _is_in(asked, key.environment):
            if number is None:
                yield Meaning("service", key)
            elif ReplicaKey(*key, number) in state.replicas:
                yield Meaning("replica", ReplicaKey(*key, number))
    if not slash:
        if NodeName(asked.name) in state.nodes:
            yield Meaning("node", NodeName(asked.name))
        if not dot:
            keys = sorted(key for key in state.apps if key.app == asked.name)
            yield from (Meaning("app", key) for key in keys if _is_in(asked, key.environment))


def _is_in(asked: Asked, environment: str) -> bool:
    return asked.environment in {"", environment}


def _without_its_app(found: list[Meaning]) -> list[Meaning]:
    """Drops an app that has a service of the same name: the service is meant."""
    apps = {one.key.owner for one in found if isinstance(one.key, ServiceKey)}
    return [one for one in found if not (one.kind == "app" and one.key in apps)]


def _ambiguous(asked: Asked, found: list[Meaning]) -> InvalidInput:
    names = ", ".join(map(str, found[:CANDIDATES_SHOWN_MAX]))
    kind = f"add the kind: `orbctl describe {found[-1].kind} {asked.name}`"
    if found[0].kind == "service":  # only some commands take a kind
        kind = f"write {exactly(found[0]).name} for the service, or {kind}"
    several_apps = len({one.kind for one in found}) == 1
    first = found[0].key
    app = "" if isinstance(first, str) else f"{first.app}."
    remedy = f"add the app: {app}{asked.name}" if several_apps else kind
    environments = {one.key[0] for one in found if not isinstance(one.key, str)}
    if len(environments) > 1:
        remedy = f"choose an environment with -e: {', '.join(sorted(environments))}"
    return InvalidInput(f"{asked.name!r} may be {names}", remedy=remedy)


def _unknown(state: State, asked: Asked) -> NotFound:
    others = list(_meanings(state, Asked("", asked.name)))
    alike = [one.key for one in others if asked.kind in {"", one.kind}]
    elsewhere = sorted({key[0] for key in alike if not isinstance(key, str)})
    if elsewhere and asked.environment:
        how = f"add -e {elsewhere[0]}" if len(elsewhere) == 1 else "choose one with -e"
        return NotFound(
            f"there is no {asked.name!r} in the environment {asked.environment!r}",
            remedy=f"there is one in {', '.join(elsewhere)}: {how}",
        )
    known = {key.service for key in state.services} | {key.app for key in state.apps}
    known |= {f"{key.app}.{key.service}" for key in state.services}
    if asked.kind == "node":
        known.clear()
    known.update(state.nodes if asked.kind in {"", "node"} else ())
    stem = asked.name.partition("/")[0]
    what = asked.kind or "service, replica, node or app"
    where = f" in the environment {asked.environment!r}" if asked.environment else ""
    here = [one for one in others if isinstance(one.key, str) or _is_in(asked, one.key[0])]
    if here:
        return NotFound(
            f"there is no {what} {asked.name!r}{where}, only the {here[0]}",
            remedy="`orbctl get services` lists what there is",
        )
    if stem in known and "/" in asked.name:
        return NotFound(
            f"there is no replica {asked.name!r}{where}",
            remedy=f"`orbctl get replicas {stem}` lists them",
        )
    close = difflib.get_close_matches(stem, sorted(known), n=1)
    listed = "nodes" if asked.kind == "node" else "services"
    remedy = (
        f"did you mean {close[0]!r}?" if close else f"`orbctl get {listed}` lists what there is"
    )
    return NotFound(f"there is no {what} {asked.name!r}{where}", remedy=remedy)


def replicas_of(state: State, asked: Asked) -> list[ReplicaKey]:
    """The replicas of the object with that name. Raises NotFound, InvalidInput."""
    key = resolve(state, asked).key
    match key:
        case ReplicaKey():
            return [key]
        case ServiceKey():
            return [replica.key for replica in state.replicas_in(key)]
        case AppKey():
            names = sorted(state.services_of_app.get(key, ()))
            services = [ServiceKey(*key, name) for name in names]
            return [replica.key for one in services for replica in state.replicas_in(one)]
        case _:
            raise InvalidInput(
                f"{asked.name} is a node", remedy="name a service, a replica or an app"
            )


def with_output(state: State, replica: ReplicaKey) -> list[Task]:
    """The newest tasks of a replica that have output: those that run, else the last one that ended.
    Empty if that one never ran."""
    tasks = [task for task in state.tasks_in(replica) if task.node is not None]
    alive = [task for task in tasks if not task.ended and task.state >= TaskState.RUNNING]
    ended = [task for task in tasks if task.ended and task.state is not TaskState.LOST]
    return alive or [task for task in ended[-1:] if task.started_at is not None]


def lost_last(state: State, replica: ReplicaKey) -> list[Task]:
    """The last task of a replica that has run, if it was lost: its output cannot be read."""
    ran = [task for task in state.tasks_in(replica) if task.started_at is not None]
    is_lost = bool(ran) and all(task.ended for task in ran) and ran[-1].state is TaskState.LOST
    return ran[-1:] if is_lost else []


def earlier(state: State, replica: ReplicaKey) -> list[Task]:
    """Tasks of a replica that ran and ended, and whose output may still exist."""
    tasks = [task for task in state.tasks_in(replica) if task.ended and task.node in state.nodes]
    return [t for t in tasks if t.started_at is not None and t.state is not TaskState.LOST]


def running(look: Look, asked: Asked) -> Task:
    """The task in which a command can run. Raises NotFound, InvalidInput, Conflict."""
    keys = replicas_of(look.state, asked)
    mains = [main_task(look.state, look.state.tasks_in(key)) for key in keys]
    found = [task for task in mains if task is not None and task.state is TaskState.RUNNING]
    found.sort(key=lambda task: (not task.ready, task.replica))
    if found:
        return found[0]
    first = next((task for task in mains if task is not None), None)
    if first is None:
        raise Conflict(f"{asked.name} has no task", remedy="`orbctl get services` shows why")
    owner = look.state.services.get(first.replica.owner)
    if owner is not None and not (owner.spec.replicas or owner.spec.is_global):
        raise _without_replicas(look.state, owner)
    why = message_of(look, first)
    raise Conflict(
        f"{first.replica.name} is not running: it is {state_word(first)}"
        f"{f', {why}' if why else ''}",
        remedy=f"`orbctl describe {first.replica.app}.{first.replica.name}` has the details",
    )


def other_data(state: State, asked: Asked, task: Task) -> str:
    """A warning if the name usually stands for a replica with other data than that of *task*."""
    service = task.replica.owner
    first = min(key for key in replicas_of(state, asked) if key.owner == service)
    if data_home(state, first) in {None, task.node} or first == task.replica:
        return ""
    return (
        f"the command runs in {task.replica.name}, which has other data than {first.name}, because "
        f"that one is not ready: for a dump or a restore, name the replica, such as `{first.name}`"
    )


def _without_replicas(state: State, service: Service) -> Conflict:
    """The refusal for a service that is scaled to 0. Another one may have taken over its data, and
    finished work would run again."""
    app, data = service.key.owner, _written_by(service)
    others = (state.services[ServiceKey(*app, one)] for one in sorted(state.services_of_app[app]))
    sharers = (one for one in others if data & _written_by(one))
    users = (one for one in sharers if not (is_off(one.spec) or has_completed(state, one)))
    name = f"{app.app}.{service.key.service}"
    remedy = f"`orbctl scale {name}=1` starts one"
    if service.would_run_again:
        remedy += ", and it then does its work again"
    if user := next((one.key.service for one in users if one is not service), ""):
        remedy += f". {user} writes to its data: do that only if both may write at once"
    return Conflict(f"{name} has no replica now", remedy=remedy)


def _written_by(service: Service) -> set[str]:
    """The volumes and folders that it may write to."""
    container = service.spec.task.container
    mounts = tuple(one for one in container.mounts if not one.read_only)
    return set(data_of(replace(service.spec.task, container=replace(container, mounts=mounts))))
