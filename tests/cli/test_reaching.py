"""How orbctl finds a server, and what it says if it does not."""

import asyncio
import contextlib
import shutil
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest
from click.testing import CliRunner

from cli.channels import PATIENCE_S, Channels
from cli.client import Client
from cli.contexts import Context, save
from cli.diagnose import CHECK_CONTEXT, UNTIMELY, Causes, diagnose
from cli.main import main
from cli.queries import LogQuery, Query
from controlplane.raft.links import cause_of
from orb import tls
from orb.clock import SystemClock
from orb.errors import NoQuorum, Unavailable
from orb.tls import Authority, Credentials, Identity
from orb.tls_renewal import STOP_SERVERS_FIRST
from orb.v1 import control_pb2 as pb
from orb.wire import to_message
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import (
    FakeCluster,
    Loopback,
    Refusal,
    a_log_line,
    a_node_view,
    a_release_view,
    a_replica_view,
    a_service_view,
    a_status,
)

NOBODY = "127.0.0.1:1"
WATCHES = 100
"""More than orbctl begins before the servers stop."""


@pytest.fixture(autouse=True)
def patience(request: pytest.FixtureRequest) -> None:
    """The slow tests have the time limits of people: they are tested here."""
    if request.node.get_closest_marker("slow") is None:
        request.getfixturevalue("patience")


def test_without_any_cluster_it_says_how_to_get_one(home: Path) -> None:
    del home
    result = CliRunner().invoke(main, ["status"])
    assert result.exit_code == 1
    assert result.stderr == (
        "error: no cluster is configured here\n  → start a local cluster with `orbctl "
        "dev`, or name one with `orbctl context add`\n"
    )


@pytest.mark.slow
def test_a_cluster_that_is_not_there_is_an_error_within_5_seconds(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_SERVERS", NOBODY)
    began = time.monotonic()
    result = orbctl("status")
    assert time.monotonic() - began < 5
    assert result.exit_code == 1
    assert f"{NOBODY}: Connection refused" in result.stderr
    assert "`orbctl dev status`" in result.stderr


@pytest.mark.parametrize("name", ["http_proxy", "https_proxy", "grpc_proxy"])
def test_a_web_proxy_is_not_asked_for_the_way_to_a_server(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.settimeout(0)
        monkeypatch.setenv(name, f"http://127.0.0.1:{proxy.getsockname()[1]}")
        assert orbctl("status").exit_code == 0
        with pytest.raises(BlockingIOError):  # nobody came
            proxy.accept()


def test_a_watch_survives_that_another_request_closes_the_connection(
    server: Loopback, certificates: dict[str, Credentials]
) -> None:
    async def watched() -> int:
        client = _client(server, certificates)
        looks = 0
        async for _ in client.watch(Query(kind="nodes")):
            looks += 1
            if looks == 2:
                break
            await client.channels._open.pop(server.address).close(None)
        await client.close()
        return looks

    assert asyncio.run(asyncio.wait_for(watched(), 60)) == 2


def test_the_log_of_a_quiet_service_is_followed_across_changes_of_the_leader(
    cluster: FakeCluster, server: Loopback, certificates: dict[str, Credentials]
) -> None:
    class Hours(SystemClock):
        """An hour passes until a server that follows the log stops."""

        def monotonic(self) -> float:
            return super().monotonic() + 3_600 * len(cluster.asked("Logs"))

    cluster.refusals.extend([Refusal(method="Logs")] * 3)
    cluster.lines = [a_log_line("at last")]

    async def followed() -> list[str]:
        client = _client(server, certificates)
        client.channels = Channels(client.context, Hours())
        try:
            query = LogQuery(environment="default", name="web", follow=True)
            return [line.text async for line in client.logs(query)]
        finally:
            await client.close()

    assert asyncio.run(followed()) == ["at last"]


@pytest.mark.slow
def test_a_slow_answer_to_a_question_is_not_called_a_possible_change(
    server: Loopback, certificates: dict[str, Credentials]
) -> None:
    server.cluster.refusals.extend([Refusal(code=grpc.StatusCode.DEADLINE_EXCEEDED)] * 50)

    async def ask() -> None:
        client = _client(server, certificates)
        try:
            await client.nodes()
        finally:
            await client.close()

    with pytest.raises(Unavailable, match=r"^the server did not answer within 5 s"):
        asyncio.run(ask())


def _client(server: Loopback, certificates: dict[str, Credentials]) -> Client:
    folder = certificates["user"].ca.parent
    return Client(Context(name="test", servers=(server.address,), certificates=folder))


def test_a_server_that_is_gone_is_passed_over(
    orbctl: Orbctl, server: Loopback, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_SERVERS", f"{NOBODY},{server.address}")
    assert orbctl("status").exit_code == 0


@pytest.mark.usefixtures("patience")
@pytest.mark.parametrize("step", [1, -1])
def test_a_server_that_is_no_member_yet_does_not_hide_a_missing_majority(
    cluster: FakeCluster, server: Loopback, certificates: dict[str, Credentials], step: int
) -> None:
    cluster.refusals.extend([Refusal(error="Unavailable", details="it waits to be added")] * 100)
    other = FakeCluster()
    other.refusals.extend([Refusal(error="NoQuorum", details="only 1 of 3")] * 100)
    member = Loopback(other, certificates["server"])
    servers, folder = (server.address, member.address)[::step], certificates["user"].ca.parent

    async def ask() -> None:
        channels = Channels(Context(name="c", servers=servers, certificates=folder), BothAsked())
        try:
            await channels.call("Get", pb.GetRequest(), pb.GetReply)
        finally:
            await channels.close()

    class BothAsked(SystemClock):
        def monotonic(self) -> float:
            return 1e6 * (max(len(cluster.refusals), len(other.refusals)) < 100)

    try:
        with pytest.raises(NoQuorum, match=r"^only 1 of 3"):
            asyncio.run(ask())
    finally:
        member.stop()


@pytest.mark.parametrize("error", ["Unavailable", "NoQuorum"])
def test_a_server_that_is_cut_off_or_no_member_yet_hides_no_other(
    orbctl: Orbctl,
    cluster: FakeCluster,
    server: Loopback,
    certificates: dict[str, Credentials],
    monkeypatch: pytest.MonkeyPatch,
    error: str,
) -> None:
    cluster.refusals.extend([Refusal(error=error, details="it waits to be added")] * 100)
    replies = [pb.ExecOutput(exit_code=3)]
    other = FakeCluster(nodes=[a_node_view("n7")], exec_replies=replies)
    member = Loopback(other, certificates["server"])
    monkeypatch.setenv("ORB_SERVERS", f"{server.address},{member.address}")
    try:
        assert orbctl("get", "nodes", "-o", "name").stdout == "n7\n"
        assert orbctl("exec", "shop.web/1", "--", "false").exit_code == 3
    finally:
        member.stop()


def test_the_leader_that_a_server_names_is_asked(
    orbctl: Orbctl,
    cluster: FakeCluster,
    certificates: dict[str, Credentials],
) -> None:
    other = FakeCluster(nodes=[a_node_view("on-the-leader")])
    leader = Loopback(other, certificates["server"])
    cluster.refusals.append(Refusal(error="NotLeader", leader=leader.address))
    try:
        assert orbctl("get", "nodes", "-o", "name").stdout == "on-the-leader\n"
    finally:
        leader.stop()


def test_a_refusal_of_the_server_is_told_with_what_to_do(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.refusals.append(
        Refusal(
            code=grpc.StatusCode.NOT_FOUND,
            error="NotFound",
            details="there is no service 'wbe'",
            remedy="did you mean 'web'?",
        )
    )
    result = orbctl("describe", "wbe")
    assert (result.exit_code, result.stdout) == (1, "")
    assert result.stderr == "error: there is no service 'wbe'\n  → did you mean 'web'?\n"


def test_a_call_that_a_stopping_server_cancels_is_repeated(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.refusals.append(Refusal(code=grpc.StatusCode.CANCELLED))
    result = orbctl("get", "nodes", "-o", "json")
    assert (result.exit_code, result.stderr, list(cluster.refusals)) == (0, "", [])


@pytest.mark.slow
def test_a_watch_outlives_a_restart_of_all_servers(
    orbctl: Orbctl, cluster: FakeCluster, server: Loopback
) -> None:
    cluster.services = [a_service_view()]
    cluster.releases = [a_release_view(2, status="rolling")]

    def restarted(after: FakeCluster) -> None:
        after.releases = [a_release_view(2)]
        stopped.set()

    def restart() -> None:
        stopped.wait()
        time.sleep(1)  # what was sent has to arrive: who never had an answer does not wait
        server.stop()
        time.sleep(PATIENCE_S + 1)
        server.start()

    stopped = threading.Event()
    cluster.steps.append(restarted)
    with ThreadPoolExecutor() as pool:
        pool.submit(restart)
        result = orbctl("rollout", "status", "shop")
    assert (result.exit_code, result.stderr) == (0, "")
    assert "done: shop is at release 2" in result.stdout


@pytest.mark.slow
def test_an_accepted_release_is_watched_after_a_restart_of_all_servers(
    orbctl: Orbctl, cluster: FakeCluster, server: Loopback
) -> None:
    """The servers stop before they have told anything about the release."""
    Path("compose.yaml").write_text("application: shop\nimage: app:v1\n")
    cluster.services = [a_service_view()]
    cluster.releases = [a_release_view(2)]
    cluster.refusals.extend([Refusal(method="Watch")] * WATCHES)

    def restart() -> None:
        while not cluster.asked("Watch"):
            time.sleep(0.01)
        server.stop()
        time.sleep(PATIENCE_S + 1)
        cluster.refusals.clear()
        server.start()

    with ThreadPoolExecutor() as pool:
        pool.submit(restart)
        result = orbctl("apply")
    assert result.exit_code == 0, result.output
    assert "done: shop is at release 2" in result.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "what"),
    [
        (("apply",), "release 2 of shop"),
        (("apply", "-o", "json"), "release 2 of shop"),
        (("drain", "n1", "-y"), "the drain of n1"),
    ],
)
def test_accepted_work_has_not_failed_because_the_servers_no_longer_answer(
    orbctl: Orbctl,
    cluster: FakeCluster,
    server: Loopback,
    monkeypatch: pytest.MonkeyPatch,
    words: tuple[str, ...],
    what: str,
) -> None:
    """`orbctl apply || orbctl undo` would take back a release that has succeeded since."""
    monkeypatch.setattr("cli.client.RETURN_S", 0.1)
    Path("compose.yaml").write_text("application: shop\nimage: app:v1\n")
    cluster.nodes = [a_node_view("n1", tasks=4), a_node_view("n2")]
    cluster.services = [a_service_view()]
    cluster.replicas = [a_replica_view(1)]
    cluster.releases = [a_release_view(2, status="rolling")]

    def stop() -> None:
        while not cluster.asked("Watch"):
            time.sleep(0.05)
        time.sleep(1)  # what was sent has to arrive
        server.stop()

    with ThreadPoolExecutor() as pool:
        pool.submit(stop)
        result = orbctl(*words)
    assert result.exit_code == 3, result.output
    assert f"error: the servers no longer answer, and the result is unknown: {what}" in (
        result.stderr
    )


@pytest.mark.slow
def test_servers_without_a_quorum_are_told_within_5_seconds(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    refusal = Refusal(error="NoQuorum", details="only 1 of 3 servers can be reached")
    cluster.refusals.extend([refusal] * 100)
    began = time.monotonic()
    result = orbctl("status")
    assert time.monotonic() - began < 5
    assert result.exit_code == 1
    assert "only 1 of 3 servers can be reached" in result.stderr
    assert "--stale" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("verb", [("status",), ("status", "--stale"), ("scale", "web=5")])
def test_servers_that_stand_still_are_told_within_4_seconds(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch, verb: tuple[str, ...]
) -> None:
    with contextlib.ExitStack() as silent:
        servers = [silent.enter_context(_a_silent_server()) for _ in range(3)]
        monkeypatch.setenv("ORB_SERVERS", ",".join(servers))
        began = time.monotonic()
        result = orbctl(*verb)
        assert time.monotonic() - began < 4
    assert result.exit_code == 1
    assert [f"  {server}: no answer within 1 s" in result.stderr for server in servers] == [
        True
    ] * 3


@pytest.mark.slow
def test_a_named_leader_that_stands_still_is_told_within_4_seconds(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    with _a_silent_server() as leader:
        cluster.refusals.extend([Refusal(error="NotLeader", leader=leader)] * 100)
        began = time.monotonic()
        result = orbctl("status")
        assert time.monotonic() - began < 4
    assert result.exit_code == 1
    assert f"the leader at {leader} does not answer from here" in result.stderr


@contextlib.contextmanager
def _a_silent_server() -> Iterator[str]:
    """One whose machine takes connections, but which does not run: as under SIGSTOP."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        yield f"127.0.0.1:{listening.getsockname()[1]}"


@pytest.mark.slow
def test_a_stranger_is_told_that_its_certificate_is_of_another_cluster(
    orbctl: Orbctl, certificates: dict[str, Credentials], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_CERTS", str(certificates["stranger"].ca.parent))
    result = orbctl("status")
    assert result.exit_code == 1
    assert "its certificate is not signed by the CA of this context" in result.stderr
    assert "check the context" in result.stderr


@pytest.mark.slow
def test_an_expired_certificate_of_a_server_is_named_with_the_remedy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As if it belonged to another cluster, people would otherwise create new ones."""
    authority = Authority.create("late")
    user = authority.issue(Identity("user", "ann"), tmp_path / "user")
    monkeypatch.setattr(tls, "LEAF_DAYS", -0.001)
    server = authority.issue(Identity("server", "s1"), tmp_path / "server")
    listening, dialling = tls.peer_contexts(server)[0], tls.peer_contexts(user)[1]

    async def main() -> tuple[Causes, str]:
        async with await asyncio.start_server(
            lambda _, writer: writer.close(), "127.0.0.1", ssl=listening
        ) as serving:
            host, port = serving.sockets[0].getsockname()
            servers, certificates = (f"{host}:{port}",), tmp_path / "user"
            context = Context(name="late", servers=servers, certificates=certificates)
            link = asyncio.open_connection(host, port, ssl=dialling)
            causes, error = await asyncio.gather(diagnose(context), link, return_exceptions=True)
            assert isinstance(causes, Causes)
            assert isinstance(error, Exception)
            return causes, cause_of(error)

    causes, told = asyncio.run(main())
    assert "its certificate has expired" in causes.message
    remedy = "renew it with `orbctl init --renew`, or check the clock"
    assert causes.remedy == f"{remedy}; {STOP_SERVERS_FIRST}"
    assert told == f"its certificate has expired: {remedy}"


@pytest.mark.slow
async def test_a_server_that_rejects_a_certificate_of_its_own_ca_is_not_called_a_stranger(
    tmp_path: Path,
) -> None:
    """It closes the connection after the handshake, as one whose clock is behind does."""
    authority = Authority.create("late")
    authority.issue(Identity("user", "ann"), tmp_path)
    listening = tls.peer_contexts(authority.issue(Identity("server", "s1"), tmp_path / "s1"))[0]
    async with await asyncio.start_server(
        lambda _, writer: writer.close(), "127.0.0.1", ssl=listening
    ) as serving:
        server = f"127.0.0.1:{serving.sockets[0].getsockname()[1]}"
        causes = await diagnose(Context(name="late", servers=(server,), certificates=tmp_path))
    assert causes == Causes(
        f"no server of the context 'late' can be reached\n  {server}: {UNTIMELY.why}",
        UNTIMELY.remedy,
    )


@pytest.mark.slow
async def test_a_server_does_not_blame_its_peer_for_its_own_expired_ca(tmp_path: Path) -> None:
    server = Authority.create("late", days=0).issue(Identity("server", "s1"), tmp_path)
    listening, dialling = tls.peer_contexts(server)
    async with await asyncio.start_server(
        lambda _, writer: writer.close(), "127.0.0.1", ssl=listening
    ) as serving:
        with pytest.raises(OSError, match="expired") as caught:
            await asyncio.open_connection(*serving.sockets[0].getsockname(), ssl=dialling)
    assert cause_of(caught.value, dialling).startswith("`ca.pem` of this server has expired")


def test_a_missing_certificate_is_named(
    orbctl: Orbctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_CERTS", str(tmp_path))
    result = orbctl("status")
    assert result.exit_code == 1
    assert f"the certificate file {tmp_path}/ca.pem does not exist" in result.stderr
    assert "set ORB_CERTS" in result.stderr


def test_a_context_of_a_deleted_cluster_can_be_removed(home: Path) -> None:
    save(Context(name="old", servers=(NOBODY,), certificates=home / "gone"))
    result = CliRunner().invoke(main, ["--context", "old", "status"])
    assert result.exit_code == 1
    assert "run `orbctl context remove old`" in result.stderr


def test_half_of_an_environment_is_a_usage_error(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("ORB_CERTS")
    result = orbctl("status")
    assert result.exit_code == 2
    assert "ORB_CERTS is not set" in result.stderr


def test_what_this_machine_refuses_is_an_error_without_a_traceback(
    orbctl: Orbctl, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (home / "file").touch()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(home / "file"))
    result = orbctl("context", "add", "x", "--server", "127.0.0.1:1", "--certs", str(home))
    assert result.exit_code in {1, 2}
    assert result.stderr.startswith("error: ")


@pytest.mark.slow
def test_a_person_whose_certificate_another_ca_has_signed_is_told_that_it_is_refused(
    orbctl: Orbctl,
    certificates: dict[str, Credentials],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    folder = tmp_path / "mixed"
    shutil.copytree(certificates["stranger"].ca.parent, folder)
    shutil.copy(certificates["user"].ca, folder)
    monkeypatch.setenv("ORB_CERTS", str(folder))
    result = orbctl("status")
    assert "it rejects the certificate of this context: another CA signed it" in result.stderr
    assert "check the context" in result.stderr


def test_a_resumed_log_tells_the_servers_where_each_task_was(
    server: Loopback, certificates: dict[str, Credentials]
) -> None:
    lagging = replace(a_log_line("early"), task="lagging")
    asked: list[tuple[bool, dict[str, int]]] = []

    class Broken(Channels):
        """Its first stream breaks after two lines."""

        async def stream(self, _method: str, request: Any, answer: Any) -> Any:
            asked.append((request.resumed, dict(request.task_since)))
            if len(asked) == 1:
                for line in (lagging, a_log_line("late", second=600)):
                    yield to_message(line, answer)
                raise Unavailable("the leader has changed")

    async def followed() -> list[str]:
        client = _client(server, certificates)
        client.channels = Broken(client.context)
        query = LogQuery(environment="default", name="web", follow=True)
        return [line.text async for line in client.logs(query)]

    assert asyncio.run(followed()) == ["early", "late"]
    assert asked == [(False, {}), (True, {"lagging": lagging.time})]


def test_status_says_that_a_cluster_needs_a_node(orbctl, cluster):
    cluster.status = a_status(nodes={"total": 0}, problems=())
    last = "Nothing can run without a node: start `orb-agent` on a machine."
    assert orbctl("status").stdout.splitlines()[-1] == last


@pytest.mark.parametrize(
    ("error", "why"),
    [
        (socket.gaierror(socket.EAI_NONAME, "not known"), "its name cannot be resolved: not known"),
        (TimeoutError(), "DNS does not find its name within 1 s"),
    ],
)
def test_dns_is_named_if_it_does_not_find_a_server(certificates, monkeypatch, error, why):
    def look_up(*_, **__):
        raise error

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    context = Context(name="c", servers=("s1:7400",), certificates=certificates["user"].ca.parent)
    assert asyncio.run(diagnose(context)) == Causes(
        f"no server of the context 'c' can be reached\n  s1:7400: {why}",
        "check the name and the DNS servers of this machine, or use /etc/hosts",
    )


def test_a_name_is_looked_up_once_and_a_lost_one_hides_no_other_remedy(
    server, tmp_path, monkeypatch
):
    def look_up(host, *more, **options):
        asked.append(host)
        if host == "gone":
            raise socket.gaierror(socket.EAI_NONAME, "not known")
        return [one for ip in ("127.0.0.2", "127.0.0.1") for one in real(ip, *more, **options)]

    asked, real, port = [], socket.getaddrinfo, server.address.rpartition(":")[2]
    Authority.create("other").issue(Identity("user", "ann"), tmp_path / "ann")
    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    monkeypatch.setattr("cli.diagnose.PROBE_S", 30)
    context = Context(name="c", servers=("gone:1", f"s1:{port}"), certificates=tmp_path / "ann")
    remedy = asyncio.run(diagnose(context)).remedy
    assert (remedy, sorted(asked)) == (CHECK_CONTEXT, ["gone", "s1"])


def test_a_link_local_server_is_tried_in_its_scope(certificates, monkeypatch):
    async def connect(ip, **_):
        tried.append(ip)
        raise ConnectionRefusedError

    tried, folder = [], certificates["user"].ca.parent
    monkeypatch.setattr(asyncio, "open_connection", connect)
    monkeypatch.setattr("cli.diagnose.PROBE_S", 30)
    asyncio.run(diagnose(Context(name="c", servers=("[fe80::1%1]:1",), certificates=folder)))
    assert tried == ["fe80::1%1"]
