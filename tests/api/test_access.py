"""Who may use the control API of a real server."""

import asyncio
import socket
from pathlib import Path
from typing import Any

import grpc
import pytest

from orb.clock import SystemClock
from orb.ids import Millis
from orb.v1 import control_pb2 as pb
from orb.v1 import server_pb2
from orb.v1.control_pb2_grpc import ControlStub
from orb.v1.server_pb2_grpc import ServersStub
from tests.api.test_service import told
from tests.serving import Serving, accepted, serve, until


async def to_its_end(call: Any) -> None:
    while await call.read() is not grpc.aio.EOF:
        pass


def test_a_person_whose_access_is_withdrawn_is_refused_and_loses_open_calls(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        ann, asked = served.control("user:ann"), pb.GetRequest(kind=pb.KIND_STATUS)
        watching = ann.Watch(asked)
        assert (await watching.read()).HasField("status")
        reply = await served.control().ForgetUser(pb.ForgetUserRequest(user="ann"), timeout=10)
        assert reply.seen
        how = "`orbctl init --renew --user ann` on the machine with the cluster's CA"
        refused = (
            "Denied",
            "user:ann may not read here: this certificate was withdrawn with `forget`",
            f"{how} creates a new one",
        )
        with pytest.raises(grpc.aio.AioRpcError) as ended:
            await to_its_end(watching)
        assert told(ended.value) == refused
        with pytest.raises(grpc.aio.AioRpcError) as again:
            await ann.Get(asked, timeout=10)
        assert told(again.value) == refused
        assert await served.control("user:bob").Get(asked, timeout=10)

    serve(tmp_path, story)


def test_only_current_servers_may_control_the_cluster_and_copy_metrics(tmp_path: Path) -> None:
    async def story(served: Serving, place: str) -> list[object]:
        people, channel = served.control(), served.channel("server:s2")

        async def asked() -> list[object]:
            change = pb.SetTrustRequest(environment="prod")
            calls = [
                ControlStub(channel).SetTrust(change, timeout=10),
                ServersStub(channel).FindMetrics(server_pb2.FindMetricsRequest(), timeout=10),
            ]
            found = await asyncio.gather(*calls, return_exceptions=True)
            return [
                told(one) if isinstance(one, grpc.aio.AioRpcError) else type(one) for one in found
            ]

        await until(lambda: served.server._log.status().leader is not None)
        found = [await asked()]
        new = pb.AddServerRequest(name="s2", peer_address=place, client_address=place)
        await accepted(people.AddServer, new)
        found.append(await asked())
        await accepted(people.RemoveServer, pb.RemoveServerRequest(name="s2"))
        return [*found, await asked()]

    with socket.socket() as silent:  # refuses connections, because s2 does not run
        silent.bind(("127.0.0.1", 0))
        place = f"127.0.0.1:{silent.getsockname()[1]}"
        found = serve(tmp_path, lambda served: story(served, place), data=tmp_path / "data")
    refused = [
        (
            "Denied",
            f"server:s2 may not {verb} here: s2 is not a server of this cluster",
            "use a certificate of the kind `user:<name>`",
        )
        for verb in ("change", "read")
    ]
    assert found == [refused, [pb.SetTrustReply, server_pb2.MetricsAddress], refused]


def test_a_new_server_of_the_same_name_does_not_renew_the_access_of_a_removed_one(
    tmp_path: Path,
) -> None:
    async def story(served: Serving, place: str) -> None:
        people, asked = served.control(), pb.GetRequest(kind=pb.KIND_STATUS)
        stolen = ControlStub(served.channel("server:s2"))
        new = pb.AddServerRequest(name="s2", peer_address=place, client_address=place)
        await accepted(people.AddServer, new)
        assert await stolen.Get(asked, timeout=10)
        served.state.latest = Millis(SystemClock().now() + 2_000)  # the certificate is older
        await accepted(people.RemoveServer, pb.RemoveServerRequest(name="s2"))
        await accepted(people.AddServer, new)
        with pytest.raises(grpc.aio.AioRpcError, match="a server of that name was removed"):
            await stolen.Get(asked, timeout=10)

    with socket.socket() as silent:  # refuses connections, because s2 does not run
        silent.bind(("127.0.0.1", 0))
        place = f"127.0.0.1:{silent.getsockname()[1]}"
        serve(tmp_path, lambda served: story(served, place), data=tmp_path / "data")


def test_nobody_is_asked_to_renew_a_withdrawn_certificate(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[list[str]]:
        def watched() -> list[str]:
            return sorted(served.server._reading._look(None).ends)

        await served.control("user:ann").Get(pb.GetRequest(kind=pb.KIND_STATUS), timeout=10)
        before = watched()
        await served.control().ForgetUser(pb.ForgetUserRequest(user="ann"), timeout=10)
        return [before, watched()]

    own = ["server s1", "the cluster's CA"]
    assert serve(tmp_path, story) == [[*own, "user ann"], own]
