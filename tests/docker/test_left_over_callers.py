"""Containers that run on without their agent, and the addresses that their node does not know."""

import pytest

from tests.cluster.harness import patiently
from tests.docker.conftest import saved
from tests.docker.machines import fleet, start_agent

pytestmark = [pytest.mark.docker, pytest.mark.soak, pytest.mark.timeout(900, func_only=True)]

SERVICE = """
  {name}:
    image: orb-example:1
    init: true
    command: [sh, -c, "echo {app} >/tmp/index.html; exec httpd -f -p 5432 -h /tmp"]
    expose: [5432]
    labels: {{role: {app}-{name}}}
    deploy: {{placement: {{constraints: [node.hostname == {node}]}}}}
"""


async def apply(cluster, folder, app, **nodes):
    manifest = folder / f"{app}.yaml"
    services = (SERVICE.format(app=app, name=name, node=node) for name, node in nodes.items())
    manifest.write_text(f"name: {app}\nservices:{''.join(services)}")
    code, said = await cluster.orbctl("apply", "-f", str(manifest))
    assert code == 0, said


async def until_nodes(cluster, *wanted):
    async def is_so():
        async with cluster.client() as client:
            return sorted(node.state for node in await client.nodes()) == sorted(wanted)

    await cluster.leader()
    await patiently(is_so, 120, 0.5)


def inside(machine, role, *words):
    container = machine.run("docker", "ps", "--quiet", f"--filter=label=role={role}").strip()
    assert container
    return machine.attempt("docker", "exec", container, *words)


def answer(machine, role, host):
    return inside(machine, role, "timeout", "5", "wget", "-qO-", f"{host}:5432").stdout.strip()


@pytest.mark.usefixtures("engine")
async def test_a_left_over_worker_does_not_reach_the_next_app(tmp_path):
    images = saved(tmp_path / "images.tar")
    with fleet(tmp_path, images, mesh="vxlan", names=("n1", "n2")) as (cluster, found):
        first, second = found.values()

        async def is_removed():
            return "shop" not in first.run("docker", "network", "ls")

        await until_nodes(cluster, "ready", "ready")
        await apply(cluster, tmp_path, "shop", db="n1", worker="n2")
        said = inside(second, "shop-worker", "wget", "-O-", "db:5432").stderr
        address = said.partition("(")[2].partition(":")[0]
        assert answer(second, "shop-worker", address) == "shop"
        cluster.kill("n2")
        await cluster.orbctl("down", "shop", "-y")
        await patiently(is_removed, 120, 0.5)
        cluster.kill("n1")
        start_agent(cluster, first)
        await apply(cluster, tmp_path, "news", db="n1")
        assert answer(second, "shop-worker", address) == ""


@pytest.mark.usefixtures("engine")
async def test_a_caller_in_a_new_block_reaches_a_silent_node_under_the_brake(tmp_path):
    with fleet(tmp_path, saved(tmp_path / "images.tar"), mesh="wireguard") as (cluster, found):
        await until_nodes(cluster, "ready", "ready", "ready")
        await apply(cluster, tmp_path, "shop", db="n2")
        cluster.kill("n2")
        cluster.kill("n3")
        await until_nodes(cluster, "ready", "suspect", "suspect")
        for app in ("news", "blog"):
            await apply(cluster, tmp_path, app, web="n1")
        answers = [answer(found["n1"], f"{app}-web", "db.shop") for app in ("news", "blog")]
        assert answers == ["shop", "shop"]
