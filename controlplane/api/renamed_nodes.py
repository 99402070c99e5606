"""Warns of the services whose manifests depend on the name of a node."""

from dataclasses import replace

from controlplane.api.nodes import full_name, listed
from controlplane.state.commands import RenameNode
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb import placeholders
from orb.spec import ContainerSpec


def warnings_of_name(state: State, command: RenameNode) -> list[str]:
    """What the change, which has been made, does to services."""
    old, new = command.node, command.name
    if (node := state.nodes.get(new)) is None:
        return []
    before, after = Suitability({old: replace(node, name=old)}), Suitability({new: node})
    excluded, admitted, filled = list[str](), list[str](), list[str]()
    for key, service in state.services.items():
        task = service.spec.task
        suited, suits = before.suits(task.placement, old), after.suits(task.placement, new)
        if suited != suits:
            (excluded if suited else admitted).append(full_name(key))
        if suited and _has_name_of_node(task.container):
            filled.append(full_name(key))
    effects = (
        (excluded, f"have constraints that allow {old} but not {new}", "Change them"),
        (admitted, f"have constraints that allow {new} but not {old}", "Check them"),
        (
            filled,
            "have a placeholder for the node's name",
            f"If it decides where their data is, rename that before {new} starts them empty",
        ),
    )
    return [
        f"warning: these services {effect}: {listed(sorted(names))}. {remedy}"
        for names, effect, remedy in effects
        if names
    ]


def _has_name_of_node(container: ContainerSpec) -> bool:
    values = dict.fromkeys(("Node.ID", "Node.Hostname"), "")
    return placeholders.with_values(container, values) is not container
