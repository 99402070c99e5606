"""Chooses the images of an app that nodes keep even if their disk is nearly full."""

from collections.abc import Collection, Mapping
from typing import Final

from controlplane.state.tables import Release
from orb.lifecycle import ReleaseStatus

GOOD_IMAGES: Final = 3
"""How many images of each service's successful releases are kept for an `undo`."""


def recent_pins(releases: Mapping[int, Release], ways_back: Collection[int]) -> set[str]:
    """The newest good images of each service, and those to which a rollback can return: all since
    the second last successful release, and the *ways_back* of untried services."""
    pins: set[str] = set()
    good: dict[str, set[str]] = {}
    done = 0
    for number in sorted(releases, reverse=True):
        is_done = releases[number].status is ReleaseStatus.DONE
        for service in releases[number].spec.services:
            pin = service.task.container.image_digest
            if done < 2 or number in ways_back:
                pins.add(pin)
            if is_done and len(own := good.setdefault(service.name, set())) < GOOD_IMAGES:
                own.add(pin)
        done += is_done
    return pins.union(*good.values())
