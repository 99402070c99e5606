"""Snapshots: the whole state as a stream of frames with checksums."""

import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from controlplane.state import events, first_release, indexes, rules
from controlplane.state.codec import FORMAT, Format, check_read
from controlplane.state.records import StoredSecret
from controlplane.state.rows import RemovedNode
from controlplane.state.tables import (
    App,
    Client,
    Environment,
    Event,
    Node,
    Release,
    Replica,
    Service,
    SpecKey,
    State,
    Task,
)
from controlplane.state.vocabulary import Speaker, agreed
from orb.address_blocks import BLOCK_PREFIX
from orb.certificates import OWN, Account, Authority, Certificate
from orb.errors import StorageDamaged
from orb.ids import Millis, ServiceKey, TaskId
from orb.routes import SERVICE_NETWORK
from orb.spec import TaskSpec

RECORDS_PER_FRAME_MAX: Final = 100
"""Records that are encoded at once, which limits the memory for a snapshot."""
BLOBS_PER_FRAME_MAX: Final = 4
"""Contents of configs and secrets that are encoded at once."""
SPECS_PER_FRAME_MAX: Final = 10
"""Releases, services and specs that are encoded at once; each can be as large as an entry of the
log."""
FRAME_BYTES_MAX: Final = 256 * 1024 * 1024
"""The longest frame; a longer one counts as damaged."""

_HEADER_BYTES: Final = 8
"""The header of each frame: length and CRC-32, four bytes each, big-endian."""
_BARS_FIRST_RELEASE: Final = Format(version=2).pack("rules", None)
"""The frame after the head once the cluster follows newer rules. The first release skips fields
that it does not know, and would lose them; at this version it stops and asks for a newer Orb."""


class _Head(msgspec.Struct, array_like=True):
    index: int
    events_seen: int
    brake_since: int | None
    network: str = SERVICE_NETWORK
    last_place: int = 1
    issuer: str = OWN
    authority: Authority | None = None
    account: Account | None = None
    rules: int = 1
    words: tuple[str, ...] | None = ()
    cluster: str = ""
    latest: int = 0
    container_network: str = ""
    container_block: int = BLOCK_PREFIX
    container_way: str = ""
    newest_task: int = 0
    recoveries: tuple[str, ...] = ()


class _Spec(msgspec.Struct, array_like=True):
    key: SpecKey
    spec: TaskSpec


class _Blob(msgspec.Struct, array_like=True):
    digest: str
    data: bytes


class _Client(msgspec.Struct, array_like=True):
    name: str
    client: Client


@dataclass(frozen=True, slots=True)
class _Table:
    """How a table is converted to records and back."""

    copy: Callable[[State], Iterable[object]]
    """A cheap copy that later changes do not affect."""
    decoder: msgspec.msgpack.Decoder[list[Any]]
    put: Callable[[State, Any], None]
    per_frame: int = RECORDS_PER_FRAME_MAX


def _decoder(kind: Any) -> msgspec.msgpack.Decoder[list[Any]]:
    return msgspec.msgpack.Decoder(list[kind])


def chunks(state: State, form: Format = FORMAT) -> Iterator[bytes]:
    """The state at the time of the call, encoded lazily in parts of limited size."""
    head = _Head(
        state.index,
        state.events_seen,
        state.brake_since,
        state.network,
        state.last_place,
        state.issuer,
        state.authority,
        state.account,
        state.rules,
        None if state.words is None else tuple(sorted(state.words)),
        state.cluster,
        state.latest,
        state.container_network,
        state.container_block,
        state.container_way,
        state.newest_task,
        state.recoveries,
    )
    copies = {name: table.copy(state) for name, table in _TABLES.items()}
    words = agreed(state)
    return _encoded(head, copies, form, None if words is None else Speaker(words))


def _encoded(
    head: _Head, copies: Mapping[str, Iterable[object]], form: Format, speaker: Speaker | None
) -> Iterator[bytes]:
    yield frame(form.pack("snapshot", speaker.plain(head) if speaker else head))
    frames = 1
    if head.rules > rules.FIRST_RELEASE:
        yield frame(_BARS_FIRST_RELEASE)
        frames += 1
    for name, records in copies.items():
        for part in _parts(records, _TABLES[name].per_frame):
            yield frame(form.pack(name, speaker.plain(part) if speaker else part))
            frames += 1
    yield frame(form.pack("end", frames))


def _parts(records: Iterable[object], size: int) -> Iterator[list[object]]:
    part: list[object] = []
    for record in records:
        part.append(record)
        if len(part) == size:
            yield part
            part = []
    if part:
        yield part


def frame(payload: bytes) -> bytes:
    """The payload with its length and checksum in front."""
    return len(payload).to_bytes(4, "big") + zlib.crc32(payload).to_bytes(4, "big") + payload


def restored(data: Iterable[bytes], form: Format = FORMAT) -> State:
    """Decode a state from chunks of any size. Raises StorageDamaged."""
    state = State()
    for frames, payload in enumerate(_payloads(data)):
        if frames == 1 and payload == _BARS_FIRST_RELEASE:
            continue
        kind, body = form.unpack(payload)
        if kind == "end":
            _check_end(body, frames)
            indexes.rebuild(state)
            return state
        if (kind == "snapshot") is not (frames == 0):
            raise StorageDamaged("a snapshot must begin with its head")
        _take(state, kind, body)
    raise StorageDamaged("a snapshot ends too early")


def _take(state: State, kind: str, body: msgspec.Raw) -> None:
    try:
        if kind == "snapshot":
            head = msgspec.msgpack.decode(body, type=_Head)
            check_read(body, head, "the head of a snapshot")
            state.index, state.events_seen = head.index, head.events_seen
            state.brake_since = None if head.brake_since is None else Millis(head.brake_since)
            state.network, state.last_place = head.network, head.last_place
            state.issuer, state.authority = head.issuer, head.authority
            state.account = head.account
            state.rules = head.rules
            state.words = None if head.words is None else frozenset(head.words)
            state.cluster, state.latest = head.cluster, Millis(head.latest)
            state.container_network = head.container_network
            state.container_block = head.container_block
            state.container_way = head.container_way
            state.newest_task = TaskId(head.newest_task)
            state.recoveries = head.recoveries
        elif kind in _TABLES:
            table = _TABLES[kind]
            records = table.decoder.decode(body)
            check_read(body, records, f"the table {kind!r} of a snapshot")
            for record in records:
                table.put(state, record)
        else:
            raise StorageDamaged(f"no table is called {kind!r}")
    except msgspec.DecodeError as error:
        raise StorageDamaged(f"the table {kind!r} of a snapshot cannot be read: {error}") from error


def _check_end(body: msgspec.Raw, frames: int) -> None:
    if msgspec.msgpack.decode(body) != frames:
        raise StorageDamaged(f"a snapshot holds {frames} frames, and was written with others")


def _payloads(data: Iterable[bytes]) -> Iterator[bytes]:
    """The payloads of the frames, verified, from chunks of any size."""
    buffer = bytearray()
    for chunk in data:
        buffer += chunk
        start = 0
        while (end := _frame_end(buffer, start)) is not None:
            payload = bytes(memoryview(buffer)[start + _HEADER_BYTES : end])
            if zlib.crc32(payload) != int.from_bytes(buffer[start + 4 : start + 8], "big"):
                raise StorageDamaged("a part of a snapshot fails its checksum")
            yield payload
            start = end
        del buffer[:start]
    if buffer:
        raise StorageDamaged("a snapshot ends in the middle of a part")


def _frame_end(buffer: bytearray, start: int) -> int | None:
    """The end of the frame at *start*; None if it is incomplete."""
    if len(buffer) < start + _HEADER_BYTES:
        return None
    length = int.from_bytes(buffer[start : start + 4], "big")
    if length > FRAME_BYTES_MAX:
        raise StorageDamaged(f"a part of a snapshot claims {length} bytes")
    end = start + _HEADER_BYTES + length
    return end if end <= len(buffer) else None


def _put_environment(state: State, record: Environment) -> None:
    state.environments[record.name] = record


def _put_app(state: State, record: App) -> None:
    state.apps[record.key] = record


def _put_release(state: State, record: Release) -> None:
    state.releases.setdefault(record.app, {})[record.number] = first_release.release(record)


def _put_service(state: State, record: Service) -> None:
    state.services[record.key] = record


def _put_spec(state: State, record: _Spec) -> None:
    state.specs[record.key] = record.spec


def _put_replica(state: State, record: Replica) -> None:
    state.replicas[record.key] = record


def _put_task(state: State, record: Task) -> None:
    state.tasks[record.id] = first_release.task(record)


def _put_node(state: State, record: Node) -> None:
    state.nodes[record.name] = record


def _put_forgotten(state: State, record: tuple[str, Millis]) -> None:
    state.forgotten[record[0]] = record[1]


def _put_former_place(state: State, record: tuple[ServiceKey, int]) -> None:
    state.former_places[record[0]] = record[1]


def _put_removed_node(state: State, record: RemovedNode) -> None:
    state.removed_nodes[record.facts.name] = record


def _put_event(state: State, record: Event) -> None:
    events.keep(state, record)


def _put_client(state: State, record: _Client) -> None:
    state.clients[record.name] = record.client


def _put_secret(state: State, record: StoredSecret) -> None:
    state.secrets[record.key] = record


def _put_certificate(state: State, record: Certificate) -> None:
    state.certificates[record.host] = record


def _put_blob(state: State, record: _Blob) -> None:
    state.blobs[record.digest] = record.data


def _releases(state: State) -> list[Release]:
    return [release for releases in state.releases.values() for release in releases.values()]


def _specs(state: State) -> Iterable[_Spec]:
    copy = state.specs.copy()
    return (_Spec(key, spec) for key, spec in copy.items())


def _clients(state: State) -> Iterable[_Client]:
    copy = state.clients.copy()
    return (_Client(name, client) for name, client in copy.items())


def _blobs(state: State) -> Iterable[_Blob]:
    copy = state.blobs.copy()
    return (_Blob(digest, data) for digest, data in copy.items())


_TABLES: Final[Mapping[str, _Table]] = {
    "environments": _Table(
        lambda state: state.environments.copy().values(), _decoder(Environment), _put_environment
    ),
    "apps": _Table(lambda state: state.apps.copy().values(), _decoder(App), _put_app),
    "releases": _Table(_releases, _decoder(Release), _put_release, SPECS_PER_FRAME_MAX),
    "services": _Table(
        lambda state: state.services.copy().values(),
        _decoder(Service),
        _put_service,
        SPECS_PER_FRAME_MAX,
    ),
    "specs": _Table(_specs, _decoder(_Spec), _put_spec, SPECS_PER_FRAME_MAX),
    "replicas": _Table(
        lambda state: state.replicas.copy().values(), _decoder(Replica), _put_replica
    ),
    "tasks": _Table(lambda state: state.tasks.copy().values(), _decoder(Task), _put_task),
    "nodes": _Table(lambda state: state.nodes.copy().values(), _decoder(Node), _put_node),
    "forgotten": _Table(
        lambda state: state.forgotten.copy().items(),
        _decoder(tuple[str, Millis]),
        _put_forgotten,
    ),
    "removed_nodes": _Table(
        lambda state: state.removed_nodes.copy().values(), _decoder(RemovedNode), _put_removed_node
    ),
    "former_places": _Table(
        lambda state: state.former_places.copy().items(),
        _decoder(tuple[ServiceKey, int]),
        _put_former_place,
    ),
    "events": _Table(lambda state: [*state.lasting, *state.events], _decoder(Event), _put_event),
    "clients": _Table(_clients, _decoder(_Client), _put_client),
    "secrets": _Table(
        lambda state: state.secrets.copy().values(), _decoder(StoredSecret), _put_secret
    ),
    "certificates": _Table(
        lambda state: state.certificates.copy().values(), _decoder(Certificate), _put_certificate
    ),
    "blobs": _Table(_blobs, _decoder(_Blob), _put_blob, BLOBS_PER_FRAME_MAX),
}
"""All tables that are not derived, in the order of a snapshot."""
