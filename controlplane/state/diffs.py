"""Describes the changes of a release, with a readable line for each."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import fields, is_dataclass, replace
from typing import Final, NamedTuple

from controlplane.state import wording
from orb import equivalent_specs
from orb.container import NetworkSpec
from orb.contents import Grant
from orb.images import short
from orb.spec import AppSpec, ContainerSpec, ServiceSpec, VolumeSpec
from orb.traffic import Ingress

CHANGES_PER_RELEASE_MAX: Final = 100
"""Lines stored for a release; the last one counts the rest."""
CHANGE_CHARACTERS_MAX: Final = 200
"""The longest line; a longer one is cut."""
NETWORKS_RULES: Final = 3
"""Since these rules, a release names the changed settings of a network or an ingress."""
QUOTES_RULES: Final = 3
"""Since these rules, the words of a changed command have quotes."""

_DEFAULT: Final = "default"
_FILES: Final = "files"
_PIN: Final = "image_digest"
_HIDDEN: Final = ("environment.", "logging.options.")
"""Fields that may contain passwords: only the fact of a change is shown."""
_DATA_STAYS: Final = "; its data stays where it is"


class Difference(NamedTuple):
    """A change of one part of an app."""

    part: str
    """The name of a service, or `volume data`."""
    text: str

    @property
    def line(self) -> str:
        """The line for people: `web: image app:v1 -> app:v2`."""
        return f"{self.part}: {self.text}"


class _Leaf(NamedTuple):
    """A difference between two specs: its path in the manifest, and the field of the record."""

    path: str
    field: str
    old: object
    new: object


def changes(old: AppSpec | None, new: AppSpec) -> tuple[str, ...]:
    """The changes from *old* (None if there was nothing) to *new*, in the order of names."""
    return _lines(tuple(_differences(old, new, NETWORKS_RULES)))


def of_release(
    old: AppSpec | None, new: AppSpec, restarts: Iterable[str], rules: int
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The changes of a release that also restarts services, and the names of the changed parts."""
    found = tuple(_differences(old, new, rules))
    restarted = [Difference(name, "restarted") for name in restarts]
    parts = dict.fromkeys(each.part for each in (*found, *restarted))
    return (*_lines(found), *(each.line for each in restarted)), tuple(parts)


def _lines(found: Sequence[Difference]) -> tuple[str, ...]:
    """A line for each difference, within the limits."""
    lines = [each.line[:CHANGE_CHARACTERS_MAX] for each in found]
    more = len(lines) - CHANGES_PER_RELEASE_MAX
    if more <= 0:
        return tuple(lines)
    return (*lines[: CHANGES_PER_RELEASE_MAX - 1], f"… and {more + 1} more changes")


def same(old: AppSpec, new: AppSpec) -> bool:
    """Whether both specs have the same meaning, in any order."""
    return by_name(old) == by_name(new) and _others(old) == _others(new)


def means_the_same(old: AppSpec, new: AppSpec) -> bool:
    """Whether *new* only writes out what also applies to *old*."""
    before, after = by_name(old), by_name(new)
    is_same = before.keys() == after.keys() and all(
        equivalent_specs.means_the_same(before[name], after[name]) for name in after
    )
    return is_same and same(replace(old, services=new.services), new)


def by_name(spec: AppSpec) -> dict[str, ServiceSpec]:
    """The services of the app by name."""
    return {service.name: service for service in spec.services}


def _others(spec: AppSpec) -> dict[str, object]:
    """The parts of the app other than services."""
    return {
        f"{kind} {one.name}": one
        for kind, named in (
            ("volume", spec.volumes),
            ("config", spec.configs),
            ("secret", spec.secrets),
        )
        for one in named
    }


def _differences(old: AppSpec | None, new: AppSpec, rules: int) -> Iterator[Difference]:
    before = by_name(old) if old is not None else {}
    after = by_name(new)
    for name in sorted({**before, **after}):
        for text in _of_service(before.get(name), after.get(name), rules):
            yield Difference(name, text)
    others_before = _others(old) if old is not None else {}
    others_after = _others(new)
    for name in sorted({**others_before, **others_after}):
        was, now_is = others_before.get(name), others_after.get(name)
        if was != now_is:
            had_data = isinstance(was, VolumeSpec) and now_is is None
            yield Difference(name, f"{_verb(was, now_is)}{_DATA_STAYS if had_data else ''}")


def _of_service(old: ServiceSpec | None, new: ServiceSpec | None, rules: int) -> Iterator[str]:
    if new is None:
        yield "removed"
    elif old is None:
        many = "one on every node," if new.is_global else f"{new.replicas} x"
        yield f"added, {many} {new.task.container.image}"
    else:
        yield from _named_policy(old, new)
        restart = replace(new.restart, ends_if_lost=old.restart.ends_if_lost)
        for leaf in _leaves("", "", old, replace(new, restart=restart, may_finish=old.may_finish)):
            if leaf.path == "replicas" and new.is_global:
                continue  # the nodes determine the number
            if leaf.path == "replicas" and new.autoscale is not None:
                yield f"would begin with {new.replicas} replicas if it were new"
                continue
            yield from _of_leaf(leaf, old.task.container, new.task.container, rules)


def _of_leaf(leaf: _Leaf, old: ContainerSpec, new: ContainerSpec, rules: int) -> Iterator[str]:
    """The lines for one difference; some need other settings of the containers."""
    if leaf.path == _PIN:
        yield from _of_pin(old, new)
    elif leaf.path == "sigterm_set":
        yield from _of_signal(old, new)
    elif rules >= NETWORKS_RULES and leaf.field == "mounts" and _only_adds_digests(old, new):
        pairs = zip(old.mounts, new.mounts, strict=True)
        targets = ", ".join(now.target for had, now in pairs if had != now)
        yield f"from now on, changed files at {targets} make a release"
    elif rules >= NETWORKS_RULES and _is_of_definitions(leaf):
        yield from _of_networks(old, new)
    elif rules >= NETWORKS_RULES and leaf.field == "ingress":
        yield from _of_ingress(leaf)
    else:
        yield _told(leaf, quotes=rules >= QUOTES_RULES)


def _named_policy(old: ServiceSpec, new: ServiceSpec) -> Iterator[str]:
    """The restart policy that the manifest names now, if it looks like the former default."""
    if _names_a_policy(old, new):
        yield f"restart {wording.NOTHING} -> always"
    if old.restart.ends_if_lost and new.restart == replace(old.restart, ends_if_lost=False):
        yield f"restart {wording.NOTHING} -> on-failure"


def _names_a_policy(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Whether the manifest says now that the service must keep running."""
    task = new.task
    is_server = new.ingress or task.ports or task.healthcheck or task.healthcheck_times
    names_one = old.may_finish and not new.may_finish and not is_server
    return bool(names_one) and old.restart == new.restart


def _of_pin(old: ContainerSpec, new: ContainerSpec) -> Iterator[str]:
    """The change of an image digest under the same name; with another name, that line is enough."""
    if old.image == new.image:
        before = short(old.image_digest) if old.image_digest else "(not pinned)"
        after = short(new.image_digest) if new.image_digest else "(not pinned)"
        yield f"image {new.image} {before} -> {after}"


def _of_signal(old: ContainerSpec, new: ContainerSpec) -> Iterator[str]:
    """SIGTERM that is named now, or no longer; with another signal, that line is enough."""
    if old.stop_signal == new.stop_signal:
        yield _told(_Leaf("stop_signal", "", old.declared_stop_signal, new.declared_stop_signal))


def _only_adds_digests(old: ContainerSpec, new: ContainerSpec) -> bool:
    """Whether the mounts are the same, except that the content of bound files is known now."""
    return len(old.mounts) == len(new.mounts) and all(
        had in (now, replace(now, content=""))
        for had, now in zip(old.mounts, new.mounts, strict=True)
    )


def _is_of_definitions(leaf: _Leaf) -> bool:
    """Whether the definitions of networks differ: they have the same path as their names."""
    either = leaf.old or leaf.new
    return isinstance(either, tuple) and any(isinstance(one, NetworkSpec) for one in either)


def _of_networks(old: ContainerSpec, new: ContainerSpec) -> Iterator[str]:
    """The changed settings of networks; for one that is joined or left, that line is enough."""
    before = {one.name: one for one in old.networking.networks}
    after = {one.name: one for one in new.networking.networks}
    joined_or_left = set(old.networks or (_DEFAULT,)) ^ set(new.networks or (_DEFAULT,))
    for name in sorted({*before, *after} - joined_or_left):
        plain = NetworkSpec(name=name)
        was, now_is = before.get(name, plain), after.get(name, plain)
        yield from map(_told, _leaves(f"networks.{name}", "", was, now_is))


def _of_ingress(leaf: _Leaf) -> Iterator[str]:
    """The hosts and paths if they differ, and the changed settings of each rule that stays."""
    before, after = (
        {one.host + one.path: one for one in rules if isinstance(one, Ingress)}
        for rules in (leaf.old, leaf.new)
        if isinstance(rules, tuple)
    )
    if list(before) != list(after):
        yield _told(leaf)
    for where in (one for one in after if one in before):
        for each in _leaves("", "", before[where], after[where]):
            shown = each._replace(old=each.old or None, new=each.new or None)
            yield f"ingress {where} {_told(shown if each.field == 'port' else each)}"


def _leaves(path: str, field: str, old: object, new: object) -> Iterator[_Leaf]:
    """All differences between the two."""
    if old == new:
        return
    if is_dataclass(new) and type(old) is type(new) and not isinstance(new, Grant):
        for each in fields(new):
            before, after = getattr(old, each.name), getattr(new, each.name)
            if before == after:
                continue
            if each.name == _FILES:
                before, after = _by_place(before), _by_place(after)
            below = f"{path}.{wording.key(each.name)}".strip(".")
            yield from _leaves(below, each.name, before, after)
    elif isinstance(old, Mapping) and isinstance(new, Mapping):
        for key in sorted({**old, **new}):
            yield from _leaves(f"{path}.{key}".lstrip("."), "", old.get(key), new.get(key))
    else:
        yield _Leaf(path, field, old, new)


def _by_place(files: tuple[Grant, ...]) -> dict[str, Grant]:
    return {f"{one.kind.word} {one.name} at {one.target}": one for one in files}


def _told(leaf: _Leaf, *, quotes: bool = False) -> str:
    """The line for a difference, like `replicas 3 -> 5`; hides long, similar or secret values."""
    path, field, old, new = leaf
    if not path.startswith(_HIDDEN) and not is_dataclass(old) and not is_dataclass(new):
        before, after = (wording.value(field, one, quotes=quotes) for one in (old, new))
        if before != after:
            return f"{path} {before} -> {after}"
    return f"{path} {_verb(old, new)}"


def _verb(old: object, new: object) -> str:
    return "added" if old is None else "removed" if new is None else "changed"
