"""The gRPC service for orbctl: each method identifies the caller and delegates the work."""

from collections.abc import AsyncIterator
from contextlib import aclosing
from functools import partial

from controlplane.api.access import Verb, permitted_user, while_permitted
from controlplane.api.certificates import authority
from controlplane.api.changes import Changes
from controlplane.api.execution import execute
from controlplane.api.fetching import fetch_images
from controlplane.api.get import description, get
from controlplane.api.history import history
from controlplane.api.images import find_copies, find_images, push_image
from controlplane.api.logs import LogReader
from controlplane.api.metadata import add_digest, trace_of
from controlplane.api.plan import Plans
from controlplane.api.reading import Parts, Reading
from controlplane.api.search import search
from controlplane.api.servers import Servers
from controlplane.api.top import top
from controlplane.api.withdrawals import Withdrawals
from controlplane.edge import Context, Edge
from controlplane.state.tables import EVENTS_MAX
from orb.cluster import LogLine
from orb.concurrency import Work
from orb.ids import NodeName
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.v1.control_pb2_grpc import ControlServicer
from orb.wire import to_message


class Control(ControlServicer):
    """The RPCs of the control API."""

    def __init__(
        self, parts: Parts, reading: Reading, changes: Changes, servers: Servers, edge: Edge
    ) -> None:
        self._parts, withdrawals = parts, Withdrawals(parts.state, parts.agreement)
        self._who = partial(permitted_user, withdrawals, parts.agreement)
        self._servers = servers
        self._reading = reading
        self._changes = changes
        self._plans = Plans(reading, parts.dispatcher.images)
        self._edge = edge

    # --- changing -----------------------------------------------------------------------------
    async def Apply(  # noqa: N802 - gRPC's name
        self, request: pb.ApplyRequest, context: Context
    ) -> pb.ApplyReply:
        """Create or change an app to match the spec."""
        return await self._edge.answer(context, self._apply(request, context))

    async def Scale(  # noqa: N802 - gRPC's name
        self, request: pb.ScaleRequest, context: Context
    ) -> pb.ApplyReply:
        """Change the number of replicas of a service."""
        return await self._edge.answer(context, self._scale(request, context))

    async def Undo(  # noqa: N802 - gRPC's name
        self, request: pb.UndoRequest, context: Context
    ) -> pb.ApplyReply:
        """Restore an app to one of its kept releases."""

        async def work() -> pb.ApplyReply:
            author = str(self._who(context, Verb.CHANGE))
            return await self._changes.undo(request, author, trace_of(context))

        return await self._edge.answer(context, work())

    async def Restart(  # noqa: N802 - gRPC's name
        self, request: pb.RestartRequest, context: Context
    ) -> pb.ApplyReply:
        """Replace the tasks of services without any change to their specs."""

        async def work() -> pb.ApplyReply:
            author = str(self._who(context, Verb.CHANGE))
            return await self._changes.restart(request, author, trace_of(context))

        return await self._edge.answer(context, work())

    async def Steer(  # noqa: N802 - gRPC's name
        self, request: pb.SteerRequest, context: Context
    ) -> pb.SteerReply:
        """Pause, resume or promote a rollout."""

        async def work() -> pb.SteerReply:
            return await self._changes.steer(request, str(self._who(context, Verb.CHANGE)))

        return await self._edge.answer(context, work())

    async def Plan(  # noqa: N802 - gRPC's name
        self, request: pb.PlanRequest, context: Context
    ) -> pb.PlanReply:
        """Preview a change."""

        async def work() -> pb.PlanReply:
            self._who(context, Verb.READ)
            return await self._plans.plan(request)

        return await self._edge.answer(context, work())

    async def Delete(  # noqa: N802 - gRPC's name
        self, request: pb.DeleteRequest, context: Context
    ) -> pb.DeleteReply:
        """Stop and delete an app."""
        return await self._edge.answer(context, self._delete(request, context))

    async def SetAvailability(  # noqa: N802 - gRPC's name
        self, request: pb.SetAvailabilityRequest, context: Context
    ) -> pb.SetAvailabilityReply:
        """Cordon, drain or uncordon a node."""

        async def work() -> pb.SetAvailabilityReply:
            author = str(self._who(context, Verb.CHANGE))
            reply = await self._changes.set_availability(request, author)
            look = await self._reading.look(stale=True)
            await find_copies(self._parts.dispatcher.images, look, NodeName(request.node))
            return reply

        return await self._edge.answer(context, work())

    async def SetLabels(  # noqa: N802 - gRPC's name
        self, request: pb.SetLabelsRequest, context: Context
    ) -> pb.SetLabelsReply:
        """Add and remove labels of a node."""

        async def work() -> pb.SetLabelsReply:
            return await self._changes.set_labels(request, str(self._who(context, Verb.CHANGE)))

        return await self._edge.answer(context, work())

    async def SetTrust(  # noqa: N802 - gRPC's name
        self, request: pb.SetTrustRequest, context: Context
    ) -> pb.SetTrustReply:
        """Grant and revoke permissions of an environment."""

        async def work() -> pb.SetTrustReply:
            return await self._changes.set_trust(request, str(self._who(context, Verb.CHANGE)))

        return await self._edge.answer(context, work())

    async def RemoveNode(  # noqa: N802 - gRPC's name
        self, request: pb.RemoveNodeRequest, context: Context
    ) -> pb.RemoveNodeReply:
        """Remove a silent node from the cluster."""

        async def work() -> pb.RemoveNodeReply:
            return await self._changes.remove_node(request, str(self._who(context, Verb.CHANGE)))

        return await self._edge.answer(context, work())

    async def RenameNode(  # noqa: N802 - gRPC's name
        self, request: pb.RenameNodeRequest, context: Context
    ) -> pb.RenameNodeReply:
        """Give a silent node another name."""

        async def work() -> pb.RenameNodeReply:
            return await self._changes.rename_node(request, str(self._who(context, Verb.CHANGE)))

        return await self._edge.answer(context, work())

    async def ForgetUser(  # noqa: N802 - gRPC's name
        self, request: pb.ForgetUserRequest, context: Context
    ) -> pb.ForgetUserReply:
        """Refuse the certificates of a user."""

        async def work() -> pb.ForgetUserReply:
            seen = f"user {request.user.removeprefix('user:')}" in self._parts.ends.known()
            author, clock = str(self._who(context, Verb.CHANGE)), self._parts.clock
            # Certificates are dated in seconds, and those of the second of the change stay valid.
            await clock.sleep((1_001 - clock.now() % 1_000) / 1_000)
            await self._changes.forget_user(request, author)
            return pb.ForgetUserReply(seen=seen)

        return await self._edge.answer(context, work())

    async def AddServer(  # noqa: N802 - gRPC's name
        self, request: pb.AddServerRequest, context: Context
    ) -> pb.AddServerReply:
        """Add a server as a learner."""

        async def work() -> pb.AddServerReply:
            return await self._servers.add(request, str(self._who(context, Verb.CHANGE)))

        return await self._edge.answer(context, work())

    async def PromoteServer(  # noqa: N802 - gRPC's name
        self, request: pb.PromoteServerRequest, context: Context
    ) -> pb.PromoteServerReply:
        """Make a learner a voter."""

        async def work() -> pb.PromoteServerReply:
            return await self._servers.promote(request, str(self._who(context, Verb.CHANGE)))

        return await self._edge.answer(context, work())

    async def RemoveServer(  # noqa: N802 - gRPC's name
        self, request: pb.RemoveServerRequest, context: Context
    ) -> pb.RemoveServerReply:
        """Remove a server, which then stops."""

        async def work() -> pb.RemoveServerReply:
            author = str(self._who(context, Verb.CHANGE))
            return await self._servers.remove(request, author, self._changes.forget_server)

        return await self._edge.answer(context, work())

    async def SetSecret(  # noqa: N802 - gRPC's name
        self, request: pb.SetSecretRequest, context: Context
    ) -> pb.SetSecretReply:
        """Store a secret in an environment."""

        async def work() -> pb.SetSecretReply:
            author = str(self._who(context, Verb.CHANGE))
            return await self._changes.set_secret(request, author, trace_of(context))

        return await self._edge.answer(context, work())

    async def Authority(  # noqa: N802 - gRPC's name
        self, request: pb.AuthorityRequest, context: Context
    ) -> pb.AuthorityReply:
        """The certificate of the cluster's own CA."""
        del request

        async def work() -> pb.AuthorityReply:
            self._who(context, Verb.READ)
            return authority((await self._reading.look(stale=False)).state)

        return await self._edge.answer(context, work())

    async def RemoveSecret(  # noqa: N802 - gRPC's name
        self, request: pb.RemoveSecretRequest, context: Context
    ) -> pb.RemoveSecretReply:
        """Delete a stored secret."""

        async def work() -> pb.RemoveSecretReply:
            return await self._changes.remove_secret(request, str(self._who(context, Verb.CHANGE)))

        return await self._edge.answer(context, work())

    async def FindImages(  # noqa: N802 - gRPC's name
        self, request: pb.FindImagesRequest, context: Context
    ) -> pb.FindImagesReply:
        """Resolve image names."""

        async def work() -> pb.FindImagesReply:
            self._who(context, Verb.CHANGE)
            return await find_images(self._parts, self._reading, request)

        return await self._edge.answer(context, work())

    async def PushImage(  # noqa: N802 - gRPC's name
        self, requests: AsyncIterator[pb.PushImageInput], context: Context
    ) -> None:
        """Send an image to nodes."""

        async def work() -> None:
            self._who(context, Verb.CHANGE)
            await push_image(self._parts, self._reading, requests, context)

        await self._stream(context, work())

    async def FetchImages(  # noqa: N802 - gRPC's name
        self, request: pb.FetchImagesRequest, context: Context
    ) -> None:
        """Have nodes get the new images of replicas that stop first."""

        async def work() -> None:
            self._who(context, Verb.CHANGE)
            state = (await self._reading.look(stale=False)).state
            await fetch_images(self._parts.dispatcher.images, state, request, context.write)

        await self._stream(context, work())

    # --- looking ------------------------------------------------------------------------------
    async def Get(  # noqa: N802 - gRPC's name
        self, request: pb.GetRequest, context: Context
    ) -> pb.GetReply:
        """List objects of one kind."""
        return await self._edge.answer(context, self._get(request, context))

    async def Watch(  # noqa: N802 - gRPC's name
        self, request: pb.GetRequest, context: Context
    ) -> None:
        """List objects of one kind again after each change."""
        await self._stream(context, self._watch(request, context))

    async def Top(  # noqa: N802 - gRPC's name
        self, request: pb.GetRequest, context: Context
    ) -> pb.TopReply:
        """The resource usage of nodes, services or replicas."""

        async def work() -> pb.TopReply:
            self._who(context, Verb.READ)
            return await top(await self._reading.look(stale=False), request)

        return await self._edge.answer(context, work())

    async def Describe(  # noqa: N802 - gRPC's name
        self, request: pb.DescribeRequest, context: Context
    ) -> pb.DescribeReply:
        """The full description of one object."""
        return await self._edge.answer(context, self._describe(request, context))

    async def History(  # noqa: N802 - gRPC's name
        self, request: pb.HistoryRequest, context: Context
    ) -> pb.HistoryReply:
        """The history of a metric."""

        async def work() -> pb.HistoryReply:
            self._who(context, Verb.READ)
            return await history(self._parts, self._reading, request)

        return await self._edge.answer(context, work())

    async def Logs(  # noqa: N802 - gRPC's name
        self, request: pb.LogsRequest, context: Context
    ) -> None:
        """The log lines of tasks."""
        await self._stream(context, self._logs(request, context))

    async def SearchLogs(  # noqa: N802 - gRPC's name
        self, request: pb.SearchLogsRequest, context: Context
    ) -> None:
        """Log lines of all tasks that match a pattern."""

        async def write(line: LogLine) -> None:
            await context.write(to_message(line, types_pb2.LogLine))

        async def work() -> None:
            self._who(context, Verb.READ)
            await search(self._parts, self._reading, request, write)

        await self._stream(context, work())

    async def Exec(  # noqa: N802 - gRPC's name
        self, requests: AsyncIterator[pb.ExecInput], context: Context
    ) -> None:
        """Run a command inside a replica."""

        async def work() -> None:
            author = str(self._who(context, Verb.EXECUTE))
            await execute(self._parts, self._reading, requests, context, author)

        await self._stream(context, work())

    # --- what they do -------------------------------------------------------------------------
    async def _stream(self, context: Context, work: Work) -> None:
        """Answer a call that may last long; it ends when the caller loses access."""
        check = partial(self._who, context, Verb.READ)
        await self._edge.answer(context, while_permitted(check, self._parts.clock, work))

    async def _apply(self, request: pb.ApplyRequest, context: Context) -> pb.ApplyReply:
        author = str(self._who(context, Verb.CHANGE))
        return await self._changes.apply(request, author, trace_of(context))

    async def _scale(self, request: pb.ScaleRequest, context: Context) -> pb.ApplyReply:
        author = str(self._who(context, Verb.CHANGE))
        return await self._changes.scale(request, author, trace_of(context))

    async def _delete(self, request: pb.DeleteRequest, context: Context) -> pb.DeleteReply:
        author = str(self._who(context, Verb.CHANGE))
        return await self._changes.delete(request, author, trace_of(context))

    async def _get(self, request: pb.GetRequest, context: Context) -> pb.GetReply:
        self._who(context, Verb.READ)
        self._parts.ends.note_caller(context)
        look = await self._reading.look(stale=request.stale)
        add_digest(context, look.state)
        return await get(look, request)

    async def _watch(self, request: pb.GetRequest, context: Context) -> None:
        self._who(context, Verb.READ)
        self._parts.ends.note_caller(context)
        last: pb.GetReply | None = None
        async with aclosing(self._reading.looks(stale=request.stale)) as looks:
            async for look in looks:
                reply = await get(look, request)
                if reply != last:
                    await context.write(reply)
                    last = reply
                if request.kind == pb.KIND_EVENTS:
                    request.limit = EVENTS_MAX  # more events may occur before the next look
                if reply.events:
                    request.after = reply.events[-1].sequence

    async def _describe(self, request: pb.DescribeRequest, context: Context) -> pb.DescribeReply:
        self._who(context, Verb.READ)
        return await description(await self._reading.look(stale=request.stale), request)

    async def _logs(self, request: pb.LogsRequest, context: Context) -> None:
        self._who(context, Verb.READ)

        async def write(line: LogLine) -> None:
            await context.write(to_message(line, types_pb2.LogLine))

        await LogReader(self._parts, self._reading, request).write_to(write)
