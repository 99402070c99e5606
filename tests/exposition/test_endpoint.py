"""What monitoring systems read from a whole server."""

import json
import socket
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import pytest

from controlplane.exposition import discovery
from controlplane.exposition.discovery import find_with, reached_at
from controlplane.state import indexes
from orb.clock import SystemClock
from orb.config_kinds import Address
from orb.ids import NodeName, ServerName, ServiceKey
from orb.routes import LATENCY_BOUNDS_MS, Traffic
from orb.spec import ContainerSpec, TaskSpec
from orb.tls import Credentials
from orb.work import BoundPort
from tests.api.test_service import apply_request
from tests.exposition.test_web import ask, head
from tests.factories import a_service, a_service_spec, a_state_with, a_task
from tests.serving import Agent, Serving, accepted, serve, serving, until


async def address_of(served: Serving) -> Address:
    endpoint = served.server._endpoint
    await until(lambda: endpoint.address is not None)
    assert endpoint.address is not None
    return endpoint.address


async def read(address: Address, path: str) -> tuple[int, str]:
    before, body = await ask(address, head(f"GET {path} HTTP/1.1", "Host: a"))
    return int(before.split()[1]), body.decode()


def samples(text: str) -> dict[str, float]:
    lines = [line.rpartition(" ") for line in text.splitlines() if not line.startswith("#")]
    return {name: float(value) for name, _, value in lines}


def test_the_leader_tells_of_the_cluster(tmp_path: Path) -> None:
    async def story(served: Serving) -> dict[str, float]:
        await served.control().Apply(apply_request(), timeout=10)
        agent = Agent(served)
        await agent.connect()
        while len(agent.desired) < 2:
            await agent.assignments()
        await agent.run_all()
        await until(lambda: all(task.ready for task in served.state.tasks.values()))
        web = ServiceKey("default", "shop", "web")
        buckets = [0] * (len(LATENCY_BOUNDS_MS) + 1)
        buckets[LATENCY_BOUNDS_MS.index(30)] = 3
        buckets[-1] = 1
        counted = Traffic(service=web, revision=1, requests=4, errors=1, latency_ms=tuple(buckets))
        served.server._leader.measured([counted, counted], SystemClock().now(), NodeName("n1"))
        waiting = Traffic(service=web, revision=1, sessions=7)
        served.server._leader.measured([waiting], SystemClock().now(), NodeName("n1"))
        status, text = await read(await address_of(served), "/metrics")
        assert status == 200
        return samples(text)

    found = serve(tmp_path, story)
    web = 'environment="default",app="shop",service="web"'
    duration = f"orb_service_request_duration_seconds_bucket{{{web}"
    expected = {
        "orb_raft_leader_known": 1,
        "orb_raft_is_leader": 1,
        'orb_raft_leader_info{leader="s1"}': 1,
        'orb_nodes{status="ready"}': 1,
        'orb_nodes{status="down"}': 0,
        'orb_node_up{node="n1"}': 1,
        'orb_node_runtime_up{node="n1"}': 1,
        'orb_app_release_failed{environment="default",app="shop"}': 0,
        'orb_node_tasks{node="n1"}': 2,
        'orb_tasks{state="running"}': 2,
        f"orb_service_desired_replicas{{{web}}}": 2,
        f"orb_service_ready_replicas{{{web}}}": 2,
        f'orb_service_requests_total{{{web},revision="1"}}': 8,
        f'orb_service_errors_total{{{web},revision="1"}}': 2,
        f'orb_service_open_requests{{{web},revision="1"}}': 7,
        f'{duration},revision="1",le="0.02"}}': 0,
        f'{duration},revision="1",le="0.05"}}': 6,
        f'{duration},revision="1",le="10.0"}}': 6,
        f'{duration},revision="1",le="+Inf"}}': 8,
        f'orb_replica_restarts_total{{{web},replica="1"}}': 0,
        'orb_certificate_renewal_due{kind="node",name="n1"}': 0,
        "orb_exposition_omitted_series": 0,
    }
    assert {name: found.get(name) for name in expected} == expected


def test_health_and_discovery(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[tuple[int, str]]:
        address = await address_of(served)
        await until(lambda: served.server._leader.leads)
        found = [await read(address, path) for path in ("/healthz", "/readyz", "/sd/tasks", "/x")]
        return [*found, await read(address, "/sd"), (address.port, "")]

    *found, sd, (port, _) = serve(tmp_path, story)
    assert found == [
        (200, "ok\n"),
        (200, "ok\n"),
        (200, "[]"),
        (404, "there are /metrics, /sd, /sd/tasks, /healthz, /readyz\n"),
    ]
    target = {"targets": [f"127.0.0.1:{port}"], "labels": {"server": "s1"}}
    assert (sd[0], json.loads(sd[1])) == (200, [target])


def test_a_server_lists_no_tasks_before_it_has_applied_its_log(tmp_path: Path) -> None:
    async def first(served: Serving) -> None:
        await accepted(served.control().Apply, apply_request())

    async def second(served: Serving) -> list[int]:
        endpoint, request = served.server._endpoint, cast("Any", None)
        early = await endpoint._tasks(request)  # the server has had no turn yet
        await until(lambda: served.server._leader.leads)
        return [early.status, (await endpoint._tasks(request)).status]

    serve(tmp_path, first, data=tmp_path / "data")
    assert serve(tmp_path, second, data=tmp_path / "data") == [503, 200]


async def test_several_servers_of_a_machine_find_each_other(tmp_path: Path) -> None:
    with socket.socket() as taken:  # as the first server of a machine does
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            taken.bind(("127.0.0.1", 7402))
            taken.listen()
        except OSError:
            pass  # it is taken already
        async with serving(tmp_path, None, "--metrics-listen=127.0.0.1:7402") as served:
            credentials = Credentials.in_directory(tmp_path / "server")
            mine = await address_of(served)
            told = await find_with(credentials)(f"127.0.0.1:{served.port}")
    assert mine.port != 7402
    assert told == mine


async def test_a_mistyped_address_for_metrics_does_not_end_the_server(tmp_path: Path) -> None:
    async with serving(tmp_path, None, "--metrics-listen=127.0..1:7402") as served:
        await served.control().Apply(apply_request(), timeout=10)
        assert served.server._endpoint.address is None


def test_a_server_that_only_its_own_machine_reaches_is_no_target_elsewhere() -> None:
    local, everywhere = Address("127.0.0.1", 7402), Address("0.0.0.0", 7402)  # noqa: S104 - told
    assert reached_at("10.0.0.2:7400", local) is None
    assert reached_at("127.0.0.1:7400", local) == local
    assert reached_at("10.0.0.2:7400", everywhere) == Address("10.0.0.2", 7402)
    assert reached_at("10.0.0.2:7400", Address("10.9.0.2", 80)) == Address("10.9.0.2", 80)


async def test_a_server_lists_itself_where_it_is_asked() -> None:
    """With the default settings of a real cluster, each answers only its own machine."""
    local = Address("127.0.0.1", 7402)
    addresses = {ServerName("s1"): "10.0.0.1:7400", ServerName("s2"): "10.0.0.2:7400"}

    async def find(_: str) -> Address:
        return local

    found = json.loads(await discovery.servers(addresses, "s1", local, find))

    assert found == [{"targets": ["127.0.0.1:7402"], "labels": {"server": "s1"}}]


def test_ready_tasks_are_targets_by_each_of_their_tcp_ports() -> None:
    ports = (
        BoundPort(container=9100, host=20_001, address="10.0.0.5"),
        BoundPort(container=53, host=20_002, address="10.0.0.5", protocol="udp"),
    )
    container = ContainerSpec(image="a", labels={"metrics": "9100", "com.example/x-y": "1"})
    service = a_service(spec=a_service_spec(task=TaskSpec(container=container)))
    ready = replace(a_task(1, "web/1", node="n1"), ports=ports)
    starting = replace(a_task(2, "web/2", node="n1", ready=False), ports=ports)
    found = json.loads("".join(discovery.tasks(a_state_with(service, ready, starting))))
    assert found == [
        {
            "targets": ["10.0.0.5:20001"],
            "labels": {
                "__meta_orb_label_metrics": "9100",
                "__meta_orb_label_com_example_x_y": "1",
                "__meta_orb_environment": "default",
                "__meta_orb_app": "shop",
                "__meta_orb_service": "web",
                "__meta_orb_replica": "1",
                "__meta_orb_node": "n1",
                "__meta_orb_port": "9100",
            },
        }
    ]


def test_a_port_with_several_publications_is_one_target_that_others_reach() -> None:
    published = (("127.0.0.1", 8080), ("10.0.0.5", 8081), ("10.0.0.5", 8082))
    ports = tuple(BoundPort(container=80, host=host, address=at) for at, host in published)
    state = a_state_with(a_service(), replace(a_task(1, "web/1", node="n1"), ports=ports))
    found = json.loads("".join(discovery.tasks(state)))
    assert [one["targets"] for one in found] == [["10.0.0.5:8081"]]


def test_the_list_of_targets_is_finished_although_a_task_is_deleted_meanwhile() -> None:
    ports = tuple(BoundPort(container=n, host=20_000 + n, address="10.0.0.5") for n in (80, 81))
    service, task = a_service(), replace(a_task(1, "web/1", node="n1"), ports=ports)
    state, text = a_state_with(service, task), ""
    for piece in discovery.tasks(state):
        text += piece
        if "targets" in piece and state.tasks:
            indexes.drop_service(state, service)
            indexes.drop_task(state, task)
    assert [one["targets"] for one in json.loads(text)] == [["10.0.0.5:20080"], ["10.0.0.5:20081"]]


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("homepage.widget.key", "hunter2", "***"),
        ("homepage.widget.password", "hunter2", "***"),
        ("traefik.http.middlewares.admin.basicauth.users", "ann:$apr1$x$y", "***"),
        ("traefik.http.middlewares.a.headers.customrequestheaders.Authorization", "Basic x", "***"),
        ("ofelia.job-exec.dump.command", "mysqldump -phunter2 shop", "mysqldump -p*** shop"),
        ("backup.url", "postgres://ann:hunter2@db/shop", "postgres://ann:***@db/shop"),
        ("prometheus.io/path", "/actuator/prometheus", "/actuator/prometheus"),
        ("org.opencontainers.image.authors", "Ann", "Ann"),
    ],
)
def test_passwords_in_labels_are_hidden(name: str, value: str, shown: str) -> None:
    container = ContainerSpec(image="a", labels={name: value})
    service = a_service(spec=a_service_spec(task=TaskSpec(container=container)))
    ports = (BoundPort(container=80, host=20_001, address="10.0.0.5"),)
    state = a_state_with(service, replace(a_task(1, "web/1", node="n1"), ports=ports))
    (found,) = json.loads("".join(discovery.tasks(state)))
    assert [text for key, text in found["labels"].items() if "_label_" in key] == [shown]
