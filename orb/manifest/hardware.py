"""Warns of hardware that is plugged into one machine, and that one program has alone."""

import re
from typing import Final

from orb.manifest.context import Context
from orb.spec import AppSpec, UpdateOrder

_PLUGGED_IN: Final = re.compile(r"/dev/(tty[A-Z]|serial|bus/usb|usb/|hidraw|video\d$|dvb)")
"""Serial ports, USB devices, cameras and tuners. Containers share others, such as `/dev/dri`."""


def warn_of_hardware(app: AppSpec, context: Context) -> None:
    """Warn if a task may run without its hardware, or beside another one that has it open. The
    order is not changed for it: a program may only list the devices."""
    for service in app.services:
        paths = (one.source for one in service.task.container.security.devices)
        if not (path := next(filter(_PLUGGED_IN.match, paths), "")):
            continue
        place = context.place(("services", service.name, "devices"))
        if not (context.here or service.is_global or service.task.placement.constraints):
            context.problems.warn(
                place,
                f"{service.name} may run on any node with the path {path}, whatever is plugged in",
                "Name its node in `deploy.placement.constraints`, such as `node.name == n1`.",
            )
        starts_first = service.update.order is UpdateOrder.START_FIRST
        if starts_first and not (service.is_stateful or service.is_job):
            context.problems.warn(
                place,
                f"in a release, the new task of {service.name} starts while the old one has {path}",
                "Write `order: stop-first` in its `deploy.update_config`.",
            )
