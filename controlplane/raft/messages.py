"""The messages between servers: typed records, encoded with msgpack."""

from typing import Annotated, Final

from msgspec import DecodeError, Meta, Struct, ValidationError, msgpack

Count = Annotated[int, Meta(ge=0, le=2**62)]
"""A term, an index, a length: never negative."""

Name = Annotated[str, Meta(min_length=1, max_length=253)]
"""The name of a server."""

VERSION_CHARACTERS_MAX: Final = 64
"""A longer version is cut when it is sent: the first release accepts greetings up to 512 bytes."""

STILL_ARRIVING: Final = 0
"""No snapshot has this index. A SnapshotReply with it only says that a long message of the leader
is arriving. The first release also takes that as a sign of life, and as nothing else."""


class PreVote(Struct, frozen=True, array_like=True, tag=1):
    """Asks if the receiver would vote for the sender in *term*; changes nothing (thesis 9.6)."""

    term: Count
    last_index: Count
    last_term: Count


class PreVoteReply(Struct, frozen=True, array_like=True, tag=2):
    """The answer for *asked*; *term* is the current term of the answering server."""

    term: Count
    asked: Count
    granted: bool


class RequestVote(Struct, frozen=True, array_like=True, tag=3):
    """Requests a vote (paper 5.2). *transfer*: the leader asked for it, so it is not protected."""

    term: Count
    last_index: Count
    last_term: Count
    transfer: bool


class Vote(Struct, frozen=True, array_like=True, tag=4):
    """The answer to a RequestVote of *term*, sent only when it is durable."""

    term: Count
    granted: bool


class Append(Struct, frozen=True, array_like=True, tag=5):
    """AppendEntries (paper 5.3). *prev_index* 0 is a heartbeat that claims nothing."""

    term: Count
    prev_index: Count
    prev_term: Count
    commit: Count
    round: Count
    """The newest read round; the reply returns it (thesis 6.4)."""
    entries: list[tuple[Count, bytes]]
    """(term, command) from prev_index + 1 on."""


class AppendReply(Struct, frozen=True, array_like=True, tag=6):
    """On success the logs agree up to *index*, durably; else *index* is the refused prev."""

    term: Count
    success: bool
    index: Count
    round: Count
    hint_index: Count
    hint_term: Count
    full: bool = False
    """Whether the sender's disk is full."""


class SnapshotChunk(Struct, frozen=True, array_like=True, tag=7):
    """A piece of the leader's snapshot file (paper 7)."""

    term: Count
    index: Count
    last_term: Count
    offset: Count
    total: Count
    data: bytes


class SnapshotReply(Struct, frozen=True, array_like=True, tag=8):
    """The next expected byte of the snapshot at *index*; or see `STILL_ARRIVING`."""

    term: Count
    index: Count
    offset: Count


class TimeoutNow(Struct, frozen=True, array_like=True, tag=9):
    """Start an election at once: the leader transfers leadership (thesis 3.10)."""

    term: Count


class ReadIndex(Struct, frozen=True, array_like=True, tag=10):
    """Asks up to which index to apply to read all acknowledged entries (thesis 6.4)."""

    term: Count
    request: Count


class ReadIndexReply(Struct, frozen=True, array_like=True, tag=11):
    """The answer to ReadIndex; not *ok* if the asked server cannot tell."""

    term: Count
    request: Count
    ok: bool
    index: Count


class Removed(Struct, frozen=True, array_like=True, tag=12):
    """The receiver is no longer a member: the change at *index* is committed."""

    term: Count
    index: Count


class Stranger(Struct, frozen=True, array_like=True, tag=13):
    """The receiver's folder is not the one that this cluster knows under its name."""

    term: Count
    identity: Annotated[str, Meta(max_length=64)] = ""
    """The identity of the receiver's folder; the first release does not send it."""


class Known(Struct, frozen=True, array_like=True, tag=14):
    """What the sender's program can read beyond the first release. It is sent only to servers whose
    greeting has a different digest of words: a server of the first release cannot read this
    message."""

    words: list[str]


class Unreached(Struct, frozen=True, array_like=True, tag=15):
    """The members to which a follower has no connection. It is no message of Raft, and is sent only
    to a leader whose greeting has `reads_unreached`."""

    names: Annotated[list[Name], Meta(max_length=64)]


Message = (
    PreVote
    | PreVoteReply
    | RequestVote
    | Vote
    | Append
    | AppendReply
    | SnapshotChunk
    | SnapshotReply
    | TimeoutNow
    | ReadIndex
    | ReadIndexReply
    | Removed
    | Stranger
)
Sent = Message | Unreached
"""What follows the greetings on a connection."""


class Hello(Struct, frozen=True, array_like=True, tag=0):
    """The first message of a connection."""

    identity: Annotated[str, Meta(min_length=1, max_length=64)]
    """The identity of the sender's folder (controlplane.raft.membership)."""
    address: Annotated[str, Meta(max_length=300)]
    """host:port where the sender listens for other servers."""
    version: Annotated[str, Meta(max_length=VERSION_CHARACTERS_MAX)] = "0.1.0"
    """The version of the sender's program. The first release neither sends nor reads it."""
    rules: Count = 1
    """The newest rules of `apply` that the sender supports; not in the first release either."""
    cut: Count | None = None
    """How many bytes the sender cut off the end of its log when it started; None: nothing."""
    words: Annotated[str, Meta(max_length=64)] = ""
    """A digest of the words in `Known`; if it equals the receiver's own, `Known` is not sent."""
    client: Annotated[str, Meta(max_length=300)] = ""
    """host:port where orbctl and agents reach the sender."""
    dialled: Annotated[str, Meta(max_length=300)] = ""
    """host:port at which the sender reached the receiver."""
    directory: Annotated[str, Meta(max_length=64)] | None = None
    """A digest of the ACME directory in the sender's configuration; empty without one; None if the
    sender's program does not report it."""
    expects: Annotated[str, Meta(max_length=64)] = ""
    """The identity of the receiver's folder in the sender's log; empty if the receiver is no member
    there, or if the sender does not know or report it."""
    mesh: Annotated[str, Meta(max_length=64)] = ""
    """The option `mesh` of the sender; empty if its program does not report it."""
    reads_unreached: bool = False
    """Whether the sender's program can read `Unreached`."""
    has_dropped: bool = False
    """Whether the sender is a member of its cluster, and the receiver a former one."""


_encoder: Final = msgpack.Encoder()
_decoder: Final = msgpack.Decoder(Sent | Known)


_hello_decoder: Final = msgpack.Decoder(Hello)


def decode_hello(data: bytes) -> Hello:
    """Decode a greeting. Raises ValueError if it is invalid."""
    try:
        hello: Hello = _hello_decoder.decode(data)
    except (DecodeError, ValidationError, RecursionError) as error:
        raise ValueError(f"not a greeting between servers: {error}") from error
    return hello


def encode(message: Sent | Hello | Known) -> bytes:
    """Return the bytes of *message*."""
    return _encoder.encode(message)


def decode(data: bytes) -> Sent | Known:
    """Decode a message. Raises ValueError if it is invalid."""
    try:
        message: Sent | Known = _decoder.decode(data)
    except (DecodeError, ValidationError, RecursionError) as error:
        raise ValueError(f"not a message between servers: {error}") from error
    return message
