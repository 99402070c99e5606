"""Where the data of other apps in volumes with explicit names leads a replica."""

from dataclasses import replace

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import has_served
from controlplane.state import colocation
from controlplane.state.former_revisions import retained_revision
from controlplane.state.homes import data_home
from orb.ids import NodeName


def home_for(survey: Survey, place: Place) -> NodeName | None:
    """The node with the data of other apps for a replica that has none of its own."""
    is_open = (place.service.key, place.revision) in survey.state.specs
    if place.replica.home is not None or not is_open:
        return None
    return next(iter(survey.named_homes.by_home(place.service, place.revision, (place.number,))))


def next_home(survey: Survey, place: Place) -> NodeName | None:
    """The node to which the newest revision leads a replica, for the data of another app. It only
    gets that home with its next task."""
    key = place.replica.key
    home = survey.named_homes.of_next_task(key)
    return home if home is not None and survey.data_home(key) is None else None


def own_data_elsewhere(survey: Survey, place: Place) -> NodeName | None:
    """The node with its own data to which the newest revision leads a replica that runs on another
    one, as when it gets a volume back."""
    nodes = {task.node for task in place.wanted if task.node}
    if not nodes or place.replica.home in nodes or place.service.spec.is_global:
        return None
    return data_home(survey.state, place.replica.key)


def why_leader_is_elsewhere(survey: Survey, place: Place) -> str:
    """Why a sidecar must not get its next home yet: a container that it joins is not there. Its new
    task could not start, and the old one would not return. Empty if it may."""
    state, key = survey.state, place.replica.key
    leaders = colocation.leaders(state, key)
    home = survey.named_homes.of_next_task(key) if leaders else None
    for leader in leaders if home is not None else ():
        wanted = [task for task in state.tasks_in(leader) if task.wanted]
        new = [task for task in wanted if task.revision == state.services[leader.owner].revision]
        nodes = {task.node for task in new[-1:] or wanted}
        if nodes == {home}:
            continue
        must = f"{key.name} must run on {home}, with its named volume"
        if nodes != {None}:
            return (
                f"{must}, but {leader.name} is not there, so the old one stays; a release that "
                f"also changes {colocation.firsts(state, key)[0].service} moves that, unless it "
                "has data on another node or no place there"
            )
        why = f"{must}, but the new {leader.name} has no place there"
        if any(task.node == home for task in wanted):
            why += " beside its old task (`order: stop-first` in `update_config` stops that first)"
        return why
    return ""


def old_while_apart(survey: Survey, place: Place) -> Place:
    """The place of a replica without a task. A sidecar that has served returns with its old
    revision while the newest one would lead it away from the container that it joins."""
    if place.stays_at or not why_leader_is_elsewhere(survey, place):
        return place
    old = retained_revision(survey.state, place.service)
    is_known = old is not None and has_served(survey.state, place.replica.key)
    return replace(place, stays_at=old or 0) if is_known else place


def why_data_is_away(survey: Survey, place: Place) -> str:
    """Why a replica must not stop while its next home is silent; empty if it may."""
    key, home = place.replica.key, next_home(survey, place) if survey.silent else None
    if home not in survey.silent:
        return ""
    return (
        f"{home}, which has the named volume that the new {key.name} must be with, does not "
        "answer, so the old one stays: start that node, or give the volume another name"
    )
