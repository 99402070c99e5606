"""A database on a folder that machines share does not run twice when only its agent has failed."""

import re

import pytest

from cli.queries import Query
from tests.cluster.harness import patiently
from tests.docker.conftest import saved
from tests.docker.machines import fleet

pytestmark = [pytest.mark.docker, pytest.mark.long, pytest.mark.timeout(900, func_only=True)]

APP = """
name: shop
services:
  db:
    image: orb-example:1
    init: true
    restart: always
    command: [sh, -c, "echo >>/var/lib/postgresql/data/starts; exec httpd -f -p 5432"]
    expose: [5432]
    volumes: ["{folder}:/var/lib/postgresql/data"]
"""


async def run_without_agent(cluster, found, manifest):
    """Apply the manifest, kill the agent of the machine that runs it, and return that machine."""

    async def have_joined():
        async with cluster.client() as client:
            return len(await client.nodes()) == len(found)

    await cluster.leader()
    await patiently(have_joined, 120, 0.5)
    code, said = await cluster.orbctl("apply", "-f", str(manifest))
    assert code == 0, said
    (home,) = (one for one in found.values() if one.run("docker", "ps", "--quiet"))
    cluster.kill(home.name)
    return home


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize("mesh", ["vxlan", pytest.param("off", marks=pytest.mark.soak)])
async def test_it_is_replaced_only_once_its_machine_is_off(tmp_path, mesh):
    folder, manifest = tmp_path / "shared", tmp_path / "compose.yaml"
    folder.mkdir()
    manifest.write_text(APP.format(folder=folder))
    images = saved(tmp_path / "images.tar")
    with fleet(tmp_path, images, mesh=mesh, names=("n1", "n2")) as (cluster, found):

        async def has_started_twice():
            return (folder / "starts").read_text() == "\n\n"

        async def is_decided():
            said = (await cluster.orbctl("status"))[1]
            return "db/1 still accepts connections" in said or await has_started_twice()

        home = await run_without_agent(cluster, found, manifest)
        await patiently(is_decided, 120, 2)
        assert not await has_started_twice()
        home.lose_power()
        await patiently(has_started_twice, 120, 1)


BEHIND_A_VPN = """
name: shop
services:
  db:
    image: orb-example:1
    init: true
    restart: always
    command: [sh, -c, "echo >>/var/lib/postgresql/data/starts; exec httpd -f -p 5432"]
    volumes: ["{folder}:/var/lib/postgresql/data"]
    network_mode: service:vpn
  vpn:
    image: orb-example:1
    init: true
    restart: always
    command: [httpd, -f, -p, "9187"]
    expose: [5432, 9187]
"""


@pytest.mark.soak
@pytest.mark.usefixtures("engine")
async def test_it_is_kept_but_not_ready_if_only_its_sidecar_answers(tmp_path):
    folder, manifest = tmp_path / "shared", tmp_path / "compose.yaml"
    folder.mkdir()
    manifest.write_text(BEHIND_A_VPN.format(folder=folder))
    images = saved(tmp_path / "images.tar")
    with fleet(tmp_path, images, mesh="vxlan", names=("n1", "n2")) as (cluster, found):

        async def says(words):
            return words in (await cluster.orbctl("status"))[1]

        home = await run_without_agent(cluster, found, manifest)
        await patiently(lambda: says("db/1 still accepts connections"), 120, 2)
        home.run("docker", "kill", home.run("docker", "ps", "-q", "-f", "name=db").strip())
        await patiently(lambda: says("db/1 no longer accepts connections"), 120, 2)
        async with cluster.client() as client:
            ready = {one.name: one.ready for one in await client.replicas(Query(kind="replicas"))}
        assert ready == {"db/1": False, "vpn/1": True}
        assert (folder / "starts").read_text() == "\n"


WITHOUT_RESTARTS = """
name: shop
x-all: &all
  image: orb-example:1
  init: true
  restart: "no"
  deploy: {placement: {constraints: [node.hostname == n1]}}
services:
  import: {<<: *all, command: [sleep, "600"]}
  api: {<<: *all, command: [sh, -c, "sleep 1; exec httpd -f -p 8080"]}
  web: {<<: *all}
"""


@pytest.mark.usefixtures("engine")
async def test_of_tasks_without_restarts_only_those_that_listen_are_replaced(tmp_path):
    """All have the same image, which exposes a port."""
    manifest = tmp_path / "compose.yaml"
    manifest.write_text(WITHOUT_RESTARTS)
    images = saved(tmp_path / "images.tar")
    with fleet(tmp_path, images, mesh="vxlan", names=("n1", "n2")) as (cluster, found):

        async def ends():
            return dict(re.findall(r"(\w+)/1 (failed|lost)", (await cluster.orbctl("events"))[1]))

        await run_without_agent(cluster, found, manifest)
        assert await patiently(ends, 120, 2) == {"import": "failed", "api": "lost", "web": "lost"}
