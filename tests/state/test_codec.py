"""Entries and answers as bytes, over versions."""

from pathlib import Path
from typing import get_args

import pytest

from controlplane.state.codec import (
    FORMAT,
    Format,
    decode_answer,
    decode_entry,
    encode_answer,
    encode_entry,
)
from controlplane.state.commands import (
    Applied,
    Command,
    Entry,
    ForgetUser,
    Refusal,
    Refused,
    RenameNode,
)
from controlplane.state.own_commands import (
    CorrectTimes,
    EndTrial,
    GiveBlocks,
    HandOverCopy,
    MarkAnswered,
    MarkWorkers,
    NameCluster,
    NoteRecovery,
    PutAccount,
    RemovePredecessors,
    SetBrake,
    SetContainerNetwork,
    SetRules,
)
from orb.errors import StorageDamaged
from orb.ids import NodeName, TaskId
from tests.factories import NOW, a_service_key
from tests.state.samples import (
    the_answers,
    the_commands,
    the_commands_of_autoscaling,
    the_commands_of_certificates,
    the_commands_of_environments,
    the_commands_of_files,
    the_commands_of_rollouts,
    the_commands_of_traffic,
    the_entries,
)

GOLDEN = Path(__file__).parents[1] / "golden" / "state"


def test_every_entry_comes_back_as_it_was() -> None:
    assert [decode_entry(encode_entry(entry)) for entry in the_entries()] == the_entries()


def test_every_answer_comes_back_as_it_was() -> None:
    assert [decode_answer(encode_answer(answer)) for answer in the_answers()] == the_answers()


THE_COMMANDS_SINCE = (SetRules(rules=2), NameCluster(identity="0123456789abcdef"), CorrectTimes())
"""A command that came after the first release, one of each."""


THE_COMMANDS_OF_BLOCKS = (
    SetContainerNetwork(network="10.9.0.0/16"),
    GiveBlocks(blocks={"10.9.0.0/26": NodeName("n1"), "10.9.0.64/27": NodeName("n2")}),
)


THE_COMMANDS_OF_RECOVERIES = (NoteRecovery(identity="0123456789abcdef"),)
THE_COMMANDS_OF_USERS = (ForgetUser(user="ann"),)
THE_COMMANDS_OF_NODE_NAMES = (RenameNode(node=NodeName("n3"), name=NodeName("db1")),)
THE_COMMANDS_OF_ANSWERS = (MarkAnswered(service=a_service_key(), revision=2, by=1),)
THE_COMMANDS_OF_TRIALS = (EndTrial(service=a_service_key(), release=2, failure="web/1 failed"),)
THE_COMMANDS_OF_RENAMES = (
    RemovePredecessors(app=a_service_key().owner, release=2, names=("web",)),
)
THE_COMMANDS_OF_COPIES = (HandOverCopy(task=TaskId(7), ready_since=NOW),)
THE_COMMANDS_OF_WORKERS = (MarkWorkers(services=(a_service_key(), a_service_key("queue"))),)


def test_the_samples_hold_every_kind_of_command() -> None:
    samples = (
        *the_commands(),
        *the_commands_of_files(),
        *the_commands_of_environments(),
        *the_commands_of_rollouts(),
        *the_commands_of_autoscaling(),
        *the_commands_of_traffic(),
        *the_commands_of_certificates(),
        *THE_COMMANDS_SINCE,
        *THE_COMMANDS_OF_BLOCKS,
        *THE_COMMANDS_OF_RECOVERIES,
        *THE_COMMANDS_OF_USERS,
        *THE_COMMANDS_OF_NODE_NAMES,
        *THE_COMMANDS_OF_COPIES,
        *THE_COMMANDS_OF_WORKERS,
        *THE_COMMANDS_OF_RENAMES,
        *THE_COMMANDS_OF_ANSWERS,
        *THE_COMMANDS_OF_TRIALS,
    )
    assert {type(command) for command in samples} == set(get_args(Command))


def lines(encoded: list[bytes]) -> str:
    return "".join(f"{record.hex()}\n" for record in encoded)


def golden(name: str, now: str, *, rewrite: bool) -> str:
    """What the file holds. Once written it stays: a new field with a default must not break it."""
    path = GOLDEN / name
    if rewrite and not path.exists():
        path.write_text(now)
    return path.read_text()


def test_entries_of_version_1_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    text = golden(
        "entries.v1.hex", lines([encode_entry(e) for e in the_entries()]), rewrite=rewrite
    )
    records = [bytes.fromhex(line) for line in text.splitlines()]
    assert [decode_entry(record) for record in records] == the_entries()


def test_entries_with_configs_and_secrets_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in the_commands_of_files()]
    now = lines([encode_entry(entry) for entry in entries])
    text = golden("entries-files.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_environments_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in the_commands_of_environments()]
    now = lines([encode_entry(entry) for entry in entries])
    text = golden("entries-environments.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_rollouts_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in the_commands_of_rollouts()]
    now = lines([encode_entry(entry) for entry in entries])
    text = golden("entries-rollouts.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_autoscaling_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in the_commands_of_autoscaling()]
    now = lines([encode_entry(entry) for entry in entries])
    text = golden("entries-autoscaling.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_blocks_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_BLOCKS]
    now = lines([encode_entry(entry) for entry in entries])
    text = golden("entries-blocks.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_node_names_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_NODE_NAMES]
    text = golden("entries-names.v1.hex", lines([*map(encode_entry, entries)]), rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_users_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_USERS]
    text = golden("entries-users.v1.hex", lines([*map(encode_entry, entries)]), rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_recoveries_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_RECOVERIES]
    now = lines([*map(encode_entry, entries)])
    text = golden("entries-recoveries.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_workers_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_WORKERS]
    text = golden("entries-workers.v1.hex", lines([*map(encode_entry, entries)]), rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_copies_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_COPIES]
    text = golden("entries-copies.v1.hex", lines([*map(encode_entry, entries)]), rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_renames_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_RENAMES]
    text = golden("entries-renames.v1.hex", lines([*map(encode_entry, entries)]), rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_answers_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_ANSWERS]
    text = golden("entries-answers.v1.hex", lines([*map(encode_entry, entries)]), rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_trials_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_OF_TRIALS]
    text = golden("entries-trials.v1.hex", lines([*map(encode_entry, entries)]), rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_that_replace_an_account_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    ca = "https://ca.example.org"
    command = PutAccount(directory=ca, url=f"{ca}/2", key=b"key", thumbprint="t2", replaces="d1")
    entry = Entry(command=command, now=NOW)
    text = golden("entries-accounts.v1.hex", lines([encode_entry(entry)]), rewrite=rewrite)
    assert decode_entry(bytes.fromhex(text)) == entry


def test_answers_of_version_1_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    text = golden(
        "answers.v1.hex", lines([encode_answer(a) for a in the_answers()]), rewrite=rewrite
    )
    records = [bytes.fromhex(line) for line in text.splitlines()]
    assert [decode_answer(record) for record in records] == the_answers()


def test_a_refusal_is_the_same_bytes_as_of_the_first_release() -> None:
    """The state keeps the last answer of each client: it must be equal on all servers."""
    for kind, why in (
        (Refusal.RULE, "there is no app shop"),
        (Refusal.OUTDATED, "shop is at release 3, not 2"),
        (Refusal.INTERNAL, "internal: ApplyApp: KeyError: 1"),
    ):
        data = encode_answer(Refused(why, kind=kind))
        assert data == FORMAT.pack("answer", ["refused", why, False])
        assert decode_answer(data) == Refused(why, kind=kind)


def test_a_refusal_whose_text_does_not_say_its_kind_keeps_it() -> None:
    refused = Applied(parts=(Refused("somebody was faster", kind=Refusal.OUTDATED),))
    assert decode_answer(encode_answer(refused)) == refused


def test_a_newer_version_is_refused_with_what_to_do() -> None:
    newer = Format(FORMAT.version + 1).pack("answer", ["refused", "no", False])
    with pytest.raises(StorageDamaged) as caught:
        decode_answer(newer)
    assert caught.value.message == "a record is of version 2; this server reads up to 1"
    assert "newer Orb" in caught.value.remedy


def test_an_older_version_is_brought_up_a_step_at_a_time() -> None:
    def named(kind: str, body: object) -> object:
        assert kind == "answer"
        return {"refused": body}

    def tagged(kind: str, body: object) -> object:
        assert (kind, body) == ("answer", {"refused": "no"})
        return ["refused", "no", False]

    third = Format(3, {1: named, 2: tagged})
    assert decode_answer(Format(1).pack("answer", "no"), third) == Refused("no")
    assert decode_answer(Format(2).pack("answer", {"refused": "no"}), third) == Refused("no")


def test_a_version_that_was_never_written_is_damage() -> None:
    with pytest.raises(StorageDamaged, match="version 0"):
        decode_answer(Format(0).pack("answer", "no"))


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xc1",
        encode_entry(Entry(command=SetBrake(on=True), now=NOW))[:-1],
        encode_answer(Applied()),
        FORMAT.pack("entry", [1]),
        FORMAT.pack("entry", [1, "", "", "", 0, "Nonsense", {}]),
        FORMAT.pack("entry", [1, "", "", "", 0, "SetBrake", {"on": "yes"}]),
        FORMAT.pack("entry", [1, "", "", "", 0, "Batch", [["Batch", []]]]),
        FORMAT.pack("entry", [1, "", "", "", 0, "Batch", 5]),
    ],
)
def test_what_is_no_entry_is_damage(data: bytes) -> None:
    with pytest.raises(StorageDamaged):
        decode_entry(data)


def test_what_is_no_answer_is_damage() -> None:
    for data in (encode_entry(the_entries()[0]), FORMAT.pack("answer", ["maybe", 1])):
        with pytest.raises(StorageDamaged):
            decode_answer(data)


def test_entries_about_traffic_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in the_commands_of_traffic()]
    now = lines([encode_entry(entry) for entry in entries])
    text = golden("entries-traffic.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_of_later_releases_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in THE_COMMANDS_SINCE]
    now = lines([encode_entry(entry) for entry in entries])
    text = golden("entries-since.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries


def test_entries_about_certificates_are_read_for_ever(rewrite: bool) -> None:  # noqa: FBT001 - a fixture
    entries = [Entry(command=command, now=NOW) for command in the_commands_of_certificates()]
    now = lines([encode_entry(entry) for entry in entries])
    text = golden("entries-certificates.v1.hex", now, rewrite=rewrite)
    assert [decode_entry(bytes.fromhex(line)) for line in text.splitlines()] == entries
