"""Advice for apps that run with another content of a secret than the stored one."""

from collections.abc import Iterator

from controlplane.api.nodes import listed
from controlplane.state import counts, diffs, externals
from controlplane.state.former_revisions import last_done
from controlplane.state.new_revisions import needs_approval
from controlplane.state.secrets import specs_to_return_to
from controlplane.state.tables import Release, State
from orb.ids import ServiceKey


def still_restored(state: State, environment: str, name: str) -> Iterator[str]:
    """A line for each app that an undo has returned to a former content of the stored secret."""
    stored = state.secrets.get((environment, name))
    for key, app in state.apps.items():
        if stored is None or key.environment != environment:
            continue
        spec = state.releases[key][app.release].spec
        is_former = externals.with_content(spec, name, stored.digest) != spec
        if is_former and externals.users(spec, name):
            how = f"`orbctl undo {key.app} {app.release}` or the next apply"
            yield f"{key.app} still has a former content: {how} gives it the stored one"


def before_new_secrets(state: State, release: Release) -> Release | None:
    """The last good release, if only stored secrets have changed since, and perhaps numbers of
    replicas: a plain undo keeps the secrets."""
    good = last_done(state, release.app, release.number)
    if good is None or counts.same_but_counts(good.spec, release.spec):
        return None
    now = externals.as_stored(state, release.app.environment, good.spec)
    return good if counts.same_but_counts(now, release.spec) else None


def only_restarts(state: State, release: Release) -> bool:
    """Whether not even a secret has changed since the last good release: no undo helps."""
    good = last_done(state, release.app, release.number)
    return good is not None and diffs.same(good.spec, release.spec)


def warnings_of_old_tasks(state: State, environment: str, name: str) -> Iterator[str]:
    """A line for each app whose unfinished release has dropped the secret: it gets no release."""
    for key, app in state.apps.items():
        spec = state.releases[key][app.release].spec
        if key.environment != environment or externals.users(spec, name):
            continue
        if any(externals.users(one, name) for one in specs_to_return_to(state, key)):
            yield (
                f"warning: {key.app}: release {app.release} no longer uses {name}, but is not "
                "done: replicas of an earlier release keep the former content"
            )


def warnings_of_waiting_versions(state: State, environment: str, name: str) -> Iterator[str]:
    """A line for each app in which the approval of a new content would approve more than that."""
    for key, app in state.apps.items():
        spec = state.releases[key][app.release].spec
        if key.environment != environment or not externals.users(spec, name):
            continue
        # The first release needs no approval, and is never done with a wrong password.
        good = last_done(state, key, app.release) or state.releases[key].get(1)
        before = good.spec.services if good else ()
        approved = {one.name: externals.with_stored_of(spec, one).task for one in before}
        waiting = [
            one.name
            for one in spec.services
            if needs_approval(state, state.services.get(ServiceKey(*key, one.name)))
            and not (one.name in approved and approved[one.name].runs_as(one.task))
        ]
        if waiting:
            what = f"the waiting new version of {listed(waiting)}"
            yield f"warning: {key.app}: `promote` also approves {what}"
