"""Two machines have `external` networks of one name, which Orb does not connect."""

from pathlib import Path

import pytest

from tests.cluster.harness import patiently
from tests.docker.conftest import saved
from tests.docker.machines import fleet

pytestmark = [pytest.mark.docker, pytest.mark.soak, pytest.mark.timeout(600, func_only=True)]

APP = """
name: shop
x-there: &there
  image: orb-example:1
  command: [sh, -c, "echo ok > /tmp/index.html; exec httpd -f -p 5432 -h /tmp"]
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.name == n2]}, update_config: {monitor: 0s}}
x-here: &here
  <<: *there
  deploy: {placement: {constraints: [node.name == n1]}, update_config: {monitor: 0s}}
services:
  api: {<<: *here, networks: [default, back]}
  web: {<<: *there, networks: [default]}
  db: {<<: *there, networks: [back]}
  cam: {<<: *here, networks: [lan], ports: ["8081:5432"]}
  recorder: {<<: *there, networks: [lan]}
networks:
  back: {external: true}
  lan: {external: true}
"""
PROBLEMS = (
    "shop.cam/1 on n1, shop.recorder/1 on n2 have the same address 198.51.100.2 in the network lan",
    "shop.cam: published ports and `ingress` do not reach it",
    "shop.api on n1 and shop.db on n2 do not reach each other",
)


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize("mesh", ["routes", "off"])
async def test_status_names_what_fails_and_other_networks_work(tmp_path: Path, mesh: str) -> None:
    images, path = saved(tmp_path / "images.tar"), tmp_path / "compose.yaml"
    path.write_text(APP)
    with fleet(tmp_path, images, mesh=mesh, names=("n1", "n2")) as (cluster, found):
        for machine in found.values():
            machine.run("docker", "network", "create", "--internal", "back")
            lan = ("--driver=macvlan", "--opt=parent=eth0", "--subnet=198.51.100.0/24", "lan")
            machine.run("docker", "network", "create", *lan)

        async def are_ready() -> bool:
            return "2 of 2 ready" in (await cluster.orbctl("status"))[1]

        async def is_told() -> bool:
            said = " ".join((await cluster.orbctl("status"))[1].split())
            return "3 problems" in said and all(one in said for one in PROBLEMS)

        async def is_reached() -> bool:
            """At a port that nobody has declared."""
            web = found["n2"].run(
                "docker", "ps", "-q", "-f", "label=orb.replica=default/shop/web/1"
            )
            get = ("timeout", "3", "wget", "-qO-", "http://api:5432")
            return found["n2"].attempt("docker", "exec", web.strip(), *get).stdout == "ok\n"

        await patiently(are_ready)
        code, said = await cluster.orbctl("apply", "-f", str(path), "--timeout=180")
        assert code == 0, said
        await patiently(is_reached)
        await patiently(is_told)
