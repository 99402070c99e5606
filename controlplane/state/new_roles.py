"""Services that have shared data with a removed one, and take it over in the same release."""

from collections.abc import Mapping
from typing import Final

from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey
from orb.spec import ServiceSpec
from orb.volume_users import taken_over

NEW_ROLES_RULES: Final = 3
"""Since these rules, the removed service stops first. Before, it served until the release was
done."""

Specs = Mapping[str, ServiceSpec]


def still_sharing(
    state: State, app: AppKey, old: ServiceSpec, beside: Specs, good: Specs, wanted: Specs
) -> Specs:
    """The services *beside* a removed one, without those whose *wanted* spec takes its data: in
    comparison with their open revision, or with the last *good* release."""
    if state.rules < NEW_ROLES_RULES or not old.task.container.mounts:
        return beside

    def takes(name: str) -> bool:
        service = state.services.get(ServiceKey(*app, name))
        opened = service and state.specs.get((service.key, service.opened))
        former = (opened, good[name].task if name in good else None)
        return any(taken_over(wanted[name].task, had, old.task) for had in former if had)

    return {name: one for name, one in beside.items() if name not in wanted or not takes(name)}
