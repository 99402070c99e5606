"""No request is lost whatever is done to the service that it goes to."""

import asyncio
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.network.proxy.process import HaproxyProcess
from cli.queries import Query
from tests.cluster.harness import Cluster, patiently
from tests.cluster.site import NODES, WEB, a_site, process_with, two_nodes, visited

pytestmark = [
    pytest.mark.long,
    pytest.mark.slow,
    pytest.mark.skipif(
        not HaproxyProcess(Path("/nowhere")).program, reason="haproxy is not installed"
    ),
]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """For tests that leave its server and both nodes as they were."""
    with two_nodes(tmp_path_factory.mktemp("shared")) as cluster:
        yield cluster


@pytest.mark.parametrize(
    "replicas", [3, *(pytest.param(count, marks=pytest.mark.soak) for count in (1, 10))]
)
async def test_rollouts_lose_nothing(cluster: Cluster, replicas: int) -> None:
    async with visited(cluster) as site:
        await site.apply("v1", replicas=replicas)
        await site.under_load(
            *(lambda v=version: site.apply(v, replicas=replicas) for version in ("v2", "v3", "v4"))
        )
        assert set(site.load.answers) >= {"v1", "v4"}


async def test_another_name_loses_nothing_nor_does_one_that_never_serves(cluster: Cluster) -> None:
    async with visited(cluster) as site:
        await site.apply("v1", replicas=1)

        async def never_serves() -> None:
            file = site.folder / "compose.yaml"
            file.write_text(file.read_text().replace("site:", "next:").replace(str(WEB), "-V"))
            await site.cluster.orbctl("apply", "-f", str(file), "--timeout=90")

        await site.under_load(lambda: site.apply("v2", replicas=1, name="site"), never_serves)
        views = [
            (view.name, view.ready) for view in await site.client.services(Query(kind="services"))
        ]
        assert views == [("site", 1)]


async def test_scaling_and_draining_lose_nothing(cluster: Cluster) -> None:
    async with visited(cluster) as site:
        await site.apply("v1", replicas=2)
        await site.under_load(
            lambda: site.orbctl("scale", "web=6", "--timeout=60"),
            lambda: site.orbctl("drain", "n1", "-y", "--timeout=60"),
            lambda: site.orbctl("uncordon", "n1"),
            lambda: site.orbctl("scale", "web=1", "--timeout=60"),
        )
        assert site.load.failures == {}


async def test_a_node_that_comes_back_gets_its_share_again_and_nothing_is_lost(
    tmp_path: Path,
) -> None:
    async with a_site(tmp_path) as site:
        site.cluster.start_agent("n3", "--runtime=process", "--cpus=4", "--memory-mib=4096")

        async def has_joined() -> bool:
            return [each.state for each in await site.client.nodes()] == ["ready"] * 3

        async def is_spread() -> bool:
            found = await site.client.replicas(Query(kind="replicas"))
            return sorted(each.node for each in found) == ["n1", "n2", "n3"]

        async def is_lost() -> bool:
            return [each.state for each in await site.client.nodes()] == ["ready", "ready", "down"]

        async def lose_and_return() -> None:
            site.cluster.kill("n3")
            await patiently(is_lost)
            site.cluster.start_agent("n3")
            await patiently(is_spread)

        await patiently(has_joined)
        await site.apply("v1")
        assert await is_spread()
        await site.under_load(lose_and_return)
        assert "rebalance: n3 has none of web" in await site.orbctl("events")


async def test_reloads_and_a_restarted_agent_lose_nothing_not_even_tunnels(
    cluster: Cluster,
) -> None:
    other = (
        f"    image: process\n    command: [{sys.executable}, {WEB}, other]\n    expose: [80]\n"
        "    deploy: {update_config: {monitor: 0s}}\n"
    )
    one, two = f"  one:\n{other}", f"  two:\n{other}"

    async def restart() -> None:
        site.cluster.kill("n1")
        await asyncio.sleep(1)
        site.cluster.start_agent("n1")
        await asyncio.sleep(3)

    async def losses() -> int:
        return (await site.orbctl("events")).count("n1 is down")

    async with visited(cluster) as site:
        site.load.tunnels = 4
        await site.apply("v1", replicas=2)
        before = await losses()
        try:
            await site.under_load(
                lambda: site.apply("v1", replicas=2, more=one),
                lambda: site.apply("v1", replicas=2, more=one + two),
                restart,
                lambda: site.apply("v1", replicas=2),
            )
        except AssertionError:
            if await losses() > before:
                pytest.skip("an agent takes over 15 s to start here: its tasks were replaced")
            raise
        assert site.load.failures == {}


async def test_a_stopped_proxy_goes_on_and_loses_nothing(cluster: Cluster) -> None:
    async def stop() -> None:
        for node in NODES:
            master = site.proxy(node).running()
            assert master
            os.killpg(master, signal.SIGSTOP)
        await asyncio.sleep(2)

    async with visited(cluster) as site:
        await site.apply("v1", replicas=2)
        await site.under_load(stop)


async def test_a_killed_proxy_is_back_within_two_seconds(cluster: Cluster) -> None:
    async with visited(cluster) as site:
        await site.apply("v1", replicas=2)
        before = site.proxy("n1").running()
        os.killpg(before, signal.SIGKILL)

        async def answers() -> bool:
            try:
                _, writer = await asyncio.open_connection("127.0.0.1", site.port)
            except OSError:
                return False
            writer.close()
            return site.proxy("n1").running() not in {0, before}

        await patiently(answers, 2)
        await site.under_load()


async def test_the_loss_of_the_leader_loses_nothing(tmp_path: Path) -> None:
    async def kill() -> None:
        site.cluster.kill(await site.cluster.leader())
        await asyncio.sleep(3)

    async with a_site(tmp_path, ("s1", "s2", "s3")) as site:
        await site.apply("v1", replicas=2)
        await site.under_load(kill, lambda: site.apply("v2", replicas=2))
        assert site.load.failures == {}


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.soak)])
async def test_a_killed_task_loses_nothing_that_may_be_asked_again(
    cluster: Cluster, replicas: int
) -> None:
    async def kill() -> None:
        os.kill(process_with(f"marked-{site.port}"), signal.SIGKILL)
        before = site.load.done

        async def answers_again() -> bool:
            return site.load.done >= before + 200  # more than those that were on their way

        await patiently(answers_again)

    async with visited(cluster) as site:
        if replicas == 1:  # a busy machine may need longer for the next task than requests wait
            site.load.held_seconds = 3
        await site.apply(f"marked-{site.port}", replicas=replicas)
        await site.under_load(kill)
        assert site.load.failures == {}


async def test_a_machine_that_leaves_answers_nothing_any_more(tmp_path: Path) -> None:
    async with a_site(tmp_path) as site:
        await site.apply(f"marked-{site.port}", replicas=2)
        site.cluster.leave("n1")
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", site.port)
        site.cluster.leave("n2")
        with pytest.raises(LookupError):
            process_with(f"marked-{site.port}")
        assert "tasks ended: " in site.cluster.log("n2")
        site.cluster.start_agent("n1")
