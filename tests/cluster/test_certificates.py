"""Certificates of host names on the whole way: a rule, a directory or the cluster's own authority,
the proxies of all nodes, and a browser that believes them."""

import asyncio
import http.client
import os
import secrets
import socket
import ssl
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from cli.client import Client
from cli.queries import Query
from orb import pem
from orb.clock import SystemClock
from orb.cluster import CertificateView
from orb.contents import SecretSpec, digest_of
from orb.spec import AppSpec, ContainerSpec, Port, ServiceSpec, TaskSpec
from orb.traffic import Ingress
from tests.certificates.fake_acme import PREFIX, FakeDirectory, fetched_at, serve
from tests.cluster.harness import SERVERS, Cluster, a_cluster, patiently
from tests.cluster.test_workloads import nodes_ready

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="ports 80 and 443 need root"),
]

HOST = "shop.example.com"
BLOCK = f"127.{secrets.randbelow(200) + 20}.{secrets.randbelow(250)}"
"""Several of these tests may run at once."""
NODES = {f"n{number}": f"{BLOCK}.{number}" for number in (1, 2)}


def shop(*hosts: str) -> AppSpec:
    """A service of HTTP in a process."""
    command = ("sh", "-c", "exec python3 -m http.server $PORT --bind 127.0.0.1")
    task = TaskSpec(
        container=ContainerSpec(image="app:v1", command=command), ports=(Port(target=80),)
    )
    ingress = tuple(Ingress(host=host) for host in hosts)
    return AppSpec(name="shop", services=(ServiceSpec(name="web", task=task, ingress=ingress),))


def start_agents(cluster: Cluster) -> None:
    for name, address in NODES.items():
        cluster.start_agent(name, "--runtime=process", f"--proxy-address={address}")


def https(node: str, ca: bytes, host: str = HOST) -> tuple[int, bytes]:
    """The status of a request by SNI to a node, and the certificate that was shown; whoever does
    not trust it gets an error."""
    context = ssl.create_default_context(cadata=ca.decode())
    connection = http.client.HTTPSConnection(host, 443, timeout=5, context=context)
    connection._create_connection = lambda *_, **__: _connected(node, 443)  # type: ignore[attr-defined]  # the DNS of this test
    try:
        connection.request("GET", "/", headers={"Host": host})
        shown = connection.sock.getpeercert(binary_form=True)
        return connection.getresponse().status, shown or b""
    finally:
        connection.close()


def plain(node: str, path: str = "/", host: str = HOST) -> tuple[int, bytes, str]:
    """Status, body and where to go instead."""
    connection = http.client.HTTPConnection(NODES[node], 80, timeout=5)
    try:
        connection.request("GET", path, headers={"Host": host})
        answer = connection.getresponse()
        return answer.status, answer.read(), answer.getheader("Location", "")
    finally:
        connection.close()


def _connected(node: str, port: int) -> socket.socket:
    return socket.create_connection((NODES[node], port), 5)


async def until_https(node: str, ca: bytes, host: str = HOST) -> bytes:
    """What a node shows for the host, once it answers."""

    async def look() -> bytes:
        try:
            status, shown = await asyncio.to_thread(https, node, ca, host)
        except OSError:
            return b""
        return shown if status == 200 else b""

    return await patiently(look)


async def certificate(client: Client, state: str, host: str = HOST) -> CertificateView:
    async def look() -> CertificateView | None:
        views = await client.get(Query(kind="certificates", name=host))
        found = [view for view in views if isinstance(view, CertificateView)]
        return found[0] if found and found[0].state == state else None

    view = await patiently(look)
    assert view is not None
    return view


async def agreed_on_the_directory(client: Client) -> None:
    async def look() -> bool:
        events = await client.get(Query(kind="events"))
        return any(getattr(event, "kind", "") == "certificate.issuer" for event in events)

    await patiently(look)


async def serving_plainly(host: str = HOST) -> None:
    async def look() -> bool:
        try:
            return all(plain(node, host=host)[0] == 200 for node in NODES)
        except OSError:
            return False

    await patiently(look)


async def deleted(client: Client) -> None:
    """Leave no process behind."""
    await client.delete("default", "shop")

    async def look() -> bool:
        return not await client.replicas(Query(kind="replicas"))

    await patiently(look)


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeDirectory]:
    """A directory that all servers are told of; the host leads to the first node."""
    folder = tmp_path / "acme"
    folder.mkdir()
    with serve(folder, fetched_at({HOST: (NODES["n1"], 80)})) as found:
        monkeypatch.setenv("ORB_SERVER_ACME_DIRECTORY", found.directory)
        monkeypatch.setenv("ORB_SERVER_ACME_CA", str(folder / "ca.pem"))
        monkeypatch.setenv("ORB_SERVER_ACME_EMAIL", "ops@example.com")
        yield found


async def test_without_a_directory_the_clusters_own_authority_signs(tmp_path: Path) -> None:
    with a_cluster(tmp_path, ("s1",)) as cluster:
        start_agents(cluster)
        async with cluster.client() as client:
            made = await patiently(lambda: client.apply("default", shop(HOST)))
            assert made.changes[-1].startswith(
                f"{HOST}: certificate by the cluster's own authority"
            )
            await certificate(client, "valid")
            code, ca = await cluster.orbctl("certificate", "authority")
            assert code == 0
            shown = {await until_https(node, ca.encode()) for node in NODES}
            assert len(shown) == 1, "every node shows the same"
            assert plain("n2")[0] == 200, "no redirect to a certificate that browsers reject"
            assert (await client.status()).problems == ()
            assert "PRIVATE" not in ca
            await deleted(client)


@pytest.mark.long
async def test_a_directory_signs_after_fetching_the_proof_from_a_node_and_again_in_time(
    tmp_path: Path, directory: FakeDirectory
) -> None:
    directory.days = 30 / 86_400
    with a_cluster(tmp_path, ("s1",)) as cluster:
        start_agents(cluster)
        async with cluster.client() as client:
            await agreed_on_the_directory(client)
            made = await patiently(lambda: client.apply("default", shop(HOST)))
            assert made.changes[-1] == f"{HOST}: certificate by {directory.directory}"
            ca = pem.certificates_of(directory.authority)
            first = await until_https("n2", ca)
            assert [host for host, _ in directory.fetched][:1] == [HOST]
            thumbprint = directory.fetched[0][1].partition(".")[2]
            assert plain("n2", f"{PREFIX}other")[:2] == (200, f"other.{thumbprint}".encode())
            assert plain("n2", f"{PREFIX}a/b")[0] == 404, "the service answers"

            async def renewed() -> bool:
                return all([await until_https(node, ca) != first for node in NODES])

            await patiently(renewed)
            assert len(directory.accounts) == 1
            await deleted(client)


async def test_a_directory_that_refuses_is_told_and_the_host_answers_without_tls(
    tmp_path: Path, directory: FakeDirectory
) -> None:
    directory.bad.refuse[HOST] = "the name is on a list"
    with a_cluster(tmp_path, ("s1",)) as cluster:
        start_agents(cluster)
        async with cluster.client() as client:
            await patiently(lambda: client.apply("default", shop(HOST)))
            view = await certificate(client, "failed")
            why = f"localhost:{directory.base.rpartition(':')[2]} refuses: the name is on a list"
            assert (view.source, view.message) == (directory.directory, why)
            told = f"{HOST} has no certificate and answers without TLS: {why}"
            assert told in (await client.status()).problems
            await serving_plainly()
            _, described = await cluster.orbctl("describe", "shop.web")
            assert told in " ".join(described.split())
            await deleted(client)


async def test_a_change_from_a_secret_to_a_directory_keeps_https_meanwhile(
    tmp_path: Path, directory: FakeDirectory
) -> None:
    directory.bad.refuse[HOST] = "the name is on a list"
    bought, _ = pem.issue(directory.authority, HOST, SystemClock().now())
    ca, auto = pem.certificates_of(directory.authority), shop(HOST)
    web = replace(auto.services[0], ingress=(Ingress(host=HOST, tls="cert"),))
    secret = SecretSpec(name="cert", digest=digest_of(bought))
    named = replace(auto, services=(web,), secrets=(secret,))
    with a_cluster(tmp_path, ("s1",)) as cluster:
        start_agents(cluster)
        async with cluster.client() as client:
            await agreed_on_the_directory(client)
            await patiently(lambda: client.apply("default", named, contents=[bought]))
            before = await until_https("n1", ca)
            await client.apply("default", auto)

            async def answers_challenges() -> bool:
                return (await asyncio.to_thread(plain, "n1", f"{PREFIX}token"))[0] == 200

            await patiently(answers_challenges)
            assert await asyncio.to_thread(https, "n1", ca) == (200, before)
            await deleted(client)


async def test_the_leader_dies_while_the_proof_is_fetched_and_the_next_one_has_it(
    tmp_path: Path, directory: FakeDirectory
) -> None:
    with a_cluster(tmp_path, SERVERS) as cluster:
        start_agents(cluster)
        async with cluster.client() as client:
            await nodes_ready(client, len(NODES))  # the directory asks n1, which may join last
            leader = await cluster.leader()
            fetch = directory.fetch
            assert fetch is not None

            def kill_and_fetch(host: str, path: str) -> str:
                if leader in cluster.processes:
                    cluster.kill(leader)
                return fetch(host, path)

            directory.fetch = kill_and_fetch
            await patiently(lambda: client.apply("default", shop(HOST)))
            await until_https("n1", pem.certificates_of(directory.authority))
            assert leader not in cluster.processes
            assert directory.issued == [HOST]
            assert len(directory.accounts) == 1
            await deleted(client)


async def test_servers_with_different_directories_keep_the_one_that_was_agreed_on(
    tmp_path: Path, directory: FakeDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    with a_cluster(tmp_path, SERVERS) as cluster:
        async with cluster.client() as client:
            await agreed_on_the_directory(client)

            async def told() -> str:
                problems = (await client.status()).problems
                return next((one for one in problems if "acme-directory" in one), "")

            async def issuers() -> list[str]:
                events = await client.get(Query(kind="events"))
                found = [one for one in events if getattr(one, "kind", "") == "certificate.issuer"]
                return [getattr(one, "message", "") for one in found]

            assert await told() == ""
            monkeypatch.setenv("ORB_SERVER_ACME_DIRECTORY", "https://localhost:1/other")
            for name in SERVERS:
                assert len(await patiently(issuers)) == 1
                cluster.terminate(name)
                cluster.start(name)
                if name != SERVERS[-1]:
                    assert f"{directory.directory} on " in await patiently(told)

            async def changed() -> bool:
                return len(await issuers()) == 2 and not await told()

            await patiently(changed)
