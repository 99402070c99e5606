"""A Control service of tables that a test fills: real gRPC, real TLS, no cluster behind it."""

import hashlib
import os
import signal
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

import grpc
from google.protobuf.message import Message

from cli.queries import USES, UseView, View
from controlplane.api.releases import RELEASES_SHOWN
from orb.cluster import (
    Amounts,
    CertificateView,
    EnvironmentView,
    EventView,
    FileView,
    LogLine,
    NodeView,
    PlanView,
    PublishedView,
    ReleaseView,
    ReplicaView,
    RolloutView,
    ServerView,
    ServiceView,
    StatusView,
)
from orb.ids import Millis
from orb.tls import Credentials
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.v1.control_pb2_grpc import ControlServicer, add_ControlServicer_to_server
from orb.wire import to_message
from orb.work import BoundPort

GIB = 1024**3
NOW = Millis(1_700_000_000_000)
MESSAGES = {
    "status": types_pb2.StatusView,
    "nodes": types_pb2.NodeView,
    "services": types_pb2.ServiceView,
    "replicas": types_pb2.ReplicaView,
    "releases": types_pb2.ReleaseView,
    "events": types_pb2.EventView,
    "configs": types_pb2.FileView,
    "secrets": types_pb2.FileView,
    "environments": types_pb2.EnvironmentView,
    "rollouts": types_pb2.RolloutView,
    "certificates": types_pb2.CertificateView,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusal:
    """How the server answers one call instead of doing it."""

    code: grpc.StatusCode = grpc.StatusCode.UNAVAILABLE
    error: str = ""
    details: str = ""
    remedy: str = ""
    leader: str = ""
    method: str = ""
    """The call that is refused; empty: the next one."""
    after: int = 0
    """How many such calls succeed first."""


@dataclass(slots=True)
class FakeCluster:
    """What the service answers with. *steps* happen one after the other once all have looked."""

    status: StatusView = field(default_factory=lambda: a_status())  # noqa: PLW0108 - defined below
    nodes: list[NodeView] = field(default_factory=list)
    services: list[ServiceView] = field(default_factory=list)
    replicas: list[ReplicaView] = field(default_factory=list)
    releases: list[ReleaseView] = field(default_factory=list)
    events: list[EventView] = field(default_factory=list)
    configs: list[FileView] = field(default_factory=list)
    secrets: list[FileView] = field(default_factory=list)
    environments: list[EnvironmentView] = field(default_factory=list)
    rollouts: list[RolloutView] = field(default_factory=list)
    certificates: list[CertificateView] = field(default_factory=list)
    used: list[UseView] = field(default_factory=list)
    """What `top` shows of the kind that is asked for."""
    plan: PlanView = field(
        default_factory=lambda: PlanView(
            environment="default", app="my-app", release=1, changed=False
        )
    )
    plans_of_undo: dict[int, PlanView] = field(default_factory=dict)
    """What going back to a release would do; else it is *plan*."""
    lines: list[LogLine] = field(default_factory=list)
    description: pb.DescribeReply = field(default_factory=pb.DescribeReply)
    first_descriptions: deque[pb.DescribeReply] = field(default_factory=deque)
    """Each answers one call, before *description* does."""
    history: pb.HistoryReply = field(default_factory=pb.HistoryReply)
    exec_replies: list[pb.ExecOutput] = field(default_factory=list)
    exec_waits: int = 0
    """How often a command is told to ask again."""
    exec_inputs: list[pb.ExecInput] = field(default_factory=list)
    exec_break: Refusal | None = None
    """The error that ends a command after its replies."""
    images: dict[str, pb.ImageAnswer] = field(default_factory=dict)
    """What the nodes and registries know, by name."""
    registries: dict[str, pb.ImageAnswer] = field(default_factory=dict)
    """The answers of registries alone, where they differ."""
    fetches: list[pb.FetchImagesReply] = field(default_factory=list)
    """Without any, the server is too old to fetch images."""
    received: bytes = b""
    """What was pushed of an image."""
    breaks: int = 0
    """How often a push breaks off after a part."""
    steps: deque[Callable[[FakeCluster], None]] = field(default_factory=deque)
    refusals: deque[Refusal] = field(default_factory=deque)
    calls: list[tuple[str, Message]] = field(default_factory=list)
    changes: tuple[str, ...] = ("web: new, 3 replicas of app:v1",)
    changed: bool = True
    warnings_of_labels: list[str] = field(default_factory=list)
    lock: threading.Condition = field(default_factory=threading.Condition)
    version: int = 0
    delivered: dict[str, int] = field(default_factory=dict)

    interrupted_at: str = ""
    """While that call has no answer yet, the person presses Ctrl-C."""

    def asked(self, method: str) -> list[Message]:
        """The requests of one kind, in order."""
        return [request for name, request in self.calls if name == method]

    def step_when_seen(self, kind: str) -> None:
        """A watch has been told of the present: if all have, take the next step."""
        with self.lock:
            self.delivered[kind] = self.version
            kinds = {"releases", "services", "replicas"}
            seen = {name for name, at in self.delivered.items() if at == self.version}
            if self.steps and seen >= kinds:
                self.steps.popleft()(self)
                self.version += 1
                self.lock.notify_all()


class FakeControl(ControlServicer):
    """The service. Every call is noted, and refused while refusals are left."""

    def __init__(self, cluster: FakeCluster) -> None:
        self.cluster = cluster

    def Apply(self, request: pb.ApplyRequest, context: grpc.ServicerContext) -> pb.ApplyReply:  # noqa: N802 - named by the contract
        self._note("Apply", request, context)
        return self._applied(request.spec.name)

    def Scale(self, request: pb.ScaleRequest, context: grpc.ServicerContext) -> pb.ApplyReply:  # noqa: N802 - named by the contract
        self._note("Scale", request, context)
        return self._applied(request.service.app)

    def Undo(self, request: pb.UndoRequest, context: grpc.ServicerContext) -> pb.ApplyReply:  # noqa: N802 - named by the contract
        self._note("Undo", request, context)
        return self._applied(request.app.app)

    def Restart(self, request: pb.RestartRequest, context: grpc.ServicerContext) -> pb.ApplyReply:  # noqa: N802 - named by the contract
        self._note("Restart", request, context)
        return self._applied(request.app.app)

    def Steer(self, request: pb.SteerRequest, context: grpc.ServicerContext) -> pb.SteerReply:  # noqa: N802 - named by the contract
        self._note("Steer", request, context)
        return pb.SteerReply(release=2, changed=self.cluster.changed, services=["web"])

    def Plan(self, request: pb.PlanRequest, context: grpc.ServicerContext) -> pb.PlanReply:  # noqa: N802 - named by the contract
        self._note("Plan", request, context)
        plan = self.cluster.plans_of_undo.get(request.undo.release, self.cluster.plan)
        return pb.PlanReply(plan=to_message(plan, types_pb2.PlanView))

    def Delete(self, request: pb.DeleteRequest, context: grpc.ServicerContext) -> pb.DeleteReply:  # noqa: N802 - named by the contract
        self._note("Delete", request, context)
        return pb.DeleteReply(tasks=len(self.cluster.replicas))

    def FindImages(  # noqa: N802 - named by the contract
        self, request: pb.FindImagesRequest, context: grpc.ServicerContext
    ) -> pb.FindImagesReply:
        self._note("FindImages", request, context)
        known = self.cluster.images
        unknown = pb.ImageAnswer(why="no node has it under that name")
        pulled = {**known, **self.cluster.registries}
        answers = [
            (pulled if question.pull_policy == "always" else known).get(question.image, unknown)
            for question in request.questions
        ]
        return pb.FindImagesReply(answers=answers)

    def FetchImages(  # noqa: N802 - named by the contract
        self, request: pb.FetchImagesRequest, context: grpc.ServicerContext
    ) -> Iterator[pb.FetchImagesReply]:
        if not self.cluster.fetches:
            context.abort(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")
        self._note("FetchImages", request, context)
        yield from self.cluster.fetches

    def PushImage(  # noqa: N802 - named by the contract
        self, request_iterator: Iterator[pb.PushImageInput], context: grpc.ServicerContext
    ) -> Iterator[pb.PushImageOutput]:
        first = next(request_iterator)
        self._note("PushImage", first, context)
        has = self.cluster.received
        digest = hashlib.sha256(has).digest()
        wish = types_pb2.ImageWish(offset=len(has), sha256=digest if has else b"")
        yield pb.PushImageOutput(wish=wish)
        for item in request_iterator:
            if item.part.HasField("end"):
                break
            self.cluster.received += item.part.chunk.data
            progress = pb.ImageProgress(node="n1", received_bytes=len(self.cluster.received))
            setattr(progress, "from", "orbctl")
            yield pb.PushImageOutput(progress=progress)
            if self.cluster.breaks and item.part.HasField("chunk"):
                self.cluster.breaks -= 1
                context.abort(grpc.StatusCode.UNAVAILABLE, "the connection broke")
        yield pb.PushImageOutput(done=pb.ImageHolders(nodes=["n1"]))

    def SetSecret(  # noqa: N802 - named by the contract
        self, request: pb.SetSecretRequest, context: grpc.ServicerContext
    ) -> pb.SetSecretReply:
        self._note("SetSecret", request, context)
        return pb.SetSecretReply(changed=self.cluster.changed, changes=self.cluster.changes)

    def Authority(  # noqa: N802 - named by the contract
        self, request: pb.AuthorityRequest, context: grpc.ServicerContext
    ) -> pb.AuthorityReply:
        self._note("Authority", request, context)
        return pb.AuthorityReply(certificate=b"-----BEGIN CERTIFICATE-----\nx\n")

    def RemoveSecret(  # noqa: N802 - named by the contract
        self, request: pb.RemoveSecretRequest, context: grpc.ServicerContext
    ) -> pb.RemoveSecretReply:
        self._note("RemoveSecret", request, context)
        return pb.RemoveSecretReply()

    def AddServer(  # noqa: N802 - named by the contract
        self, request: pb.AddServerRequest, context: grpc.ServicerContext
    ) -> pb.AddServerReply:
        self._note("AddServer", request, context)
        return pb.AddServerReply(changed=self.cluster.changed)

    def PromoteServer(  # noqa: N802 - named by the contract
        self, request: pb.PromoteServerRequest, context: grpc.ServicerContext
    ) -> pb.PromoteServerReply:
        self._note("PromoteServer", request, context)
        return pb.PromoteServerReply(changed=self.cluster.changed)

    def RemoveServer(  # noqa: N802 - named by the contract
        self, request: pb.RemoveServerRequest, context: grpc.ServicerContext
    ) -> pb.RemoveServerReply:
        self._note("RemoveServer", request, context)
        return pb.RemoveServerReply(changed=self.cluster.changed)

    def SetTrust(  # noqa: N802 - named by the contract
        self, request: pb.SetTrustRequest, context: grpc.ServicerContext
    ) -> pb.SetTrustReply:
        self._note("SetTrust", request, context)
        return pb.SetTrustReply(changed=self.cluster.changed, allowed=request.allow)

    def SetAvailability(  # noqa: N802 - named by the contract
        self, request: pb.SetAvailabilityRequest, context: grpc.ServicerContext
    ) -> pb.SetAvailabilityReply:
        self._note("SetAvailability", request, context)
        return pb.SetAvailabilityReply(changed=self.cluster.changed)

    def SetLabels(  # noqa: N802 - named by the contract
        self, request: pb.SetLabelsRequest, context: grpc.ServicerContext
    ) -> pb.SetLabelsReply:
        self._note("SetLabels", request, context)
        warnings = self.cluster.warnings_of_labels
        is_held = request.keep_databases and bool(warnings)
        return pb.SetLabelsReply(changed=self.cluster.changed and not is_held, warnings=warnings)

    def RemoveNode(  # noqa: N802 - named by the contract
        self, request: pb.RemoveNodeRequest, context: grpc.ServicerContext
    ) -> pb.RemoveNodeReply:
        self._note("RemoveNode", request, context)
        return pb.RemoveNodeReply()

    def RenameNode(  # noqa: N802 - named by the contract
        self, request: pb.RenameNodeRequest, context: grpc.ServicerContext
    ) -> pb.RenameNodeReply:
        self._note("RenameNode", request, context)
        return pb.RenameNodeReply(warnings=["warning: of the servers"])

    def ForgetUser(  # noqa: N802 - named by the contract
        self, request: pb.ForgetUserRequest, context: grpc.ServicerContext
    ) -> pb.ForgetUserReply:
        self._note("ForgetUser", request, context)
        return pb.ForgetUserReply(seen=request.user == "ann")

    def Get(self, request: pb.GetRequest, context: grpc.ServicerContext) -> pb.GetReply:  # noqa: N802 - named by the contract
        self._note("Get", request, context)
        return self._look(request)

    def Top(self, request: pb.GetRequest, context: grpc.ServicerContext) -> pb.TopReply:  # noqa: N802 - named by the contract
        self._note("Top", request, context)
        kind = pb.Kind.Name(request.kind).removeprefix("KIND_").lower()
        known = [view for view in self.cluster.used if type(view) is USES[kind]]
        message_class = getattr(types_pb2, USES[kind].__name__)
        return pb.TopReply(**{kind: [to_message(view, message_class) for view in known]})

    def Watch(self, request: pb.GetRequest, context: grpc.ServicerContext) -> Iterator[pb.GetReply]:  # noqa: N802 - named by the contract
        self._note("Watch", request, context)
        kind = pb.Kind.Name(request.kind).removeprefix("KIND_").lower()
        at = -1
        while context.is_active():
            with self.cluster.lock:
                while self.cluster.version == at and context.is_active():
                    self.cluster.lock.wait(timeout=0.05)
                at = self.cluster.version
                look = self._look(request)
            yield look
            self.cluster.step_when_seen(kind)

    def Describe(  # noqa: N802 - named by the contract
        self, request: pb.DescribeRequest, context: grpc.ServicerContext
    ) -> pb.DescribeReply:
        self._note("Describe", request, context)
        first = self.cluster.first_descriptions
        return first.popleft() if first else self.cluster.description

    def History(  # noqa: N802 - named by the contract
        self, request: pb.HistoryRequest, context: grpc.ServicerContext
    ) -> pb.HistoryReply:
        self._note("History", request, context)
        return self.cluster.history

    def Logs(  # noqa: N802 - named by the contract
        self, request: pb.LogsRequest, context: grpc.ServicerContext
    ) -> Iterator[types_pb2.LogLine]:
        self._note("Logs", request, context)
        for line in self.cluster.lines:
            yield to_message(line, types_pb2.LogLine)

    def SearchLogs(  # noqa: N802 - named by the contract
        self, request: pb.SearchLogsRequest, context: grpc.ServicerContext
    ) -> Iterator[types_pb2.LogLine]:
        self._note("SearchLogs", request, context)
        for line in self.cluster.lines:
            yield to_message(line, types_pb2.LogLine)

    def Exec(  # noqa: N802 - named by the contract
        self, request_iterator: Iterator[pb.ExecInput], context: grpc.ServicerContext
    ) -> Iterator[pb.ExecOutput]:
        first = next(request_iterator)
        self._note("Exec", first, context)
        if first.start.may_wait and self.cluster.exec_waits:
            self.cluster.exec_waits -= 1
            why = "waiting until web runs the version of release 2"
            yield pb.ExecOutput(awaited=pb.ExecAwaited(why=why, revision=2))
            return
        if first.start.stdin:
            yield pb.ExecOutput(started=pb.ExecStarted(replica=first.start.name, node="n1"))
            for item in request_iterator:
                self.cluster.exec_inputs.append(item)
                if item.WhichOneof("input") == "end":
                    break
        yield from self.cluster.exec_replies
        if self.cluster.exec_break:
            _refuse(self.cluster.exec_break, context)

    def _applied(self, app: str) -> pb.ApplyReply:
        newest = max((view.number for view in self.cluster.releases), default=1)
        return pb.ApplyReply(
            app=app,
            release=newest,
            changed=self.cluster.changed,
            changes=self.cluster.changes if self.cluster.changed else (),
        )

    def _look(self, request: pb.GetRequest) -> pb.GetReply:
        kind = pb.Kind.Name(request.kind).removeprefix("KIND_").lower()
        if kind == "status":
            return pb.GetReply(status=to_message(self.cluster.status, types_pb2.StatusView))
        views: list[View] = getattr(self.cluster, kind)
        shown = [to_message(view, MESSAGES[kind]) for view in views if _is_asked(view, request)]
        if kind == "releases" and not request.limit:
            del shown[RELEASES_SHOWN:]
        return pb.GetReply(**{kind: shown})

    def _note(self, method: str, request: Message, context: grpc.ServicerContext) -> None:
        self.cluster.calls.append((method, request))
        if method == self.cluster.interrupted_at:
            given_up = threading.Event()
            context.add_callback(given_up.set)
            os.kill(os.getpid(), signal.SIGINT)
            given_up.wait(timeout=60)
        if not self.cluster.refusals or self.cluster.refusals[0].method not in {"", method}:
            return
        if len(self.cluster.asked(method)) > self.cluster.refusals[0].after:
            _refuse(self.cluster.refusals.popleft(), context)


class Loopback:
    """A fake control service that listens on a free port of this machine."""

    def __init__(self, cluster: FakeCluster, credentials: Credentials) -> None:
        self.cluster = cluster
        self._keys = grpc.ssl_server_credentials(
            [(credentials.key.read_bytes(), credentials.certificate.read_bytes())],
            root_certificates=credentials.ca.read_bytes(),
            require_client_auth=True,
        )
        self.address = "127.0.0.1:0"
        self.start()

    def start(self) -> None:
        """Listen, where it did before if it did."""
        self._server = grpc.server(ThreadPoolExecutor(max_workers=8))
        add_ControlServicer_to_server(FakeControl(self.cluster), self._server)
        self.address = f"127.0.0.1:{self._server.add_secure_port(self.address, self._keys)}"
        self._server.start()

    def stop(self) -> None:
        self._server.stop(None).wait()


def _refuse(refusal: Refusal, context: grpc.ServicerContext) -> None:
    metadata: list[tuple[str, str | bytes]] = []
    if refusal.error:
        metadata.append(("orb-error", refusal.error))
    if refusal.remedy:
        metadata.append(("orb-remedy-bin", refusal.remedy.encode()))
    if refusal.leader:
        metadata.append(("orb-leader", refusal.leader))
    context.set_trailing_metadata(tuple(metadata))
    context.abort(refusal.code, refusal.details)


def _is_asked(view: View, request: pb.GetRequest) -> bool:
    own = {
        "service": getattr(view, "service", None) or getattr(view, "name", ""),
        "app": getattr(view, "app", ""),
        "node": getattr(view, "node", ""),
        "environment": getattr(view, "environment", ""),
    }
    if isinstance(view, NodeView):  # as in older servers, which ignore `unreached`
        del own["app"], own["environment"]
    return all(getattr(request, key) in {"", value} for key, value in own.items())


# --- views ------------------------------------------------------------------------------------
def a_status(**changes: object) -> StatusView:
    status = StatusView(
        leader="s1",
        servers=tuple(
            ServerView(
                name=f"s{number}",
                address=f"127.0.0.1:710{number}",
                role="leader" if number == 1 else "follower",
                healthy=True,
            )
            for number in (1, 2, 3)
        ),
        nodes={"total": 3, "ready": 3, "suspect": 0, "down": 0, "cordoned": 0, "draining": 0},
        services={
            "total": 1,
            "healthy": 1,
            "degraded": 0,
            "desired": 3,
            "running": 3,
            "ready": 3,
        },
        reserved=Amounts(cpus=0.3, memory_bytes=192 * 1024**2),
        resources=Amounts(cpus=12.0, memory_bytes=24 * GIB),
        index=42,
    )
    return replace(status, **changes)  # type: ignore[arg-type]  # by name, from the test


def a_node_view(name: str = "n1", **changes: object) -> NodeView:
    view = NodeView(
        name=name,
        state="ready",
        state_since=NOW,
        availability="active",
        address="127.0.0.1",
        zone="a",
        labels={"zone": "a"},
        resources=Amounts(cpus=4.0, memory_bytes=8 * GIB),
        reserved=Amounts(cpus=0.1, memory_bytes=64 * 1024**2),
        tasks=1,
        os="linux",
        arch="amd64",
        runtime="process",
        agent_version="0.1.0",
        kernel="6.1.0",
        joined_at=NOW,
        heard_at=NOW,
    )
    return replace(view, **changes)  # type: ignore[arg-type]  # by name, from the test


def a_service_view(name: str = "web", **changes: object) -> ServiceView:
    view = ServiceView(
        environment="default",
        app="shop",
        name=name,
        mode="replicated",
        desired=3,
        running=3,
        ready=3,
        release=1,
        updated=3,
        image="app:v1",
        ports=(PublishedView(target=80, published=8080),),
    )
    return replace(view, **changes)  # type: ignore[arg-type]  # by name, from the test


def a_replica_view(number: int = 1, **changes: object) -> ReplicaView:
    view = ReplicaView(
        environment="default",
        app="shop",
        service="web",
        replica=number,
        name=f"web/{number}",
        state="running",
        ready=True,
        node="n1",
        task=str(100 + number),
        container_id="0123456789abcdef",
        started_at=NOW,
        release=1,
        ports=(BoundPort(container=80, host=32768, address="127.0.0.1"),),
        image="app:v1",
    )
    return replace(view, **changes)  # type: ignore[arg-type]  # by name, from the test


def a_release_view(number: int = 1, **changes: object) -> ReleaseView:
    view = ReleaseView(
        environment="default",
        app="shop",
        number=number,
        author="user:admin",
        time=NOW,
        reason="first",
        status="done",
        current=True,
        changes=("web: new",),
    )
    return replace(view, **changes)  # type: ignore[arg-type]  # by name, from the test


def an_event_view(sequence: int = 1, **changes: object) -> EventView:
    view = EventView(
        sequence=sequence,
        time=NOW,
        kind="release.done",
        message="release 1 is done",
        environment="default",
        app="shop",
    )
    return replace(view, **changes)  # type: ignore[arg-type]  # by name, from the test


def a_log_line(text: str, *, replica: str = "web/1", second: int = 0) -> LogLine:
    return LogLine(
        replica=replica,
        task="101",
        node="n1",
        time=Millis(NOW + second * 1000),
        stream="stdout",
        text=text,
    )
