"""Collects the notes and warnings about an app as a whole."""

from orb.manifest.app import (
    note_confining_sidecars,
    note_own_data,
    warn_of_missing_sidecars,
    warn_of_shared_addresses,
    warn_of_surplus_sidecars,
    warn_of_unreachable,
)
from orb.manifest.container_names import warn_of_shared_names
from orb.manifest.context import Context
from orb.manifest.fixed_addresses import warn_of_fixed_addresses
from orb.manifest.hardware import warn_of_hardware
from orb.manifest.lasting_containers import warn_of_lasting_containers
from orb.manifest.network_ports import warn_of_ports_on_networks
from orb.manifest.ports import warn_of_mail_ports
from orb.manifest.schedulers import warn_of_schedulers
from orb.manifest.tunnels import warn_of_tunnels
from orb.spec import AppSpec


def advise(app: AppSpec, context: Context) -> None:
    """Add them to the problems of the *context*."""
    note_own_data(app, context)
    note_confining_sidecars(app, context)
    warn_of_missing_sidecars(app, context)
    warn_of_surplus_sidecars(app, context)
    warn_of_shared_addresses(app, context)
    warn_of_fixed_addresses(app, context)
    warn_of_unreachable(app, context)
    warn_of_ports_on_networks(app, context)
    warn_of_mail_ports(app, context)
    warn_of_lasting_containers(app, context)
    warn_of_schedulers(app, context)
    warn_of_hardware(app, context)
    warn_of_tunnels(app, context)
    warn_of_shared_names(app, context)
