"""Servers that continue with an older copy start nothing twice."""

import asyncio
import shutil
from pathlib import Path

import pytest

from cli.queries import Query
from tests.cluster.harness import PATIENCE_SECONDS, Cluster, a_cluster, patiently
from tests.cluster.test_backup import copy_running, recovered
from tests.cluster.test_upgrade import released  # noqa: F401 - a fixture

pytestmark = [pytest.mark.slow]

DATABASE = """\
name: shop
services:
  db:
    image: any
    command:
      - sh
      - -c
      - >-
        trap 'sleep 3; echo ends >> {log}; exit' TERM; echo starts >> {log};
        while :; do sleep 0.1; done
    volumes: [data:/data]
volumes:
  data: {{driver_opts: {{type: nfs, o: addr=127.0.0.1, device: ":/data"}}}}
"""
PINNED = """\
name: shop
services:
  db:
    image: any
    command: sh -c 'echo {node} >> {log}; exec sleep 600'
    volumes: [on-{node}:/data]
    deploy:
      placement: {{constraints: [node.hostname == {node}]}}
      update_config: {{monitor: 1s}}
volumes:
  on-{node}:
"""
MIGRATION = """\
name: shop
services:
  migrate:
    image: any
    restart: "no"
    command: sh -c 'echo starts >> {log}; until [ -e {log}.done ]; do sleep 0.1; done'
    deploy: {{mode: replicated-job}}
"""


async def done(cluster: Cluster, *words: str) -> str:
    code, said = await cluster.orbctl(*words)
    assert code == 0, said
    return said


def words_in(log: Path) -> list[str]:
    return log.read_text().split() if log.exists() else []


async def lines(log: Path, count: int) -> list[str]:
    async def enough() -> list[str]:
        found = words_in(log)
        return found if len(found) >= count else []

    return await patiently(enough)


async def until_shown(cluster: Cluster, text: str, *words: str) -> None:
    async def shows() -> bool:
        return text in (await cluster.orbctl(*words))[1]

    await patiently(shows)


def add_node(cluster: Cluster, name: str) -> None:
    (cluster.folder / name / "processes/volumes/default.shop.data").mkdir(parents=True)
    cluster.start_agent(name, "--runtime=process")


async def restore(cluster: Cluster) -> None:
    cluster.kill("s1")
    shutil.rmtree(cluster.folder / "s1")
    shutil.copytree(cluster.folder / "copy", cluster.folder / "s1")
    recovered(cluster, "s1")
    cluster.start("s1")
    async with cluster.client() as client:
        await patiently(lambda: client.get(Query(kind="services")))


@pytest.mark.long
@pytest.mark.parametrize(
    ("restarts", "old"),
    [
        (0, ()),
        pytest.param(4, (), marks=pytest.mark.soak),
        pytest.param(4, ("n1", "n2"), marks=pytest.mark.soak, id="released agents"),
    ],
)
async def test_a_database_that_has_moved_never_runs_twice(
    tmp_path: Path, restarts: int, old: tuple[str, ...], request: pytest.FixtureRequest
) -> None:
    """After several restarts, its former node knows nothing of the task in the copy."""
    log, manifest = tmp_path / "log", tmp_path / "shop.yaml"
    manifest.write_text(DATABASE.format(log=log))
    with a_cluster(tmp_path, ("s1",)) as cluster:
        cluster.sources = {name: request.getfixturevalue("released") for name in old}
        await patiently(cluster.leader)
        add_node(cluster, "n1")
        await done(cluster, "apply", str(manifest))
        copy_running(tmp_path / "s1", tmp_path / "copy")
        add_node(cluster, "n2")
        await until_shown(cluster, "n2", "get", "nodes")
        await done(cluster, "drain", "n1", "--yes")
        for _ in range(restarts):
            await done(cluster, "rollout", "restart", "db")
        before = len(await lines(log, 3 + 2 * restarts))

        await restore(cluster)

        assert (await lines(log, before + 2))[before:] == ["ends", "starts"]


async def test_a_migration_that_ran_during_the_copy_is_not_repeated(tmp_path: Path) -> None:
    log, manifest = tmp_path / "log", tmp_path / "shop.yaml"
    manifest.write_text(MIGRATION.format(log=log))
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await patiently(cluster.leader)
        add_node(cluster, "n1")
        await done(cluster, "apply", "--detach", str(manifest))
        await until_shown(cluster, "ready on n1", "events")
        copy_running(tmp_path / "s1", tmp_path / "copy")
        (tmp_path / "log.done").touch()
        await until_shown(cluster, "has completed", "events")
        await done(cluster, "delete", "shop", "--yes")

        async def is_forgotten() -> bool:
            return not any((tmp_path / "n1" / "tasks").iterdir())

        await patiently(is_forgotten)

        await restore(cluster)

        async def has_ended() -> str:
            said = (await cluster.orbctl("events"))[1]
            return said if "has completed" in said or "failed on n1" in said else ""

        said = await patiently(has_ended)
        assert await lines(log, 1) == ["starts"]
        assert "so it may or may not have finished" in said


async def test_a_server_that_is_never_restarted_comes_back_too(tmp_path: Path) -> None:
    """Its task in the copy was stopped since, and has not completed."""
    log, manifest = tmp_path / "log", tmp_path / "shop.yaml"
    check = 'healthcheck: {test: "true", interval: 1s}'
    manifest.write_text(MIGRATION.format(log=log).replace("deploy: {mode: replicated-job}", check))
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await patiently(cluster.leader)
        add_node(cluster, "n1")
        await done(cluster, "apply", "--detach", str(manifest))
        await until_shown(cluster, "ready on n1", "events")
        copy_running(tmp_path / "s1", tmp_path / "copy")
        await done(cluster, "scale", "migrate=0", "--detach")
        await until_shown(cluster, "stopped on n1", "events")

        await restore(cluster)

        assert await lines(log, 2) == ["starts", "starts"]


async def test_a_node_that_the_copy_lacks_can_be_locked_out(tmp_path: Path) -> None:
    manifest = tmp_path / "shop.yaml"
    manifest.write_text("name: shop\nservices: {idle: {image: any, command: 'true', scale: 0}}")
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await patiently(cluster.leader)
        add_node(cluster, "n1")
        await done(cluster, "apply", "-d", str(manifest))
        copy_running(tmp_path / "s1", tmp_path / "copy")
        add_node(cluster, "n2")
        await until_shown(cluster, "n2", "get", "nodes")
        cluster.terminate("n2")
        await restore(cluster)

        await done(cluster, "forget", "--unlisted", "n2", "--yes")
        cluster.start_agent("n2", "--runtime=process")

        await until_shown(cluster, "orbctl init --renew --node n2", "status")
        assert "n2" not in await done(cluster, "get", "nodes")


@pytest.mark.long
async def test_a_database_does_not_return_to_its_former_volume(tmp_path: Path) -> None:
    log, manifest = tmp_path / "log", tmp_path / "shop.yaml"
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await patiently(cluster.leader)
        for node in ("n1", "n2"):
            cluster.start_agent(node, "--runtime=process")
            await until_shown(cluster, node, "get", "nodes")
            manifest.write_text(PINNED.format(log=log, node=node))
            await done(cluster, "apply", str(manifest))
            if node == "n1":
                copy_running(tmp_path / "s1", tmp_path / "copy")

        await restore(cluster)

        await until_shown(cluster, "n2 has the volume on-n2", "status")
        await done(cluster, "apply", str(manifest))
        assert await lines(log, 3) == ["n1", "n2", "n2"]


async def test_a_watch_of_events_goes_on_after_a_restore(tmp_path: Path) -> None:
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await patiently(cluster.leader)
        manifest = tmp_path / "shop.yaml"
        manifest.write_text(MIGRATION.format(log=tmp_path / "log"))
        await done(cluster, "apply", "--detach", str(manifest))
        copy_running(tmp_path / "s1", tmp_path / "copy")
        async with cluster.client() as client:
            for number in range(10):
                await client.set_secret("default", f"lost{number}", b"x")
            watch = client.watch(Query(kind="events"))
            await anext(watch)

            await restore(cluster)

            async with asyncio.timeout(PATIENCE_SECONDS):
                first = await anext(views[0] async for views in watch if views)
            assert first.kind == "cluster.recovered"
