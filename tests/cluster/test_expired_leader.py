"""The cluster stays usable when only the certificate of its leader expires."""

import asyncio
import datetime as dt

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from orb.certificate_files import certificate_pem, read_ca_key, read_certificate
from orb.clock import SystemClock
from orb.tls import Credentials
from tests.cluster.harness import a_cluster, patiently
from tests.cluster.test_workloads import nodes_ready

pytestmark = pytest.mark.slow

VALID_S = 20
"""A server must find the certificate before it ends, and looks every ten seconds."""


def shorten(cluster, name, valid_s=VALID_S):
    path = Credentials.in_directory(cluster.folder / "certs" / name).certificate
    old = read_certificate(path)
    end = dt.datetime.fromtimestamp(SystemClock().now() / 1000 + valid_s, dt.UTC)
    new = x509.CertificateBuilder(
        old.issuer, old.subject, old.public_key(), 1, extensions=[*old.extensions]
    )
    new = new.not_valid_before(old.not_valid_before_utc).not_valid_after(end)
    cluster.authority.save(cluster.folder / "ca")
    key = read_ca_key(cluster.folder / "ca" / "ca-key.pem")
    path.write_bytes(certificate_pem(new.sign(key, SHA256())))


@pytest.mark.long
def test_another_server_leads_and_new_agents_connect(tmp_path):
    async def story(cluster):
        cluster.start_agent("n1", "--runtime=process")
        async with cluster.client() as client:
            await nodes_ready(client, 1)
        first = await cluster.leader()
        shorten(cluster, first)

        async def is_replaced():
            return await cluster.leader() != first

        await patiently(is_replaced, 4 * VALID_S)
        cluster.start_agent("n2", "--runtime=process")
        async with cluster.client() as client:
            await nodes_ready(client, 2)

    with a_cluster(tmp_path) as cluster:
        asyncio.run(story(cluster))


async def test_status_names_the_expired_certificate_of_a_server_that_has_restarted(tmp_path):
    async def says(problem):
        async with cluster.client("s1", "s2") as client:
            return list((await client.status()).problems) == [problem]

    with a_cluster(tmp_path) as cluster:
        await patiently(cluster.leader)
        await cluster.digests_agree()
        cluster.kill("s3")
        shorten(cluster, "s3", -1)
        cluster.start("s3")
        expired = (
            "server s3 cannot be reached: its certificate has expired: renew it with "
            "`orbctl init --renew`, or check the clock"
        )
        await patiently(lambda: says(expired))
        cluster.kill("s3")
        await patiently(lambda: says("server s3 does not answer"))
