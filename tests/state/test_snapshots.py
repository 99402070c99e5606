"""The whole state as a stream, and back."""

from dataclasses import fields, replace
from pathlib import Path

import pytest

from controlplane.state import invariants, snapshots
from controlplane.state.apply import apply
from controlplane.state.codec import FORMAT, Format
from controlplane.state.commands import ApplyApp, DeleteApp, Entry, SetSecret
from controlplane.state.own_commands import SetBrake
from controlplane.state.records import Rollout
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import RULES, State
from orb.errors import StorageDamaged
from orb.ids import AppKey, Millis, TaskId
from tests.factories import (
    NOW,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    an_app_spec,
)
from tests.state.samples import the_state, the_state_with_certificates, the_state_with_files

GOLDEN = Path(__file__).parents[1] / "golden" / "state" / "snapshot.v1.bin"


def same(left: State, right: State) -> bool:
    """Equal in all but what a restore makes anew: when what changed last."""
    anew = {"assigned_at", "routed_at", "routes_forgotten_at", "secret_forgotten_at"}
    names = [field.name for field in fields(State) if field.name not in anew]
    return all(getattr(left, name) == getattr(right, name) for name in names)


def without_parts(state: State) -> State:
    """The state with releases as they were before they named their changed parts."""
    for kept in state.releases.values():
        kept.update({number: replace(each, parts=None) for number, each in kept.items()})
    return state


def big_state() -> State:
    tasks = (a_task(number, f"web/{number}", node="n1") for number in range(1, 1201))
    return a_state_with(a_service(replicas=1200), *tasks)


def test_a_state_comes_back_as_it_was_however_the_stream_is_cut() -> None:
    state = the_state()
    assert invariants.check(state) == []
    whole = b"".join(snapshots.chunks(state))
    for size in (1, 7, len(whole)):
        cut = (whole[at : at + size] for at in range(0, len(whole), size))
        back = snapshots.restored(cut)
        assert same(back, state)
        assert b"".join(snapshots.chunks(back)) == whole


def test_a_snapshot_is_of_the_moment_it_was_asked_for() -> None:
    state = the_state()
    before = the_state()
    stream = snapshots.chunks(state)
    apply(state, Entry(command=DeleteApp(app=AppKey("default", "shop")), now=NOW), 101)
    apply(state, Entry(command=SetBrake(on=False), now=NOW), 102)
    assert same(snapshots.restored(stream), before)


def test_a_large_table_comes_in_several_parts() -> None:
    parts = list(snapshots.chunks(big_state()))
    assert len(parts) == 2 + 1 + 1 + 1 + 1 + 1 + 12 + 12 + 1 + 1
    assert max(map(len, parts)) < 100_000


def test_releases_of_large_apps_come_in_parts_that_can_be_read() -> None:
    environment = {f"V{number}": "x" * 1_000 for number in range(1_000)}
    spec = an_app_spec(a_service_spec(task=a_task_spec(environment=environment)))
    state = State()
    for number in range(30):
        command = ApplyApp(environment="default", spec=replace(spec, name=f"shop-{number}"))
        apply(state, Entry(command=command, now=NOW), number + 1)
    parts = list(snapshots.chunks(state))
    assert max(map(len, parts)) < 11 * 2**20
    assert same(snapshots.restored(parts), state)


def test_the_snapshot_of_version_1_is_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    if rewrite and not GOLDEN.exists():
        GOLDEN.write_bytes(b"".join(snapshots.chunks(the_state())))
    back = snapshots.restored([GOLDEN.read_bytes()])
    assert (back.rules, back.words) == (FIRST_RELEASE, frozenset())
    back.rules, back.words = RULES, None
    assert same(back, the_state())


def test_a_snapshot_with_configs_and_secrets_is_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    path = GOLDEN.with_name("snapshot-files.v1.bin")
    if rewrite and not path.exists():
        path.write_bytes(b"".join(snapshots.chunks(the_state_with_files())))
    back, now = snapshots.restored([path.read_bytes()]), without_parts(the_state_with_files())
    for key, service in now.services.items():  # it is from before these were there
        now.services[key] = replace(service, since=Millis(0), rollout=Rollout(), place=0)
    now.last_place, now.places = 1, {}
    now.rules, now.words, now.latest = FIRST_RELEASE, frozenset(), Millis(0)
    assert same(back, now)
    assert invariants.check(back) == []


def test_contents_come_a_few_at_a_time() -> None:
    state = State()
    for number in range(10):
        content = bytes([number]) * 100_000
        command = SetSecret(environment="default", name=f"s{number}", content=content)
        apply(state, Entry(command=command, now=NOW), number + 1)
    parts = list(snapshots.chunks(state))
    assert max(map(len, parts)) < 401_000
    assert same(snapshots.restored(parts), state)


def test_every_flipped_byte_is_noticed() -> None:
    whole = b"".join(snapshots.chunks(a_state_with(a_service(), a_task(1, node="n1"))))
    for at in range(len(whole)):
        damaged = bytearray(whole)
        damaged[at] ^= 0x40
        with pytest.raises(StorageDamaged):
            snapshots.restored([bytes(damaged)])


def test_a_snapshot_that_ends_early_or_misses_a_part_is_damage() -> None:
    parts = list(snapshots.chunks(the_state()))
    whole = b"".join(parts)
    bad: tuple[list[bytes], ...] = (
        [],
        parts[:-1],
        [whole[:-1]],
        parts[1:],
        [*parts[:2], *parts[3:]],
        [*parts[:1], *parts],
    )
    for stream in bad:
        with pytest.raises(StorageDamaged):
            snapshots.restored(stream)


def test_an_unknown_table_or_a_newer_version_is_refused() -> None:
    newer = Format(FORMAT.version + 1)
    with pytest.raises(StorageDamaged, match="version 2"):
        snapshots.restored(snapshots.chunks(the_state(), newer))
    head = next(iter(snapshots.chunks(State())))
    with pytest.raises(StorageDamaged, match="no table is called 'volumes'"):
        snapshots.restored([head, snapshots.frame(FORMAT.pack("volumes", []))])
    with pytest.raises(StorageDamaged, match="'tasks' of a snapshot cannot be read"):
        snapshots.restored([head, snapshots.frame(FORMAT.pack("tasks", [5]))])


def test_a_restored_state_names_its_own_index_for_every_node() -> None:
    state = the_state()
    back = snapshots.restored(snapshots.chunks(state))
    assert back.assigned_at == dict.fromkeys(state.nodes, state.index)


def test_a_changed_task_is_not_changed_in_a_snapshot_under_way() -> None:
    state = the_state()
    stream = iter(snapshots.chunks(state))
    first = next(stream)
    state.tasks[TaskId(7)] = replace(state.tasks[TaskId(7)], message="later")
    back = snapshots.restored([first, *stream])
    assert back.tasks[TaskId(7)].message == ""


def test_a_snapshot_with_certificates_is_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    path = GOLDEN.with_name("snapshot-certificates.v1.bin")
    if rewrite and not path.exists():
        path.write_bytes(b"".join(snapshots.chunks(the_state_with_certificates())))
    back = snapshots.restored([path.read_bytes()])
    back.rules, back.words, back.latest = RULES, None, NOW
    then = without_parts(the_state_with_certificates())
    for host, one in then.certificates.items():  # the directory's delay was not stored yet
        then.certificates[host] = replace(one, asked_ms=Millis(0))
    assert same(back, then)
    assert invariants.check(back) == []


def test_a_snapshot_with_a_former_directory_is_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    path, state = GOLDEN.with_name("snapshot-directories.v1.bin"), the_state_with_certificates()
    host, former = "shop.example.com", "https://former.example.org/directory"
    one = state.certificates[host]
    state.certificates[host] = replace(one, replaced_at=NOW, may_return_to=former)
    if rewrite and not path.exists():
        path.write_bytes(b"".join(snapshots.chunks(state)))
    back = snapshots.restored([path.read_bytes()])
    assert (back.certificates, invariants.check(back)) == (state.certificates, [])
