"""Databases that form a cluster by themselves, on three machines: they start, lose a machine, go
on, and are whole again when it is back. Then all machines lose power at once. `make databases`
builds their images and runs this.

Each database is a generator of pauses: at the first one the machine n1 is lost, at the second one
it has started again, and at the third one all machines have. So all databases live through the same
losses.
"""

import asyncio
import os
import subprocess
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.cluster.harness import ROOT, Cluster, patiently
from tests.docker.machines import Machine, fleet, start_agent

pytestmark = [
    pytest.mark.docker,
    pytest.mark.soak,
    pytest.mark.timeout(3_600, func_only=True),
]

SECONDS = 1_800.0
"""Only a test that fails waits so long: a busy machine needs minutes to start twelve databases."""
PAUSE_SECONDS = 2.0
"""Each question starts a program, which would take its time from the databases."""


@dataclass
class Lab:
    """A cluster of databases on a cluster of machines."""

    cluster: Cluster

    async def ask(self, service: str, *command: str) -> list[str]:
        """The lines that a command prints in the container of a service; none if it fails."""
        code, said = await self.cluster.orbctl("exec", f"{service}/1", "--", *command)
        return [] if code else said.split("\n")[:-1]

    async def do(self, service: str, *command: str) -> None:
        """Have a command succeed there. It may run more than once."""
        last = ""

        async def done() -> bool:
            nonlocal last
            code, last = await self.cluster.orbctl("exec", f"{service}/1", "--", *command)
            return code == 0

        try:
            await patiently(done, SECONDS, PAUSE_SECONDS)
        except AssertionError:
            raise AssertionError(await self.described(f"{service}: {last}")) from None

    async def says(self, wanted: list[str], service: str, *command: str) -> None:
        """Wait until a command prints that."""
        await self.says_one_of([wanted], service, *command)

    async def says_one_of(self, wanted: list[list[str]], service: str, *command: str) -> list[str]:
        """Wait until a command prints one of these, and return it."""
        last: list[str] = []

        async def look() -> bool:
            nonlocal last
            last = await self.ask(service, *command)
            return last in wanted

        try:
            await patiently(look, SECONDS, PAUSE_SECONDS)
        except AssertionError:
            raise AssertionError(await self.described(f"{service}: {last}, not {wanted}")) from None
        return last

    async def described(self, why: str) -> str:
        """What a person would look at."""
        asked = [["status"], ["get", "replicas"], ["events"], ["get", "nodes", "-o", "wide"]]
        said = [(await self.cluster.orbctl(*words))[1] for words in asked]
        return "\n".join([why, *said])

    async def apply(self, name: str) -> None:
        """Start an example, and wait until all of it is healthy."""
        manifest = str(ROOT / f"examples/clusters/{name}.yaml")
        code, said = await self.cluster.orbctl("apply", "-f", manifest, f"--timeout={SECONDS:.0f}")
        assert code == 0, await self.described(said)

    async def misses(self, member: str) -> None:
        """Wait until the status says that n1 is down, and that the member waits for it."""
        wanted = ["node n1 is down", f"{member}: 1 of 1 not ready: n1"]

        async def told() -> bool:
            _, said = await self.cluster.orbctl("status")
            return all(words in said for words in wanted)

        await patiently(told, SECONDS, PAUSE_SECONDS)

    async def is_whole(self, app: str) -> None:
        """Wait until the whole app runs, and nothing is wrong."""
        assert (await self.cluster.orbctl("wait", app))[0] == 0, await self.described(app)

        async def well() -> bool:
            return "No problems." in (await self.cluster.orbctl("status"))[1]

        await patiently(well, SECONDS, PAUSE_SECONDS)

    async def is_whole_again(self) -> None:
        """Wait for all databases."""
        for name in ("galera", "rabbitmq", "redis", "postgres"):
            await self.is_whole(name)

    def start(self, machine: Machine) -> None:
        """Switch it on again."""
        machine.switch_on()
        self.cluster.kill(machine.name)
        start_agent(self.cluster, machine)


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An archive of the images."""
    if given := os.environ.get("ORB_CLUSTERS_IMAGES"):
        return Path(given)
    archive = tmp_path_factory.mktemp("images") / "clusters.tar"
    script = ["sh", str(ROOT / "deploy/clusters-images.sh"), str(archive)]
    done = subprocess.run(script, stderr=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        pytest.skip(f"the images of the databases cannot be built here: {done.stderr}")
    return archive


Pauses = AsyncGenerator[None]


async def galera(lab: Lab) -> Pauses:
    client = ("mariadb", "-u", "root", "-N", "-e")

    async def size(service: str, members: int) -> None:
        query = "SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS"
        named = f"{query} WHERE VARIABLE_NAME = 'wsrep_cluster_size'"
        await lab.says([str(members)], service, *client, named)

    async def has(service: str, *rows: str) -> None:
        await lab.says(list(rows), service, *client, "SELECT * FROM shop.orders ORDER BY 1")

    await lab.apply("galera")
    await size("galera.db1", 3)
    table = "CREATE OR REPLACE DATABASE shop; CREATE TABLE shop.orders (n INT PRIMARY KEY)"
    await lab.do("galera.db2", *client, table)
    await lab.do("galera.db3", *client, "REPLACE shop.orders VALUES (1)")
    await has("galera.db1", "1")
    yield
    await size("galera.db2", 2)
    await lab.do("galera.db2", *client, "REPLACE shop.orders VALUES (2)")
    await has("galera.db3", "1", "2")
    await lab.misses("galera.db1")
    yield
    await size("galera.db3", 3)
    await has("galera.db1", "1", "2")
    yield
    await size("galera.db1", 3)
    await has("galera.db2", "1", "2")


async def rabbitmq(lab: Lab) -> Pauses:
    async def running(service: str, *names: str) -> None:
        wanted = ",".join(f"rabbit@{name}" for name in names)
        told = "lists:sort(rabbit_nodes:all_running())."
        await lab.says([f"[{wanted}]"], service, "rabbitmqctl", "eval", told)

    await lab.apply("rabbitmq")
    await running("mq1", "mq1", "mq2", "mq3")
    await lab.do("mq1", "mail", "mq2", "put", "first", "second")
    yield
    await running("mq2", "mq2", "mq3")
    await lab.says(["first", "second"], "mq3", "mail", "mq2", "list")
    await lab.do("mq2", "mail", "mq3", "put", "third")
    await lab.misses("rabbitmq.mq1")
    yield
    await running("mq3", "mq1", "mq2", "mq3")
    await lab.says(["first", "second", "third"], "mq1", "mail", "mq1", "list")
    yield
    await running("mq1", "mq1", "mq2", "mq3")
    await lab.says(["first", "second", "third"], "mq2", "mail", "mq2", "list")


async def redis(lab: Lab) -> Pauses:
    asked = ("redis-cli", "-p", "26379", "sentinel", "get-master-addr-by-name", "shop")
    await lab.apply("redis")
    await lab.says(["redis1", "6379"], "sentinel2", *asked)
    await lab.do("redis1", "redis-cli", "set", "order", "1")
    for member in ("redis2", "redis3"):
        await lab.says(["1"], member, "redis-cli", "get", "order")
    yield
    others = [["redis2", "6379"], ["redis3", "6379"]]
    master, _ = await lab.says_one_of(others, "sentinel2", *asked)
    await lab.says(["1"], master, "redis-cli", "get", "order")
    await lab.says(["OK"], master, "redis-cli", "set", "order", "2")
    await lab.misses("redis.redis1")
    yield
    await lab.says(["2"], "redis1", "redis-cli", "get", "order")
    await lab.says([master, "6379"], "sentinel1", *asked)
    yield
    for member in ("redis1", "redis2", "redis3"):
        await lab.says(["2"], member, "redis-cli", "get", "order")


async def postgres(lab: Lab) -> Pauses:
    async def says(answers: list[str], service: str, query: str) -> None:
        await lab.says(answers, f"postgres.{service}", "psql", "-Atc", query)

    rows, is_standby = "SELECT * FROM orders ORDER BY 1", "SELECT pg_is_in_recovery()"
    first = "DROP TABLE IF EXISTS orders; CREATE TABLE orders AS SELECT 1 AS n"
    await lab.apply("postgres")
    await lab.do("postgres.db1", "psql", "-c", first)
    for member in ("db2", "db3"):
        await says(["1"], member, rows)
    yield
    await says(["1"], "db2", rows)
    await lab.do("postgres.db2", "sh", "-c", "pg_ctl promote || [ ! -f $PGDATA/standby.signal ]")
    await lab.do(
        "postgres.db2",
        "psql",
        "-c",
        "DELETE FROM orders WHERE n = 2; INSERT INTO orders VALUES (2)",
    )
    await says(["1", "2"], "db3", rows)
    await lab.misses("postgres.db1")
    yield
    await says(["1", "2"], "db1", rows)
    await says(["t"], "db1", is_standby)
    await says(["f"], "db2", is_standby)
    yield
    await says(["1", "2"], "db3", rows)
    await says(["f"], "db2", is_standby)


async def test_clusters_of_databases_survive_the_loss_of_a_machine(
    tmp_path: Path, images: Path
) -> None:
    with fleet(tmp_path, images, mesh="wireguard") as (cluster, machines):
        async with AsyncExitStack() as stack:
            await all_are_ready(cluster, len(machines))
            lab = Lab(cluster)
            databases = [make(lab) for make in (galera, rabbitmq, redis, postgres)]
            for each in databases:
                await stack.enter_async_context(aclosing(each))
            await until_they_pause(databases)
            machines["n1"].lose_power()
            await until_they_pause(databases)
            lab.start(machines["n1"])
            await until_they_pause(databases)
            await lab.is_whole_again()
            for machine in machines.values():
                machine.lose_power()
            for machine in machines.values():
                lab.start(machine)
            await lab.is_whole_again()
            await until_they_pause(databases)


async def test_the_remedies_work_after_an_empty_first_member_has_founded_a_cluster(
    tmp_path: Path, images: Path
) -> None:
    sql = ("mariadb", "-u", "root", "-N", "-e")
    table = "CREATE OR REPLACE DATABASE shop; CREATE TABLE shop.t (n INT PRIMARY KEY) SELECT 1 AS n"

    async def returns_empty(app: str) -> None:
        assert (await lab.cluster.orbctl("down", app, "--yes"))[0] == 0
        (volume,) = machines["n1"].run("docker", "volume", "ls", "-qf", f"name={app}.*db1").split()
        empty = (
            "--network=none",
            "--user=0",
            "--entrypoint=find",
            f"--volume={volume}:/v",
            f"clusters-{app}:1",
        )
        machines["n1"].run("docker", "run", "--rm", *empty, "/v", "-mindepth", "1", "-delete")
        manifest = str(ROOT / f"examples/clusters/{app}.yaml")
        assert (await lab.cluster.orbctl("apply", "-f", manifest, "--detach"))[0] == 0

        async def refuses() -> bool:
            return "Not starting: " in (await lab.cluster.orbctl("logs", f"{app}.db2"))[1]

        await patiently(refuses, SECONDS, PAUSE_SECONDS)

    async def of_galera() -> None:
        await lab.apply("galera")
        await lab.do("galera.db2", *sql, table)
        await returns_empty("galera")
        await lab.do("galera.db1", "start-mariadb", "rejoin")
        await lab.do("galera.db2", "start-mariadb", "found")
        for member in ("db1", "db2", "db3"):
            await lab.says(["1"], f"galera.{member}", *sql, "SELECT * FROM shop.t")

    async def of_postgres() -> None:
        await lab.apply("postgres")
        await lab.do("postgres.db1", "psql", "-c", "CREATE TABLE IF NOT EXISTS t AS SELECT 1")
        await lab.says(["1"], "postgres.db2", "psql", "-Atc", "TABLE t")
        await returns_empty("postgres")
        await lab.do("postgres.db1", "start-postgres", "rejoin")
        await lab.do("postgres.db2", "pg_ctl", "promote")
        for member in ("db1", "db2", "db3"):
            await lab.says(["1"], f"postgres.{member}", "psql", "-Atc", "TABLE t")

    with fleet(tmp_path, images, mesh="wireguard") as (cluster, machines):
        lab = Lab(cluster)
        await all_are_ready(cluster, len(machines))
        await asyncio.gather(of_galera(), of_postgres())
        for app in ("galera", "postgres"):
            await lab.is_whole(app)


async def all_are_ready(cluster: Cluster, nodes: int) -> None:
    async with cluster.client() as client:

        async def ready() -> bool:
            return [node.state for node in await client.nodes()] == ["ready"] * nodes

        await patiently(ready)


async def until_they_pause(databases: list[Pauses]) -> None:
    async def until_it_pauses(one: Pauses) -> None:
        await anext(one, None)

    async with asyncio.TaskGroup() as group:
        for each in databases:
            group.create_task(until_it_pauses(each))
