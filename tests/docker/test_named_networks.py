"""Networks with a `name`: they keep their settings while they are used, and may be `internal`."""

import os
from dataclasses import replace
from pathlib import Path

import docker
import pytest

from agent.runtime.containers.body import Owner
from agent.runtime.containers.runtime import DockerRuntime
from orb.ids import TaskId
from orb.work import Assignment
from tests.cluster.harness import patiently
from tests.docker.engines import HOST
from tests.docker.test_compose_keys import assignment
from tests.docker.test_networks import NETWORK, a_lab
from tests.manifest.loading import loaded

pytestmark = pytest.mark.docker

MTU = "com.docker.network.driver.mtu"
REMEDY = (
    "give it another `name`, or the same settings in all apps that use it, run "
    "`orbctl down APP -e ENV` for "
    "them and apply them again"
)


def subnet(number: int, more: str = "") -> str:
    return f"ipam: {{config: [{{subnet: 10.231.{number}.0/24, {more}}}]}}"


def a_task(folder: Path, name: str, settings: str, number: int, app: str = "shop") -> Assignment:
    text = (
        "services: {web: {image: 'orb-example:1', command: [sleep, '600'], networks: [back]}}\n"
        f"networks: {{back: {{name: {name}, {settings}}}}}"
    )
    task = assignment(loaded(folder, text).app.services[0], number)
    return replace(task, replica=task.replica._replace(app=app))


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(
    ("before", "after", "app", "difference"),
    [
        (subnet(8), subnet(9), "shop", "it lacks the subnet 10.231.9.0/24"),
        (subnet(8), subnet(8, "gateway: 10.231.8.9"), "shop", "it lacks the gateway 10.231.8.9"),
        (
            subnet(8),
            subnet(8, "ip_range: 10.231.8.128/25"),
            "shop",
            "it lacks the `ip_range` 10.231.8.128/25",
        ),
        ("", "internal: true", "blog", "it is not `internal`"),
        ("internal: true", "", "shop", "it is `internal`"),
        ("", f"driver_opts: {{{MTU}: 1400}}", "shop", f"its option {MTU} differs"),
        (f"driver_opts: {{{MTU}: 1400}}", "", "shop", f"its option {MTU} differs"),
        (f"driver_opts: {{{MTU}: 1400}}, internal: true, {subnet(8)}", "", "blog", ""),
        (subnet(8, "gateway: 10.231.8.9"), subnet(8, "gateway: 10.231.8.9"), "shop", ""),
        ("", "labels: {team: blue}", "shop", ""),
    ],
)
async def test_tasks_and_their_node_name_the_settings_that_do_not_apply(
    tmp_path: Path, cluster: str, *, before: str, after: str, app: str, difference: str
) -> None:
    said = difference and f"the network {cluster} differs from the file ({difference}): {REMEDY}"
    runtime, later = (DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1") for _ in range(2))
    try:
        await runtime.start(a_task(tmp_path, cluster, before, 1))
        await runtime.start(a_task(tmp_path, cluster, after, 2, app))

        found = {one.task: (one.running, one.remark) for one in await later.list()}
        assert found == {1: (True, ""), 2: (True, said)}
        assert later.trouble == (said and f"for {app}.web, {said}")

        for number in (1, 2):
            await later.remove(TaskId(number))
        await later.start(a_task(tmp_path, cluster, after, 3, app))
        assert ([one.remark for one in await later.list()], later.trouble) == ([""], "")
    finally:
        await runtime.close()
        await later.close()


async def test_the_remedy_for_a_network_of_somebody_else_is_another_one(
    tmp_path: Path, engine: docker.DockerClient, cluster: str
) -> None:
    network = engine.networks.create(cluster)
    runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
    try:
        running = await runtime.start(a_task(tmp_path, cluster, "internal: true", 1))
        await runtime.remove(TaskId(1))
    finally:
        await runtime.close()
        network.remove()

    assert running.remark == (
        f"the network {cluster} differs from the file (it is not `internal`): Orb has not created "
        "it, so give it another `name`, or declare it as `external`"
    )


CLOSED = """
name: shop
x-here: &here
  image: orb-example:1
  command: [sh, -c, "echo ok > /tmp/index.html; exec httpd -f -p 5432 -h /tmp"]
  networks: [back]
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.name == n1]}, update_config: {monitor: 0s}}
services:
  web: {<<: *here, environment: {RELEASE: first}}
  db: {<<: *here}
networks: {back: {name: back, internal: true}}
"""


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0, reason="addresses of services need root")
@pytest.mark.parametrize("mesh", ["vxlan", "off"])
async def test_services_find_each_other_on_an_internal_one_also_if_it_is_older_than_the_mesh(
    tmp_path: Path, engine: docker.DockerClient, monkeypatch: pytest.MonkeyPatch, mesh: str
) -> None:
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", NETWORK)
    monkeypatch.setenv("ORB_SERVER_MESH", mesh)
    path = tmp_path / "compose.yaml"
    async with a_lab(tmp_path, engine) as lab:

        async def reached() -> bool:
            calls = (("web/1", "db:5432"), ("db/1", "web:5432"))
            return [await lab.get(*call) for call in calls] == ["ok", "ok"]

        async def apply(text: str) -> None:
            path.write_text(text)
            code, said = await lab.cluster.orbctl("apply", "-f", str(path), "--timeout=90")
            assert code == 0, said

            async def is_replaced() -> bool:
                return len(lab.engine.running()) == 2

            await patiently(is_replaced)
            await patiently(reached)

        async def has_mesh() -> bool:
            return "vxlan" in (await lab.cluster.orbctl("describe", "node", "n1"))[1]

        await apply(CLOSED)
        if mesh == "off":
            monkeypatch.setenv("ORB_SERVER_MESH", "vxlan")
            assert lab.cluster.terminate("s1") == 0
            lab.cluster.start("s1")
            await patiently(has_mesh)
            await apply(CLOSED.replace("first", "second"))


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0, reason="addresses of services need root")
async def test_status_names_the_services_that_stay_behind_after_the_mesh_is_turned_off(
    tmp_path: Path, engine: docker.DockerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", NETWORK)
    monkeypatch.setenv("ORB_SERVER_MESH", "vxlan")
    path = tmp_path / "compose.yaml"
    said = (
        "containers of shop.db are cut off from newer ones on the internal network back: run "
        "`orbctl restart shop -e default`"
    )
    async with a_lab(tmp_path, engine) as lab:

        async def run(*words: str) -> str:
            return " ".join((await lab.cluster.orbctl(*words))[1].split())

        async def is_off() -> bool:
            return "vxlan" not in await run("describe", "node", "n1")

        async def is_told() -> bool:
            return said in await run("status")

        async def is_well() -> bool:
            return "No problems" in await run("status") and len(lab.engine.running()) == 2

        path.write_text(CLOSED)
        await run("apply", "-f", str(path), "--timeout=90")
        monkeypatch.setenv("ORB_SERVER_MESH", "off")
        assert lab.cluster.terminate("s1") == 0
        lab.cluster.start("s1")
        await patiently(is_off)
        await patiently(is_well)

        path.write_text(CLOSED.replace("first", "second"))
        await run("apply", "-f", str(path), "--timeout=90")
        await patiently(is_told)

        await run("restart", "shop")
        await patiently(is_well)
        assert await lab.get("web/1", "db:5432") == "ok"
