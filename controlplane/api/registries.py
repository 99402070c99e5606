"""Problems with registries that refuse images, for `status`."""

from collections.abc import Iterable, Iterator
from typing import Final

from controlplane.api.look import option_for
from controlplane.dispatcher.registries import Refusal
from controlplane.state.tables import State
from orb.errors import InvalidInput
from orb.ids import NodeName
from orb.images import login_name, read_login
from orb.spec import DEFAULT_ENVIRONMENT

NODES_NAMED_MAX: Final = 5


def problems(state: State, refusals: Iterable[tuple[NodeName, Refusal]]) -> Iterator[str]:
    """One line for each registry and environment: the refused nodes and the reason."""
    refused: dict[tuple[str, str], list[tuple[NodeName, Refusal]]] = {}
    for node, refusal in refusals:
        refused.setdefault((refusal.host, refusal.environment), []).append((node, refusal))
    for (host, environment), found in sorted(refused.items()):
        nodes = sorted({node for node, _ in found})
        more = f" and {len(nodes) - NODES_NAMED_MAX} more" if len(nodes) > NODES_NAMED_MAX else ""
        where = "" if environment == DEFAULT_ENVIRONMENT else f" for {environment}"
        yield (
            f"{', '.join(nodes[:NODES_NAMED_MAX])}{more} cannot pull images from the registry "
            f"{host} {_user(state, environment, host)}{where}: {found[-1][1].why} "
            f"(`orbctl registry login {host}{option_for(state, environment)}` "
            "stores another login)"
        )


def _user(state: State, environment: str, host: str) -> str:
    """The user name that nodes log in with."""
    secret = state.secrets.get((environment, login_name(host)))
    if secret is None:
        return "without a login"
    try:
        return f"as user {read_login(state.blobs.get(secret.digest, b'')).username}"
    except InvalidInput:
        return "with an unreadable login"
