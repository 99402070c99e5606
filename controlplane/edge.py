"""Identifies the callers of all services, and translates errors into gRPC statuses (one table).

Unreadable messages are refused with an explanation before a service sees them. gRPC itself would
answer UNKNOWN and the name of a Python class. So an unreadable message becomes a value, which a
wrapper around each method refuses.
"""

import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from functools import cache
from typing import Final, NamedTuple, cast
from urllib.parse import unquote

import grpc
from google.protobuf.message import DecodeError, Message

from controlplane.state.forgotten import is_forgotten, key_of
from controlplane.state.tables import State
from orb import errors
from orb.errors import Denied, InvalidInput, NotLeader, OrbError
from orb.ids import Millis, ServerName
from orb.logs import Logger
from orb.tls import Identity, created_at, end_of, parse_identity

Context = grpc.aio.ServicerContext[Message, Message | bytes]

REQUEST_BYTES_MAX: Final = 4 * 1024 * 1024
"""The largest message that a server accepts; a larger one is refused with RESOURCE_EXHAUSTED."""
REPLY_BYTES_MAX: Final = 64 * 1024 * 1024
"""The largest message that a server sends; 20,000 replicas are about 6 MiB."""
DETAILS_BYTES_MAX: Final = 4_000
"""A longer error is cut: it travels in a header, and all headers together may have 8 KB. Each
non-ASCII byte takes three there."""
REMEDY_BYTES_MAX: Final = 2_000
"""A longer remedy is cut."""

_CODE = grpc.StatusCode
STATUS: Final[Mapping[type[OrbError], grpc.StatusCode]] = {
    errors.InvalidInput: _CODE.INVALID_ARGUMENT,
    errors.NotFound: _CODE.NOT_FOUND,
    errors.Conflict: _CODE.FAILED_PRECONDITION,
    errors.Outdated: _CODE.FAILED_PRECONDITION,
    errors.Denied: _CODE.PERMISSION_DENIED,
    errors.TooLarge: _CODE.RESOURCE_EXHAUSTED,
    errors.Unavailable: _CODE.UNAVAILABLE,
    errors.NotLeader: _CODE.UNAVAILABLE,
    errors.NoQuorum: _CODE.UNAVAILABLE,
    errors.StorageFull: _CODE.UNAVAILABLE,
    errors.StorageDamaged: _CODE.DATA_LOSS,
    errors.Unknown: _CODE.UNKNOWN,
    errors.OrbError: _CODE.INTERNAL,
}
"""The status of each error; a test checks for completeness. The class is in `orb-error`
metadata."""

FIRST_NAMED: Final[Mapping[type[OrbError], type[OrbError]]] = {errors.Outdated: errors.Conflict}
"""Errors that are newer than the first release, with the broader class that its orbctl knows. The
metadata `orb-error-exact` has the exact class."""

log = Logger("edge")

type Handler[In, Out] = grpc.RpcMethodHandler[In, Out]
Method = Callable[..., Awaitable[object]]
"""A method of a service: takes its request or a stream of them, and the context."""
Call = grpc.HandlerCallDetails
REMEDY: Final = "use an orbctl or agent of the servers' version"

SEEN_MAX: Final = 20_000
"""Certificates that are remembered; the oldest is dropped at the limit."""


def caller(context: Context) -> Identity:
    """The caller's identity from its verified certificate. Raises Denied."""
    names = list(context.auth_context().get("x509_common_name", ()))
    if len(names) != 1:
        raise Denied("the caller shows no certificate of this cluster")
    try:
        return parse_identity(names[0].decode("utf-8", "replace"))
    except errors.InvalidInput as error:
        raise Denied(error.message) from None


def certified_at(context: Context) -> Millis | None:
    """When the caller's certificate was created; None if it shows none."""
    pem = _certificate(context)
    return created_at(pem) if pem else None


def certified_until(context: Context) -> Millis | None:
    """When the caller's certificate expires; None if it shows none."""
    pem = _certificate(context)
    return end_of(pem) if pem else None


def _certificate(context: Context) -> bytes:
    return next(iter(context.auth_context().get("x509_pem_cert", ())), b"")


def host_of(context: Context) -> str:
    """The caller's address without the port; gRPC has `ipv4:10.0.0.7:4711` or `ipv6:[::1]:4711`."""
    return unquote(context.peer()).partition(":")[2].rpartition(":")[0].strip("[]")


class Edge:
    """Translates errors into statuses. *client_address* is where a server answers orbctl."""

    def __init__(
        self,
        client_address: Callable[[ServerName], str],
        called: Callable[[str], None] = lambda _address: None,
    ) -> None:
        """*called* is notified of the address of each caller."""
        self._client_address = client_address
        self._called = called

    async def answer[T](self, context: Context, work: Awaitable[T]) -> T:
        """The result of *work*; an error ends the call with its status, never with a traceback."""
        self._called(host_of(context))
        try:
            return await work
        except OrbError as error:
            known = error
        except grpc.aio.AbortError:
            raise
        except Exception as error:  # noqa: BLE001 - a mistake of ours ends one call, with its number
            number = secrets.token_hex(4)
            log.failure("internal error", error, number=number)
            known = OrbError(
                f"internal error of the server (number {number})",
                remedy=f"please report it, with the lines around {number} of the server's log",
            )
        await self.abort(context, known)
        raise AssertionError("abort returns never")

    async def abort(self, context: Context, error: OrbError) -> None:
        """End the call with *error*."""
        exact = next(kind for kind in type(error).__mro__ if kind in STATUS)
        named = FIRST_NAMED.get(exact, exact)
        metadata: list[tuple[str, str | bytes]] = [("orb-error", named.__name__)]
        if named is not exact:
            metadata.append(("orb-error-exact", exact.__name__))
        if error.remedy:
            remedy = error.remedy.encode()[:REMEDY_BYTES_MAX].decode(errors="ignore")
            metadata.append(("orb-remedy-bin", remedy.encode()))
        if isinstance(error, NotLeader) and error.leader is not None:
            address = self._client_address(ServerName(error.leader))
            if address:
                metadata.append(("orb-leader", address))
        await context.abort(STATUS[exact], _fitting(error.message), tuple(metadata))


def _fitting(message: str) -> str:
    """The part of the message that fits into a header."""
    room = DETAILS_BYTES_MAX
    for at, letter in enumerate(message[:DETAILS_BYTES_MAX]):
        room -= 1 if " " <= letter <= "~" and letter != "%" else 3 * len(letter.encode())
        if room < 0:
            return message[:at]
    return message[:DETAILS_BYTES_MAX]


class _Unreadable(NamedTuple):
    """Stands for a message that could not be read."""

    method: str

    def refusal(self) -> InvalidInput:
        return InvalidInput(
            f"a message to {self.method} cannot be read: it is damaged, or of another protocol",
            remedy=REMEDY,
        )


class UnreadableMessageInterceptor(grpc.aio.ServerInterceptor):
    """Refuses unreadable messages with INVALID_ARGUMENT."""

    def __init__(self, edge: Edge) -> None:
        self._edge = edge

    async def intercept_service[In, Out](
        self,
        continuation: Callable[[Call], Awaitable[Handler[In, Out] | None]],
        handler_call_details: Call,
    ) -> Handler[In, Out] | None:
        """Wrap the method so that it refuses unreadable messages."""
        handler = await continuation(handler_call_details)
        if handler is None or handler.request_deserializer is None:
            return handler  # unknown to all; gRPC itself says so
        reader = _reader(handler.request_deserializer, handler_call_details.method)
        read = cast("Callable[[bytes], In]", reader)  # the method never gets an unreadable one
        write = handler.response_serializer
        if handler.unary_unary is not None:
            return grpc.unary_unary_rpc_method_handler(self._one(handler.unary_unary), read, write)
        if handler.unary_stream is not None:
            one = self._one(handler.unary_stream)
            return grpc.unary_stream_rpc_method_handler(one, read, write)
        if handler.stream_unary is not None:
            many = _many(handler.stream_unary)
            return grpc.stream_unary_rpc_method_handler(many, read, write)
        assert handler.stream_stream is not None, "there are four kinds"  # noqa: S101 - says so
        return grpc.stream_stream_rpc_method_handler(_many(handler.stream_stream), read, write)

    def _one(self, behaviour: Callable[..., object]) -> Method:
        method = cast("Method", behaviour)  # an asyncio server awaits its methods

        async def answer(request: Message | _Unreadable, context: Context) -> object:
            if isinstance(request, _Unreadable):
                await self._edge.abort(context, request.refusal())
            return await method(request, context)

        return answer


def _reader[In](parse: Callable[[bytes], In], method: str) -> Callable[[bytes], In | _Unreadable]:
    def read(data: bytes) -> In | _Unreadable:
        try:
            return parse(data)
        except DecodeError:
            return _Unreadable(method)

    return read


def _many(behaviour: Callable[..., object]) -> Method:
    method = cast("Method", behaviour)

    async def answer(requests: AsyncIterator[Message | _Unreadable], context: Context) -> object:
        return await method(_readable(requests), context)

    return answer


async def _readable(requests: AsyncIterator[Message | _Unreadable]) -> AsyncIterator[Message]:
    async for request in requests:
        if isinstance(request, _Unreadable):
            raise request.refusal()
        yield request


class _LazyEnds(Mapping[str, Millis]):
    def __init__(self, find: Callable[[], Mapping[str, Millis]]) -> None:
        self._found = cache(find)

    def __getitem__(self, who: str) -> Millis:
        return self._found()[who]

    def __iter__(self) -> Iterator[str]:
        return iter(self._found())

    def __len__(self) -> int:
        return len(self._found())


class CertificateExpiries:
    """Remembers when the newest certificate of each party expires."""

    def __init__(self) -> None:
        self._of: dict[str, tuple[Millis, Millis | None]] = {}
        """The end and the creation of each certificate."""

    def note(self, who: str, ends_at: Millis, created: Millis | None = None) -> None:
        """Record when the certificate of a party such as `node n1` expires."""
        self._of.pop(who, None)
        if len(self._of) >= SEEN_MAX:
            del self._of[next(iter(self._of))]
        self._of[who] = (ends_at, created)

    def note_caller(self, context: Context) -> None:
        """Record the certificate of the caller."""
        pem = _certificate(context)
        if pem:
            who = caller(context)
            self.note(f"{who.kind} {who.name}", end_of(pem), created_at(pem))

    def known(self) -> dict[str, Millis]:
        """When the certificate of each party expires."""
        return {who: ends_at for who, (ends_at, _) in self._of.items()}

    def when_read(self, state: State) -> Mapping[str, Millis]:
        """The result of `accepted` at its first use. Most requests do not need it, and it has an
        entry for each node."""
        return _LazyEnds(lambda: self.accepted(state))

    def accepted(self, state: State) -> dict[str, Millis]:
        """Like `known`, without withdrawn certificates of people: nobody must renew these.

        The ends of nodes come from the state: with an expired certificate, a node never connects to
        a new leader.
        """
        found = self.known()
        for node in state.nodes.values():
            if node.certificate_ends is not None:
                found[f"node {node.name}"] = node.certificate_ends
        for who, (_end, created) in self._of.items():
            kind, _, name = who.partition(" ")
            if kind == "user" and is_forgotten(state, key_of(name), created):
                del found[who]
        return found
