"""Remembers the version at which each thing last changed, in a dictionary with the newest last."""

from itertools import islice, takewhile


def put_last[Key](versions: dict[Key, int], key: Key, version: int) -> None:
    """Record a change. *version* must not be older than any before."""
    versions.pop(key, None)
    versions[key] = version


def after[Key](versions: dict[Key, int], since: int) -> list[Key]:
    """The keys with a newer version, the newest first. It runs no Python code for each of them."""
    newer = list(takewhile(since.__lt__, reversed(versions.values())))
    return list(islice(reversed(versions), len(newer)))
