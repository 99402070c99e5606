"""Converts the errors of gRPC to ours."""

from collections.abc import Iterable, Mapping
from typing import Final, cast

import grpc

from cli.queries import Unsupported
from orb import errors
from orb.errors import NoQuorum, OrbError, Unavailable, Unknown

ANSWER_S: Final = 5.0
"""The timeout for the answer of a connected server, in seconds."""


def translated(error: grpc.aio.AioRpcError) -> OrbError:
    """Convert a gRPC error to the error that the server raised."""
    metadata = metadata_of(error)
    remedy = metadata.get("orb-remedy-bin", "")
    details = error.details() or error.code().name
    named = kind_of(error)
    if named is errors.NotLeader:
        at = metadata.get("orb-leader")
        return Unavailable(
            f"the leader at {at} was not reached in time" if at else "the servers have no leader",
            remedy="try again in a moment; `orbctl status --stale` asks any server",
        )
    if named is NoQuorum and not remedy:
        remedy = "start the missing servers; `orbctl status --stale` shows what this one knows"
    if named is not None:
        return named(details, remedy=remedy)
    return _by_code(error.code(), details)


def closed() -> Unavailable:
    """The error for a connection that another request has closed."""
    return Unavailable("the connection to the server was closed", remedy="try again")


def too_slow(seconds: float) -> Unavailable:
    """The error for a question that has timed out."""
    message = f"the server did not answer within {seconds:.0f} s"
    return Unavailable(message, remedy="try again in a moment")


def kind_of(error: grpc.aio.AioRpcError) -> type[OrbError] | None:
    """The class that the server named; None if gRPC itself raised the error."""
    told = metadata_of(error)
    name = told.get("orb-error-exact", told.get("orb-error", ""))
    named = getattr(errors, name, None)
    return named if isinstance(named, type) and issubclass(named, OrbError) else None


def _by_code(code: grpc.StatusCode, details: str) -> OrbError:
    """Convert an error that gRPC itself raised."""
    if code is grpc.StatusCode.DEADLINE_EXCEEDED:
        return Unknown(
            "no answer in time: the change may or may not have been made",
            remedy="check with `orbctl status`; it is safe to run the same command again",
        )
    if code in {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED}:  # by a server that stops
        return Unavailable(f"the connection to the server broke: {details}", remedy="try again")
    if code is grpc.StatusCode.RESOURCE_EXHAUSTED:
        return errors.TooLarge(details, remedy="ask for less at once, or make the manifest smaller")
    if code is grpc.StatusCode.UNIMPLEMENTED:
        return Unsupported(
            "the servers are older than this orbctl and do not support this",
            remedy="upgrade them, or use an orbctl of their version",
        )
    if code is grpc.StatusCode.PERMISSION_DENIED:
        return errors.Denied(details)
    return OrbError(f"the server answered {code.name}: {details}")


def metadata_of(error: grpc.aio.AioRpcError) -> Mapping[str, str]:
    """What the server has sent with the error."""
    found = {}
    metadata = cast("Iterable[tuple[str, str | bytes]]", error.trailing_metadata() or ())
    for key, value in metadata:
        found[key] = value.decode("utf-8", "replace") if isinstance(value, bytes) else value
    return found
