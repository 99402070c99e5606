"""Problems with registries that refuse images, for `status`."""

from collections.abc import Iterable, Iterator
from typing import Final

from controlplane.api.look import option_for
from controlplane.dispatcher.registries import Refusal
from controlplane.state.tables import State
from orb.errors import InvalidInput
from orb.ids import NodeName
from orb.images import host_of, login_name, read_login
from orb.spec import DEFAULT_ENVIRONMENT

NODES_NAMED_MAX: Final = 5
AWAY: Final = "it was away or overloaded; this is shown until a pull works there, or for an hour"


def problems(state: State, refusals: Iterable[tuple[NodeName, Refusal]]) -> Iterator[str]:
    """One line for each registry and environment: the refused nodes and the reason. A registry
    that is no longer used is left out: no pull would end its refusal."""
    refused: dict[tuple[str, str], list[tuple[NodeName, Refusal]]] = {}
    for node, refusal in refusals:
        refused.setdefault((refusal.host, refusal.environment), []).append((node, refusal))
    used = _used(state) if refused else set()
    for host, environment in sorted(refused.keys() & used):
        found = refused[host, environment]
        nodes = sorted({node for node, _ in found})
        more = f" and {len(nodes) - NODES_NAMED_MAX} more" if len(nodes) > NODES_NAMED_MAX else ""
        where = "" if environment == DEFAULT_ENVIRONMENT else f" for {environment}"
        last = ([one for _, one in found if not one.temporary] or [found[-1][1]])[-1]
        login = f"`orbctl registry login {host}{option_for(state, environment)}`"
        advice = AWAY if last.temporary else f"{login} stores another login"
        yield (
            f"{', '.join(nodes[:NODES_NAMED_MAX])}{more} cannot pull images from the registry "
            f"{host} {_user(state, environment, host)}{where}: {last.why} ({advice})"
        )


def _used(state: State) -> set[tuple[str, str]]:
    """The registries and environments of all services, and of their former revisions that run."""
    running = {(task.replica.owner, task.revision) for task in state.tasks.values() if task.wanted}
    specs = [
        *((key, service.spec.task) for key, service in state.services.items()),
        *((key, state.specs[key, revision]) for key, revision in running),
    ]
    return {(host_of(spec.container.image), key.environment) for key, spec in specs}


def _user(state: State, environment: str, host: str) -> str:
    """The user name that nodes log in with."""
    secret = state.secrets.get((environment, login_name(host)))
    if secret is None:
        return "without a login"
    try:
        return f"as user {read_login(state.blobs.get(secret.digest, b'')).username}"
    except InvalidInput:
        return "with an unreadable login"
