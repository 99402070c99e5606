"""Converts between records and the messages of the protocol."""

from collections.abc import Collection, Mapping, Sequence

from cli.queries import KINDS, NAMED, AppliedRelease, LogQuery, Project, Query, View
from cli.received_log import ReceivedLog
from orb.equivalent_specs import KEYS_KNOWN
from orb.errors import InvalidInput
from orb.spec import AppSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record

Change = (
    pb.ApplyRequest
    | pb.DeleteRequest
    | pb.ForgetUserRequest
    | pb.RemoveNodeRequest
    | pb.RemoveSecretRequest
    | pb.RenameNodeRequest
    | pb.RestartRequest
    | pb.ScaleRequest
    | pb.SetAvailabilityRequest
    | pb.SetLabelsRequest
    | pb.SetSecretRequest
    | pb.SetTrustRequest
    | pb.SteerRequest
    | pb.UndoRequest
)
"""A request that changes something. It has the id of a client and a number."""


def apply_request(
    environment: str,
    spec: AppSpec,
    reason: str = "",
    expected: int | None = None,
    contents: Sequence[bytes] = (),
    project: Project = NAMED,
) -> pb.ApplyRequest:
    """The request that creates or updates an app."""
    return pb.ApplyRequest(
        environment=environment,
        spec=to_message(spec, types_pb2.AppSpec),
        reason=reason,
        expected_release=expected,
        contents=contents,
        origin=project.origin,
        take_over=project.takes_over,
        keys_known=KEYS_KNOWN,
    )


def undo_request(
    environment: str, app: str, release: int | None, services: Sequence[str], *, with_secrets: bool
) -> pb.UndoRequest:
    """The request that restores an app, or some of its services, to an earlier release."""
    key = types_pb2.AppKey(environment=environment, app=app)
    named = [types_pb2.ServiceKey(environment=environment, app=app, service=s) for s in services]
    return pb.UndoRequest(
        app=None if named else key, services=named, release=release, with_secrets=with_secrets
    )


def scale_request(
    environment: str, app: str, counts: Mapping[str, int], reason: str
) -> pb.ScaleRequest:
    """The request that changes numbers of replicas. Raises InvalidInput."""
    if not counts:
        raise InvalidInput("there is no service to scale")
    (service, replicas), *others = counts.items()
    key = types_pb2.ServiceKey(environment=environment, app=app, service=service)
    request = pb.ScaleRequest(service=key, reason=reason)
    try:
        request.replicas = replicas
        request.others.update(others)
    except ValueError as error:
        raise InvalidInput(f"a number of replicas is not valid: {error}") from None
    return request


def steer_request(
    environment: str, app: str, wish: str, expected: int | None = None
) -> pb.SteerRequest:
    """The request that steers a rollout. Raises InvalidInput."""
    check_choice(wish.lower(), ("pause", "resume", "promote", "finish"), "a way to steer")
    key = types_pb2.AppKey(environment=environment, app=app)
    return pb.SteerRequest(app=key, wish=f"STEERING_{wish.upper()}", expected_release=expected)


def check_choice(word: str, choices: Collection[str], what: str) -> None:
    """Raise InvalidInput unless the word is one of the choices."""
    if word not in choices:
        raise InvalidInput(f"{word!r} is not {what}", remedy=f"use one of {', '.join(choices)}")


def get_request(query: Query) -> pb.GetRequest:
    """The message for a query. Raises InvalidInput."""
    check_choice(query.kind, KINDS, "a kind")
    return pb.GetRequest(
        kind=f"KIND_{query.kind.upper()}",
        environment=query.environment,
        app=query.app,
        service=query.service,
        name=query.name,
        stale=query.stale,
        after=query.after,
        limit=query.limit,
        node=query.node,
        at=query.at,
        unreached=query.unreached,
    )


def views_in(reply: pb.GetReply, query: Query) -> tuple[View, ...]:
    """The views in the answer to a query. Raises InvalidInput."""
    if query.kind == "status":
        raise InvalidInput("the status is not a list", remedy="use `status` or `watch_status`")
    record = KINDS[query.kind]
    return tuple(to_record(message, record) for message in getattr(reply, query.kind))


def applied_release(reply: pb.ApplyReply) -> AppliedRelease:
    """The release that a change created."""
    return AppliedRelease(
        app=reply.app,
        release=reply.release,
        changed=reply.changed,
        changes=tuple(reply.changes),
    )


def logs_request(query: LogQuery, received: ReceivedLog) -> pb.LogsRequest:
    """The request for the lines after those that were *received*."""
    return pb.LogsRequest(
        environment=query.environment,
        name=query.name,
        tail=None if received.has_output else query.tail,
        since=received.since,
        follow=query.follow,
        task=query.task,
        previous=query.previous,
        resumed=received.has_output,
        task_since=received.task_since,
        with_positions=query.follow,
        origin=received.origin,
        with_batches=True,
        of_app=query.of_app,
    )
