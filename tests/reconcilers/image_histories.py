"""Seeded series of releases that change the image of a database, some with a `VOLUME` and some
without. They may be broken, unfinished, without replicas, or exclude the node with the data."""

from random import Random

from orb.lifecycle import ReleaseStatus
from tests.reconcilers.volume_histories import Disks, Version

VERSIONS = ("#", "#", "#x", "#y", "x", "x", "", "@")


def releases(seed: int) -> list[tuple[int, Version]]:
    """The last one has a new image with the `VOLUME`."""
    choose = Random(seed).choice
    count, nodes = choose((1, 1, 1, 2)), ("", "", "n1", "n2")
    found = [(20, Version(choose(("#", "#", "#x", "x")), count))]
    for _ in range(choose((1, 2, 3, 3))):
        replicas, is_broken = choose((count, count, 0)), choose((False, True))
        version = Version(
            choose(VERSIONS), replicas, is_broken, choose(nodes), tag=choose(("", ":2", ":3"))
        )
        found.append((choose((3, 3, 800 if is_broken else 40)), version))
    last = Version(choose(("#", "#", "#x")), count, avoids=choose(nodes), tag=":4")
    return [*found, (40, last)]


def wrong_in(seed: int) -> list[str]:
    """The first tasks that started without data that they had to follow. That of the last good
    version always counts; any other only for a service that nothing keeps from its node."""
    disks, is_good, has_other_data = Disks(), False, False
    for seconds, version in releases(seed):
        disks.release(seconds, db=version)
        has_other_data |= "@" in version.volumes
        if disks.empty_starts:
            is_tied = version.volumes != "#" or bool(version.avoids)
            is_excused = not is_good and (is_tied or has_other_data)
            return [one for one in disks.empty_starts if not (is_excused and "/image" in one)]
        is_good = _has_good_volume(disks, was=is_good)
    return []


def _has_good_volume(disks: Disks, *, was: bool) -> bool:
    """Whether the last version that has served in a done release has the `VOLUME`."""
    state = disks.cluster.state
    images = [state.spec_of(one).container.image for one in state.tasks.values() if one.ready]
    is_done = disks.cluster.release()[1] is ReleaseStatus.DONE
    return "-with-volume" in images[0] if is_done and images else was
