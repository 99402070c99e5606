"""Warns of schedulers that can run twice, which they never do under Compose."""

import re
from itertools import dropwhile
from typing import Final

from orb.images import repository_of
from orb.manifest.context import Context
from orb.spec import AppSpec, ServiceSpec, UpdateOrder

_SCHEDULER: Final = re.compile(
    r"(?<![a-z])((celery)?beat|crond?|supercronic|(rq)?scheduler|schedule:work|ofelia)(?![a-z])"
)
_WORD: Final = re.compile(r"[^\s;&|]+")


def warn_of_schedulers(app: AppSpec, context: Context) -> None:
    """Warn if a release or autoscaling starts a second copy of a scheduler. The order is not
    changed for it, because its name is only a hint."""
    for service in filter(_is_scheduler, app.services):
        is_off = not (service.replicas or service.is_global or service.autoscale)
        if is_off or service.name in context.awaited:
            continue
        place = context.place(("services", service.name))
        harm = f"{service.name} seems to be a scheduler, and can start its jobs twice"
        if service.update.order is UpdateOrder.START_FIRST and not service.is_stateful:
            context.problems.warn(
                place,
                f"{harm}: in a release, its new task starts before the old one stops",
                "Write `order: stop-first` in its `deploy.update_config`.",
            )
        if service.autoscale and service.autoscale.bounded(2) > 1:
            context.problems.warn(place, f"{harm}: it autoscales", "Remove its `autoscale`.")


def _is_scheduler(service: ServiceSpec) -> bool:
    """Whether its name, image or a word of its command says so. One with a port is a server too,
    which would be down if it stopped first."""
    if service.is_job or service.task.ports or service.ingress:
        return False
    container = service.task.container
    words = _WORD.findall(" ".join((*(container.entrypoint or ()), *(container.command or ()))))
    programs = (word.rpartition("/")[2] for word in (repository_of(container.image), *words))
    is_run = any(_SCHEDULER.fullmatch(one.removeprefix("--")) for one in programs)
    of_celery = dropwhile(lambda word: word.rpartition("/")[2] != "celery", words)
    is_run = is_run or "-B" in of_celery  # an earlier one is Python's
    return is_run or bool(_SCHEDULER.search(service.name.lower()))
