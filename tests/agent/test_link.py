"""The real connection: gRPC over mutual TLS, against a server in the same loop."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import closing
from pathlib import Path

import grpc
import pytest

from agent import own_certificate
from agent.last_certificate import LastCertificate
from agent.link import LEADER_KEY, Exchange, LinkBroken, LinkDenied, _broken, dial_with, in_words
from controlplane.edge import caller
from orb import tls
from orb.clock import SystemClock
from orb.errors import InvalidInput, NotFound
from orb.ids import Millis
from orb.tls import Authority, Credentials, Identity
from orb.v1 import agent_pb2 as pb
from orb.v1.agent_pb2_grpc import AgentsServicer, add_AgentsServicer_to_server

Context = grpc.aio.ServicerContext[pb.AgentMessage, pb.ServerMessage]
Handler = Callable[[AsyncIterator[pb.AgentMessage], Context], Awaitable[None]]

HEARTBEAT = pb.AgentMessage(heartbeat=pb.Heartbeat(version=3))
WHOLE = pb.ServerMessage(assignments=pb.Assignments(version=1, full=True))


class Servicer(AgentsServicer):
    """Does what the test says; remembers the numbers of streams."""

    def __init__(self, session: Handler) -> None:
        self._session = session
        self.streams: list[object] = []
        self.peers: list[str] = []

    async def Session(self, requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:  # noqa: N802 - gRPC's name
        await self._session(requests, context)

    async def SendLogs(  # noqa: N802 - gRPC's name
        self, requests: AsyncIterator[pb.LogChunk], context: Context
    ) -> pb.SendLogsReply:
        self.peers.append(context.peer())
        self.streams.append(dict(context.invocation_metadata() or ())["orb-stream"])
        self.streams.extend([chunk.error async for chunk in requests])
        return pb.SendLogsReply()


def date_ahead(patch: pytest.MonkeyPatch) -> None:
    """Let new certificates begin in the future, as `orbctl` of 0.1 does if its clock is ahead."""
    patch.setattr(tls, "VALID_WITH_CA", ())
    patch.setattr(tls, "CLOCK_SLACK_MINUTES", -50)


def with_server(
    tmp_path: Path,
    session: Handler,
    story: Callable[[str, Path, Servicer], Awaitable[None]],
    identity: str = "server",
) -> None:
    authority = Authority.create("test")
    authority.save(tmp_path / "ca")
    own = authority.issue(Identity(identity, "s1"), tmp_path / "server")
    authority.issue(Identity("node", "n1"), tmp_path / "node")

    async def main() -> None:
        server = grpc.aio.server()
        servicer = Servicer(session)
        add_AgentsServicer_to_server(servicer, server)
        port = server.add_secure_port("127.0.0.1:0", server_credentials(own))
        await server.start()
        try:
            async with asyncio.timeout(20):
                await story(f"127.0.0.1:{port}", tmp_path / "node", servicer)
        finally:
            await server.stop(None)

    asyncio.run(main())


def server_credentials(own: Credentials) -> grpc.ServerCredentials:
    return grpc.ssl_server_credentials(
        [(own.key.read_bytes(), own.certificate.read_bytes())],
        root_certificates=own.ca.read_bytes(),
        require_client_auth=True,
    )


async def nothing(_requests: AsyncIterator[pb.AgentMessage], _context: Context) -> None:
    pass


async def send_for_ever(call: Exchange[pb.AgentMessage, pb.ServerMessage]) -> None:
    while True:
        await call.send(HEARTBEAT)


def test_messages_go_both_ways_until_the_server_ends(tmp_path: Path) -> None:
    async def session(requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        assert await anext(requests) == HEARTBEAT
        await context.write(WHOLE)

    async def story(address: str, certificates: Path, _servicer: Servicer) -> None:
        link = dial_with(certificates)(address)
        call = link.session()
        await call.send(HEARTBEAT)
        assert [await call.receive(), await call.receive()] == [WHOLE, None]
        await link.close()

    with_server(tmp_path, session, story)


def test_a_server_that_does_not_lead_names_the_one_that_does(tmp_path: Path) -> None:
    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        await context.abort(
            grpc.StatusCode.UNAVAILABLE, "it does not lead", ((LEADER_KEY, "10.0.0.1:7400"),)
        )

    async def story(address: str, certificates: Path, _servicer: Servicer) -> None:
        link = dial_with(certificates)(address)
        call = link.session()
        with pytest.raises(LinkBroken, match="it does not lead") as received:
            await call.receive()
        with pytest.raises(LinkBroken, match="it does not lead") as sent:
            await call.send(HEARTBEAT)
        assert (received.value.leader, sent.value.leader) == ("10.0.0.1:7400", "10.0.0.1:7400")
        await link.close()

    with_server(tmp_path, session, story)


@pytest.mark.parametrize(
    ("error", "is_from_leader"), [("Unavailable", True), ("NotLeader", False), ("", False)]
)
def test_a_refusal_tells_whether_it_is_that_of_a_leader(
    tmp_path: Path, error: str, *, is_from_leader: bool
) -> None:
    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        metadata = (("orb-error", error),) if error else ()
        await context.abort(grpc.StatusCode.UNAVAILABLE, "no", metadata)

    async def story(address: str, certificates: Path, _servicer: Servicer) -> None:
        link = dial_with(certificates)(address)
        call = link.session()
        with pytest.raises(LinkBroken) as received:
            await call.receive()
        with pytest.raises(LinkBroken) as sent:
            await call.send(HEARTBEAT)
        assert [received.value.is_from_leader, sent.value.is_from_leader] == [is_from_leader] * 2
        await link.close()

    with_server(tmp_path, session, story)


def test_a_server_that_refuses_the_machine_denies_the_link(tmp_path: Path) -> None:
    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        await context.abort(grpc.StatusCode.PERMISSION_DENIED, "another machine is n1")

    async def story(address: str, certificates: Path, _servicer: Servicer) -> None:
        link = dial_with(certificates)(address)
        with pytest.raises(LinkDenied, match="another machine is n1"):
            await link.session().receive()
        await link.close()

    with_server(tmp_path, session, story)


def test_a_call_that_ends_during_a_write_has_a_plain_reason(tmp_path: Path) -> None:
    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        await context.abort(grpc.StatusCode.UNAVAILABLE, "it does not lead")

    async def story(address: str, certificates: Path, _servicer: Servicer) -> None:
        link, reasons = dial_with(certificates)(address), set()
        for _ in range(20):  # gRPC keeps the server's reason only if no write is under way
            with pytest.raises(LinkBroken) as sent:
                await send_for_ever(link.session())
            reasons.add(str(sent.value))
        assert reasons <= {"it does not lead", "the server closed the stream"}
        await link.close()

    with_server(tmp_path, session, story)


def test_a_stream_tells_its_number_and_is_answered(tmp_path: Path) -> None:
    async def story(address: str, certificates: Path, servicer: Servicer) -> None:
        link = dial_with(certificates)(address)
        call = link.logs(17)
        await call.send(pb.LogChunk(error="one"))
        await call.finish()
        assert await call.receive() == pb.SendLogsReply()
        assert servicer.streams == ["17", "one"]
        await link.close()

    with_server(tmp_path, nothing, story)


def test_a_server_that_is_not_there_is_a_broken_link(tmp_path: Path) -> None:
    async def story(_address: str, certificates: Path, _servicer: Servicer) -> None:
        link = dial_with(certificates)("127.0.0.1:9")
        with pytest.raises(LinkBroken):
            await link.session().receive()
        await link.close()

    with_server(tmp_path, nothing, story)


def test_another_node_cannot_pretend_to_be_a_server(tmp_path: Path) -> None:
    async def story(address: str, certificates: Path, _servicer: Servicer) -> None:
        link = dial_with(certificates)(address)
        with pytest.raises(LinkBroken):
            await link.session().receive()
        await link.close()

    with_server(tmp_path, nothing, story, identity="node")


def test_the_certificate_of_another_node_is_ignored(tmp_path: Path) -> None:
    """An admin has copied the wrong folder while the agent ran."""

    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        await context.write(pb.ServerMessage(welcome=pb.Welcome(cluster=caller(context).name)))

    async def story(address: str, folder: Path, _servicer: Servicer) -> None:
        authority, dial = Authority.load(tmp_path / "ca"), dial_with(folder, "n1")
        authority.issue(Identity("server", "s1"), folder)
        with pytest.raises(InvalidInput, match="the certificate of server:s1, not of a node"):
            dial(address)
        authority.issue(Identity("node", "n1"), folder)
        await dial(address).close()
        authority.issue(Identity("node", "n2"), folder)
        link = dial(address)
        assert await link.session().receive() == pb.ServerMessage(welcome=pb.Welcome(cluster="n1"))
        await link.close()

    with_server(tmp_path, session, story)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("wrong", ["older", "other", "dated ahead"])
def test_the_accepted_certificate_stays_if_the_wrong_files_are_copied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wrong: str, *, restarts: bool
) -> None:
    """The older one may be from before `orbctl forget`. If the accepted one is dated ahead, an
    older one is a renewal after the clock was corrected, and is used."""
    shown: list[str] = []

    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        shown.extend(pem.decode() for pem in context.auth_context()["x509_pem_cert"])
        await context.write(pb.ServerMessage())

    async def story(address: str, folder: Path, _servicer: Servicer) -> None:
        authority = Authority.load(tmp_path / "ca")
        accepted = authority.issue(Identity("node", "n1"), folder).certificate.read_text()
        times = {accepted.encode(): Millis(2**60 if wrong == "dated ahead" else 2)}
        other_at = Millis(3 if wrong == "other" else 1)
        monkeypatch.setattr(own_certificate, "created_at", lambda pem: times.get(pem, other_at))
        dial = dial_with(folder, "n1", tmp_path / "memory")
        for _ in range(2):
            link = dial(address)
            await link.session().receive()
            assert not await link.is_outdated()
            await link.close()
            authority.issue(Identity("node", "n2" if wrong == "other" else "n1"), folder)
            dial = dial_with(folder, "n1", tmp_path / "memory") if restarts else dial
        assert [one == accepted for one in shown] == [True, wrong != "dated ahead"]

    with_server(tmp_path, session, story)


def test_files_that_are_copied_again_are_no_renewal(tmp_path: Path) -> None:
    """A new session would end the open calls of `exec`."""
    authority, folder = Authority.create("test"), tmp_path / "n1"
    files = authority.issue(Identity("node", "n1"), folder)
    own = own_certificate.OwnCertificate(files, "node:n1", LastCertificate(None))
    first = own.current()
    files.certificate.copy(tmp_path / "copy").replace(files.certificate)
    assert own.current() is first
    authority.issue(Identity("node", "n1"), folder)
    assert own.current().pair != first.pair


def test_a_link_is_outdated_only_once_the_server_accepts_the_new_certificate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The clock of the server is behind those of the node and of the machine with the CA."""

    async def story(address: str, folder: Path, _servicer: Servicer) -> None:
        authority, dial = Authority.load(tmp_path / "ca"), dial_with(folder, "n1")
        link = dial(address)
        assert not await link.is_outdated()
        with monkeypatch.context() as ahead:
            later = Millis(SystemClock().now() + 3_600_000)
            ahead.setattr(SystemClock, "now", lambda _: later)
            date_ahead(ahead)
            authority.issue(Identity("node", "n1"), folder)
            while "this session keeps the former" not in caplog.text:
                assert not await link.is_outdated()
                await asyncio.sleep(0)
        authority.issue(Identity("node", "n1"), folder)
        while not await link.is_outdated():  # noqa: ASYNC110 - the session polls, too
            await asyncio.sleep(0)
        await link.close()
        link = dial(address)
        assert not await link.is_outdated()
        await link.close()

    with_server(tmp_path, nothing, story)


def test_a_server_that_refuses_the_new_certificate_gets_the_former_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its clock is behind, and the session has ended. Only the certificate of the last session
    returns: one before it may be that of a forgotten node."""
    shown: list[str] = []

    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        shown.extend(pem.decode() for pem in context.auth_context()["x509_pem_cert"])
        await context.write(pb.ServerMessage())

    async def story(address: str, folder: Path, _servicer: Servicer) -> None:
        authority, dial = Authority.load(tmp_path / "ca"), dial_with(folder, "n1")

        async def connects() -> bool:
            link = dial(address)
            try:
                return await link.session().receive() is not None and not await link.is_outdated()
            except LinkBroken:
                assert link.fall_back()
                return False
            finally:
                await link.close()

        assert await connects()
        accepted = authority.issue(Identity("node", "n1"), folder).certificate.read_text()
        assert await connects()
        later = Millis(SystemClock().now() + 3_600_000)
        monkeypatch.setattr(SystemClock, "now", lambda _: later)
        date_ahead(monkeypatch)
        for _ in range(2):
            authority.issue(Identity("node", "n1"), folder)
            assert [await connects() for _ in range(4)] == [False, True, False, True]
        assert shown[1:] == [accepted] * 5

    with_server(tmp_path, session, story)


def test_the_certificate_of_the_last_session_outlives_the_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The clock of the server is behind, and the agent restarts after a renewal."""
    shown: list[str] = []

    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        shown.extend(pem.decode() for pem in context.auth_context()["x509_pem_cert"])
        await context.write(pb.ServerMessage())

    async def story(address: str, folder: Path, _servicer: Servicer) -> None:
        async def failures_of_a_new_agent() -> int:
            dial, failures = dial_with(folder, "n1", tmp_path / "memory"), 0
            while True:
                link = dial(address)
                try:
                    await link.session().receive()
                    assert not await link.is_outdated()
                except LinkBroken:
                    assert link.fall_back()
                    failures += 1
                else:
                    return failures
                finally:
                    await link.close()

        authority = Authority.load(tmp_path / "ca")
        assert await failures_of_a_new_agent() == 0
        accepted = authority.issue(Identity("node", "n1"), folder).certificate.read_text()
        assert await failures_of_a_new_agent() == 0
        date_ahead(monkeypatch)
        authority.issue(Identity("node", "n1"), folder)
        assert [await failures_of_a_new_agent() for _ in range(2)] == [1, 1]
        assert shown[1:] == [accepted] * 3
        kept = (tmp_path / "memory", *(tmp_path / "memory").iterdir())
        assert [path.stat().st_mode & 0o077 for path in kept] == [0, 0]

    with_server(tmp_path, session, story)


@pytest.mark.parametrize("renews_ca", [False, True])
def test_a_rebooted_node_connects_with_a_certificate_from_a_clock_that_is_ahead(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, renews_ca: bool
) -> None:
    """It no longer has the former certificate."""

    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        await context.write(WHOLE)

    async def story(address: str, folder: Path, _servicer: Servicer) -> None:
        monkeypatch.setattr(tls, "CLOCK_SLACK_MINUTES", -50)
        authority = Authority.load(tmp_path / "ca")
        (authority.renewed() if renews_ca else authority).issue(Identity("node", "n1"), folder)
        link = dial_with(folder, "n1")(address)
        assert await link.session().receive() == WHOLE
        await link.close()

    with_server(tmp_path, session, story)


@pytest.mark.parametrize("name", ["key.pem", "cert.pem"])
def test_each_file_may_also_have_the_other_half_of_a_former_pair(tmp_path: Path, name: str) -> None:
    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        await context.write(WHOLE)

    async def story(address: str, folder: Path, _servicer: Servicer) -> None:
        former = (folder / ("cert.pem" if name == "key.pem" else "key.pem")).read_bytes()
        Authority.load(tmp_path / "ca").issue(Identity("node", "n1"), folder)
        (folder / name).write_bytes(former + (folder / name).read_bytes())
        link = dial_with(folder, "n1")(address)
        assert await link.session().receive() == WHOLE
        await link.close()

    with_server(tmp_path, session, story)


@pytest.mark.parametrize("name", ["key.pem", "cert.pem"])
def test_a_file_may_begin_with_a_byte_order_mark(tmp_path: Path, name: str) -> None:
    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        await context.write(WHOLE)

    async def story(address: str, folder: Path, _servicer: Servicer) -> None:
        (folder / name).write_text((folder / name).read_text(), encoding="utf-8-sig")
        link = dial_with(folder, "n1")(address)
        assert await link.session().receive() == WHOLE
        await link.close()

    with_server(tmp_path, session, story)


def test_a_missing_certificate_is_named(tmp_path: Path) -> None:
    with pytest.raises(NotFound, match=r"ca\.pem"):
        dial_with(tmp_path)("127.0.0.1:9")


@pytest.mark.parametrize(
    ("cause", "is_cheap"),
    [("Connection refused", True), ("Network is unreachable", False), ("Timeout occurred", False)],
)
def test_only_a_refused_connection_is_always_tried_again_soon(
    cause: str, *, is_cheap: bool
) -> None:
    details, none = f"failed to connect to all addresses; last error: {cause}", grpc.aio.Metadata()
    error = grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, none, none, details)
    assert _broken(error).refused is is_cheap


def test_a_wrong_clock_is_told_in_words() -> None:
    said = "Tls handshake failed: CERTIFICATE_VERIFY_FAILED: certificate is not yet valid: OK"
    words = "the certificates are not valid yet: check the clock of this machine"
    assert in_words(said) == words
    said = "failed to connect to all addresses; last error: UNAVAILABLE: ipv4:…: Socket closed"
    assert in_words(said) == (
        "it closes the connection at once, perhaps for this certificate: check the dates of the "
        "certificates, and the clocks of the servers"
    )
    assert in_words("Socket closed") == "Socket closed"
    assert in_words("Connection refused") == "Connection refused"


def test_separate_streams_do_not_share_the_connection_of_the_session(tmp_path: Path) -> None:
    async def session(_requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        await context.write(pb.ServerMessage(welcome=pb.Welcome(cluster=context.peer())))

    async def story(address: str, certificates: Path, servicer: Servicer) -> None:
        link = dial_with(certificates)(address)
        for number in (1, 2, 3):
            call = link.logs(number)
            await call.finish()
            await call.receive()
            link.separate_streams(wanted=number == 1)
        first = await link.session().receive()
        assert first is not None
        assert [peer == first.welcome.cluster for peer in servicer.peers] == [True, False, True]
        await link.close()

    with_server(tmp_path, session, story)


def test_the_second_connection_is_closed_each_time_it_is_idle(tmp_path: Path) -> None:
    """A firewall may have forgotten it when the next stream comes."""

    async def session(_requests: AsyncIterator[pb.AgentMessage], _context: Context) -> None:
        pass

    async def story(address: str, certificates: Path, servicer: Servicer) -> None:
        link, now = dial_with(certificates)(address), 0
        link.separate_streams(wanted=True)
        for pause in (4, 5, 5, 0):
            call = link.logs(1)
            for _ in range(2):  # an open stream keeps it
                await link.close_idle(now := now + 60)
            await call.finish()
            assert await call.receive() is not None
            call.cancel()
            await link.close_idle(now)
            await link.close_idle(now := now + pause)
        assert [servicer.peers.index(peer) for peer in servicer.peers] == [0, 0, 2, 3]
        await link.close()

    with_server(tmp_path, session, story)


def test_a_link_is_connected_after_the_handshake_although_no_answer_has_come(
    tmp_path: Path,
) -> None:
    has_arrived = asyncio.Event()

    async def session(_requests: AsyncIterator[pb.AgentMessage], _context: Context) -> None:
        has_arrived.set()
        await asyncio.Event().wait()

    async def story(address: str, certificates: Path, _servicer: Servicer) -> None:
        accepted = asyncio.Queue[asyncio.StreamWriter]()
        mute = await asyncio.start_server(lambda _, end: accepted.put_nowait(end), "127.0.0.1", 0)
        places = (address, f"127.0.0.1:{mute.sockets[0].getsockname()[1]}")
        links = [dial_with(certificates)(place) for place in places]
        calls = [link.session() for link in links]
        with closing(mute), closing(await accepted.get()):
            await has_arrived.wait()
            assert [link.is_connected() for link in links] == [True, False]
            for link, call in zip(links, calls, strict=True):
                call.cancel()
                await link.close()

    with_server(tmp_path, session, story)
