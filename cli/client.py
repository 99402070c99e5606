"""The client of a cluster: one method per request, with records as arguments and results."""

import asyncio
import uuid
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, cast

from google.protobuf.message import Message

from cli.channels import Channels
from cli.contexts import Context
from cli.merging import with_held_defaults
from cli.queries import (
    KINDS,
    NAMED,
    USES,
    AppliedRelease,
    Description,
    LabelChange,
    LogQuery,
    Project,
    Query,
    Unreachable,
    UseView,
    View,
)
from cli.received_log import ReceivedLog
from cli.requests import (
    Change,
    applied_release,
    apply_request,
    check_choice,
    get_request,
    logs_request,
    scale_request,
    steer_request,
    undo_request,
    views_in,
)
from orb.cluster import (
    EventView,
    LogLine,
    NodeView,
    PlanView,
    ReleaseView,
    ReplicaView,
    ServiceView,
    StatusView,
    TaskView,
)
from orb.errors import InvalidInput, NotFound, Unavailable
from orb.lifecycle import Availability
from orb.log_batches import unpacked
from orb.spec import AppSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_record

__all__ = ["KINDS", "Client", "apply_request"]

EVENTS_MAX: Final = 5_000
"""Events in one request, when a watch resumes after an interruption."""
RESUME_PAUSE_S: Final = 0.3
"""The pause before a broken stream is reopened, in seconds."""
RETURN_S: Final = 60.0
"""How long a watch waits when no server answers, after one had answered: they may be restarting."""
TOP_EVERY_S: Final = 2.0
"""The pause between two queries of the usage, as often as proxies count requests."""


class Client:
    """A cluster. Every method raises OrbError, and all have timeouts."""

    def __init__(self, context: Context, channels: Channels | None = None) -> None:
        self.context = context
        self.channels = channels or Channels(context)
        self._idle: list[tuple[str, int]] = []
        """The ids under which changes were requested and none is now, each with its last number."""

    async def close(self) -> None:
        """Close all connections."""
        await self.channels.close()

    # --- looking ------------------------------------------------------------------------------
    async def status(self, *, stale: bool = False) -> StatusView:
        """A summary of the cluster."""
        request = get_request(Query(kind="status", stale=stale))
        return to_record((await self.channels.call("Get", request, pb.GetReply)).status, StatusView)

    async def get(self, query: Query) -> tuple[View, ...]:
        """The objects that match the query."""
        reply = await self.channels.call("Get", get_request(query), pb.GetReply)
        return views_in(reply, query)

    async def nodes(self, name: str = "") -> tuple[NodeView, ...]:
        """All nodes, or the one with that name."""
        found = await self.get(Query(kind="nodes", name=name))
        return cast("tuple[NodeView, ...]", found)

    async def services(self, query: Query) -> tuple[ServiceView, ...]:
        """The services that match the query."""
        return cast("tuple[ServiceView, ...]", await self.get(query))

    async def replicas(self, query: Query) -> tuple[ReplicaView, ...]:
        """The replicas that match the query."""
        return cast("tuple[ReplicaView, ...]", await self.get(query))

    async def watch(self, query: Query) -> AsyncIterator[tuple[View, ...]]:
        """The result of `get` after each change; continues after a change of leader."""
        async for reply in self._watch(query):
            yield views_in(reply, query)

    async def watch_status(self, *, stale: bool = False) -> AsyncIterator[StatusView]:
        """The summary of the cluster after each change."""
        async for reply in self._watch(Query(kind="status", stale=stale)):
            yield to_record(reply.status, StatusView)

    async def _watch(self, query: Query) -> AsyncIterator[pb.GetReply]:
        request, now = get_request(query), asyncio.get_running_loop().time
        until = now() + (RETURN_S if self.channels.has_answered else 0)
        while True:
            begun = False
            try:
                async for reply in self.channels.stream("Watch", request, pb.GetReply):
                    begun = True
                    if request.kind == pb.KIND_EVENTS:  # the next stream has all after these
                        request.after = reply.events[-1].sequence if reply.events else request.after
                        request.limit = EVENTS_MAX
                    yield reply
            except Unavailable, Unreachable:
                if not begun and now() >= until:
                    raise
            until = now() + RETURN_S if begun else until
            await asyncio.sleep(RESUME_PAUSE_S)

    async def top(self, query: Query) -> tuple[UseView, ...]:
        """The current usage of nodes, services or replicas. Raises Unsupported."""
        check_choice(query.kind, USES, "a kind with a usage")
        reply = await self.channels.call("Top", get_request(query), pb.TopReply)
        record = USES[query.kind]
        return tuple(to_record(message, record) for message in getattr(reply, query.kind))

    async def watch_top(self, query: Query) -> AsyncIterator[tuple[UseView, ...]]:
        """The result of `top` every few seconds; continues after a change of leader."""
        now = asyncio.get_running_loop().time
        until = now()
        while True:
            try:
                views = await self.top(query)
            except Unavailable, Unreachable:
                if now() >= until:
                    raise
            else:
                until = now() + RETURN_S
                yield views
            await asyncio.sleep(TOP_EVERY_S)

    async def describe(self, environment: str, name: str, kind: str = "") -> Description:
        """The full description of an object. Raises NotFound."""
        request = pb.DescribeRequest(environment=environment, name=name, kind=kind)
        reply = await self.channels.call("Describe", request, pb.DescribeReply)
        return Description(
            kind=reply.kind,
            nodes=tuple(to_record(item, NodeView) for item in reply.nodes),
            services=tuple(to_record(item, ServiceView) for item in reply.services),
            replicas=tuple(to_record(item, ReplicaView) for item in reply.replicas),
            tasks=tuple(to_record(item, TaskView) for item in reply.tasks),
            releases=tuple(to_record(item, ReleaseView) for item in reply.releases),
            events=tuple(to_record(item, EventView) for item in reply.events),
            spec=to_record(reply.spec, AppSpec) if reply.HasField("spec") else None,
            explanation=tuple(reply.explanation),
        )

    async def logs(self, query: LogQuery) -> AsyncIterator[LogLine]:
        """Log lines in order of time. With `follow`, continues after a restart of servers."""
        received, now = ReceivedLog(query.since), asyncio.get_running_loop().time
        until = now()
        while True:
            request = logs_request(query, received)
            begun = False
            try:
                async for message in self.channels.stream("Logs", request, types_pb2.LogLine):
                    begun = True
                    for line in filter(received.is_new, unpacked(to_record(message, LogLine))):
                        yield line
            except Unavailable, Unreachable:
                until = now() + RETURN_S if begun else until
                if not query.follow or now() >= until:
                    raise
            else:
                return
            received.resume()
            await asyncio.sleep(RESUME_PAUSE_S)

    # --- changing -----------------------------------------------------------------------------
    async def apply(
        self,
        environment: str,
        spec: AppSpec,
        reason: str = "",
        expected: int | None = None,
        contents: Sequence[bytes] = (),
        project: Project = NAMED,
    ) -> AppliedRelease:
        """Create or update an app in one release, or do nothing if it already matches. *contents*
        are those of its configs and secrets; contents from earlier releases may be left out. The
        new default permissions of files, 0644 and 0755, count once a service changes otherwise."""
        with suppress(NotFound, InvalidInput):  # servers of the first release keep no reservations
            if held := (await self.describe(environment, spec.name, "app")).spec:
                spec = with_held_defaults(spec, held, ())
        request = apply_request(environment, spec, reason, expected, contents, project)
        return await self.apply_as(request)

    async def apply_as(self, request: pb.ApplyRequest) -> AppliedRelease:
        """Send a prepared apply request."""
        return applied_release(await self._change("Apply", request, pb.ApplyReply))

    async def plan(self, request: pb.ApplyRequest, *, checks_only: bool = False) -> PlanView:
        """Preview an apply request. *checks_only* only tells whether it would change anything."""
        reply = await self.channels.plan(pb.PlanRequest(apply=request, checks_only=checks_only))
        return to_record(reply.plan, PlanView)

    async def plan_undo(
        self,
        environment: str,
        app: str,
        release: int | None,
        *,
        with_secrets: bool = False,
        services: Sequence[str] = (),
        checks_only: bool = False,
    ) -> PlanView:
        """Preview an undo without changing anything, like `plan`."""
        undo = undo_request(environment, app, release, services, with_secrets=with_secrets)
        reply = await self.channels.plan(pb.PlanRequest(undo=undo, checks_only=checks_only))
        return to_record(reply.plan, PlanView)

    async def scale(
        self, environment: str, app: str, counts: Mapping[str, int], reason: str = ""
    ) -> AppliedRelease:
        """Change the numbers of replicas of an app's services, in one release."""
        request = scale_request(environment, app, counts, reason)
        return applied_release(await self._change("Scale", request, pb.ApplyReply))

    async def undo(
        self,
        environment: str,
        app: str,
        release: int | None = None,
        reason: str = "",
        expected: int | None = None,
        *,
        with_secrets: bool = False,
        services: Sequence[str] = (),
    ) -> AppliedRelease:
        """Restore the app, or only these *services*, to a kept release. Stored secrets keep their
        content, except *with_secrets*. Raises NotFound, Conflict."""
        request = undo_request(environment, app, release, services, with_secrets=with_secrets)
        request.reason = reason
        if expected is not None:
            request.expected_release = expected
        return applied_release(await self._change("Undo", request, pb.ApplyReply))

    async def restart(
        self, environment: str, app: str, services: Sequence[str], reason: str = ""
    ) -> AppliedRelease:
        """Replace the tasks of services without changing their specs; by default all but jobs."""
        request = pb.RestartRequest(
            app=types_pb2.AppKey(environment=environment, app=app),
            services=services,
            reason=reason,
        )
        return applied_release(await self._change("Restart", request, pb.ApplyReply))

    async def steer(
        self, environment: str, app: str, wish: str, expected: int | None = None
    ) -> AppliedRelease:
        """Pause, resume, promote or finish a rollout; *changes* names the promoted services."""
        request = steer_request(environment, app, wish, expected)
        reply = await self._change("Steer", request, pb.SteerReply)
        return AppliedRelease(
            app=app,
            release=reply.release,
            changed=reply.changed,
            changes=tuple(reply.services),
        )

    async def delete(self, environment: str, app: str) -> int:
        """Stop and delete an app; returns the number of tasks to stop. Raises NotFound."""
        request = pb.DeleteRequest(
            app=types_pb2.AppKey(environment=environment, app=app),
        )
        return (await self._change("Delete", request, pb.DeleteReply)).tasks

    async def set_secret(
        self, environment: str, name: str, content: bytes
    ) -> tuple[str, ...] | None:
        """Store a secret; returns the resulting releases, or None if nothing changed."""
        changed, lines = await self.store_secret(environment, name, content)
        return lines if changed else None

    async def store_secret(
        self, environment: str, name: str, content: bytes, *, spare_work: bool = False
    ) -> tuple[bool, tuple[str, ...]]:
        """Like `set_secret`; returns whether anything changed, and a line for each resulting
        release, or else for each app that still has a former content. With *spare_work*, it raises
        Conflict instead of restarting a job or migration that runs."""
        request = pb.SetSecretRequest(environment=environment, name=name, content=content)
        request.spare_work = spare_work
        reply = await self._change("SetSecret", request, pb.SetSecretReply)
        return reply.changed, tuple(reply.changes)

    async def remove_secret(self, environment: str, name: str) -> None:
        """Delete a stored secret. Raises NotFound, Conflict."""
        request = pb.RemoveSecretRequest(environment=environment, name=name)
        await self._change("RemoveSecret", request, pb.RemoveSecretReply)

    async def set_trust(
        self, environment: str, allow: tuple[str, ...], deny: tuple[str, ...]
    ) -> tuple[bool, tuple[str, ...]]:
        """Grant and revoke permissions of an environment; returns whether anything changed, and all
        current permissions."""
        request = pb.SetTrustRequest(
            environment=environment,
            allow=allow,
            deny=deny,
        )
        reply = await self._change("SetTrust", request, pb.SetTrustReply)
        return reply.changed, tuple(reply.allowed)

    async def set_availability(
        self, node: str, availability: Availability, *, job_timeout_ms: int | None = None
    ) -> bool:
        """Cordon, drain or uncordon a node; False if nothing changed. A drain waits for running
        jobs for at most *job_timeout_ms*; None waits until they have ended. Raises NotFound."""
        request = pb.SetAvailabilityRequest(
            node=node,
            availability=pb.Availability.Name(availability.value),
            job_timeout_ms=job_timeout_ms,
        )
        reply = await self._change("SetAvailability", request, pb.SetAvailabilityReply)
        return reply.changed

    async def set_labels(self, node: str, change: LabelChange) -> bool:
        """Add and remove labels; False if nothing changed. Raises NotFound."""
        return (await self.change_labels(node, change))[0]

    async def change_labels(self, node: str, change: LabelChange) -> tuple[bool, tuple[str, ...]]:
        """Like `set_labels`; also returns warnings about the services on the node."""
        request = pb.SetLabelsRequest(node=node, labels=change.labels, remove=change.remove)
        request.keep_databases = change.keep_databases
        reply = await self._change("SetLabels", request, pb.SetLabelsReply)
        return reply.changed, tuple(reply.warnings)

    async def add_server(self, name: str, client: str, peer: str) -> bool:
        """Add a server as a learner; False if it was a member. Raises Conflict."""
        request = pb.AddServerRequest(name=name, client_address=client, peer_address=peer)
        return (await self.channels.call("AddServer", request, pb.AddServerReply)).changed

    async def promote_server(self, name: str) -> bool:
        """Make a learner a voter; False if it was one. Raises NotFound, Conflict if it is
        behind."""
        request = pb.PromoteServerRequest(name=name)
        return (await self.channels.call("PromoteServer", request, pb.PromoteServerReply)).changed

    async def remove_server(self, name: str) -> bool:
        """Remove a server; False if it was no member. A leader first transfers leadership."""
        request = pb.RemoveServerRequest(name=name)
        return (await self.channels.call("RemoveServer", request, pb.RemoveServerReply)).changed

    async def remove_node(self, node: str, *, unlisted: bool = False) -> bool:
        """Remove a node that is down. Returns whether its certificate is refused from now on: not
        while servers of older releases run. With *unlisted*, it withdraws the certificates of a
        node that the cluster does not have. Raises NotFound, Conflict."""
        request = pb.RemoveNodeRequest(node=node, unlisted=unlisted)
        return (await self._change("RemoveNode", request, pb.RemoveNodeReply)).refused

    async def rename_node(self, node: str, name: str) -> tuple[str, ...]:
        """Give a silent node another name; returns warnings about services. Raises NotFound,
        Conflict, or Unavailable while servers of older releases run."""
        request = pb.RenameNodeRequest(node=node, name=name)
        return tuple((await self._change("RenameNode", request, pb.RenameNodeReply)).warnings)

    async def forget_user(self, user: str) -> bool:
        """Refuse all certificates of a user that exist now. Returns whether the leader has seen one
        since it started: otherwise the name may be wrong. Raises Unavailable while servers of older
        releases run."""
        request = pb.ForgetUserRequest(user=user)
        return (await self._change("ForgetUser", request, pb.ForgetUserReply)).seen

    async def _change[M: Message](self, method: str, request: Change, answer: type[M]) -> M:
        """Send a request that changes something. By its number, servers recognize a repetition, and
        they refuse lower ones: so requests at the same time have the ids of different clients."""
        name, last = self._idle.pop() if self._idle else (uuid.uuid4().hex, 0)
        request.client, request.sequence = name, last + 1
        try:
            return await self.channels.call(method, request, answer)
        finally:
            self._idle.append((name, last + 1))
