"""A database on a folder that machines share does not run twice when only its agent has failed."""

import pytest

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

        async def have_joined():
            async with cluster.client() as client:
                return len(await client.nodes()) == len(found)

        await cluster.leader()
        await patiently(have_joined, 120, 0.5)
        code, said = await cluster.orbctl("apply", "-f", str(manifest))
        assert code == 0, said
        (home,) = (one for one in found.values() if one.run("docker", "ps", "--quiet"))
        cluster.kill(home.name)
        await patiently(is_decided, 120, 2)
        assert not await has_started_twice()
        home.lose_power()
        await patiently(has_started_twice, 120, 1)
