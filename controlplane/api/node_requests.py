"""Checks requests that change a node, and converts them to commands."""

from typing import Final

from controlplane.state.commands import RemoveNode, RenameNode, SetLabels
from orb.config_kinds import COMMON_NAME_MAX, parse_name
from orb.constraints import check_label
from orb.errors import InvalidInput
from orb.ids import NodeName
from orb.tls import Identity, check_length
from orb.v1 import control_pb2 as pb

LABELS_MAX: Final = 200
"""Labels in one request; more are refused."""
SHOWN_CHARACTERS_MAX: Final = 100
"""How much of a name that is too long is repeated in the error."""


def labels_command(request: pb.SetLabelsRequest) -> SetLabels:
    """The command that adds and removes labels. Raises InvalidInput."""
    labels = dict(sorted(request.labels.items()))
    if max(len(labels), len(request.remove)) > LABELS_MAX:
        raise InvalidInput(f"more than {LABELS_MAX} labels at once")
    for key, value in labels.items():
        check_label(key, value)
    return SetLabels(node=NodeName(request.node), labels=labels, remove=tuple(request.remove))


def rename_command(request: pb.RenameNodeRequest) -> RenameNode:
    """The command that renames a node. Raises InvalidInput."""
    _check_name(request.node)
    _check_name(request.name)
    check_length(str(Identity("node", request.name)))
    return RenameNode(node=NodeName(request.node), name=NodeName(request.name))


def remove_command(request: pb.RemoveNodeRequest) -> RemoveNode:
    """The command that removes a node. Raises InvalidInput."""
    if request.unlisted:
        _check_name(request.node)
    return RemoveNode(node=NodeName(request.node), unlisted=request.unlisted)


def _check_name(name: str) -> None:
    try:
        parse_name(name[:SHOWN_CHARACTERS_MAX], COMMON_NAME_MAX - len("node:"))
    except ValueError as error:
        raise InvalidInput(str(error)) from error
