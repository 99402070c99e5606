"""Guards against a rename with `apply --keep` by an `orbctl` of the first release.

A newer one checks this itself, because it knows the manifest. The servers cannot tell a kept
service from a declared one, so they only stop what is hardly ever meant. That `orbctl` has no flag
to confirm it, but it can add the service without replicas first.
"""

from dataclasses import replace

from controlplane.state import diffs, releases
from controlplane.state.tables import State
from orb.equivalent_specs import KEYS_KNOWN
from orb.errors import Conflict
from orb.ids import AppKey
from orb.second_writers import (
    are_databases,
    at_same_path,
    have_own_databases,
    run_same_program,
    second_writers,
)
from orb.spec import AppSpec
from orb.v1 import control_pb2 as pb


def check_kept_writers(state: State, app: AppKey, spec: AppSpec, request: pb.ApplyRequest) -> None:
    """Raises Conflict if a database would run a second time on the data of a service that may
    only be kept: it has the image that it had."""
    now = releases.current(state, app)
    if now is None or request.keys_known >= KEYS_KNOWN:
        return
    had = {name: one.task.container.image for name, one in diffs.by_name(now.spec).items()}
    declared = tuple(one for one in spec.services if had.get(one.name) != one.task.container.image)
    for found in second_writers(spec, now.spec, replace(spec, services=declared)):
        is_same = at_same_path(found) and run_same_program(found)
        if is_same and are_databases(found) and not have_own_databases(found):
            new, old = found.coming.name, found.staying.name
            raise Conflict(
                f"{new} would write to {found.data} beside {old}, with the same program",
                remedy=f"after a rename, apply the manifest without --keep, which stops {old} "
                f"first; if they are meant to share it, apply {new} with `replicas: 0` once, or "
                "use a newer orbctl",
            )
