"""Releases on real servers: the leader is lost in the middle, and what was asked comes true."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import cast

import pytest

from cli.channels import PATIENCE_S
from cli.client import Client
from cli.queries import Query
from orb.cluster import ReleaseView, RolloutView
from orb.errors import Conflict
from orb.ids import Millis
from orb.spec import AppSpec, UpdateConfig
from orb.traffic import RolloutSpec
from tests.cluster.harness import SERVERS, Cluster, a_cluster, an_app, patiently

pytestmark = [pytest.mark.slow]

NODES = ("n1", "n2")
UPDATE = UpdateConfig(monitor_ms=Millis(1_000))


def app(seconds: int, rollout: RolloutSpec | None = None) -> AppSpec:
    """Four replicas that sleep; how long tells the versions apart."""
    spec = an_app("sleeper", replicas=4, command=("sleep", str(seconds)))
    [service] = spec.services
    return replace(spec, services=(replace(service, update=UPDATE, rollout=rollout),))


BROKEN = an_app("sleeper", replicas=4, command=("sh", "-c", "exit 3"))


async def release(client: Client, number: int) -> ReleaseView:
    query = Query(kind="releases", app="sleeper", name=str(number))
    [view] = cast("tuple[ReleaseView, ...]", await client.get(query))
    return view


async def rollout(client: Client) -> RolloutView:
    query = Query(kind="rollouts", app="sleeper")
    [view] = cast("tuple[RolloutView, ...]", await client.get(query))
    return view


async def ended(client: Client, number: int, status: str) -> ReleaseView:
    async def look() -> ReleaseView | None:
        view = await release(client, number)
        return view if view.status == status else None

    found = await patiently(look)
    assert found is not None
    return found


async def begun(cluster: Cluster, client: Client, spec: AppSpec) -> None:
    for name in NODES:
        cluster.start_agent(name, "--runtime=process")

    async def ready() -> bool:
        return sum(view.state == "ready" for view in await client.nodes()) == len(NODES)

    await patiently(ready)
    await client.apply("default", spec)
    await ended(client, 1, "done")


async def swept(client: Client) -> None:
    """Let the agents end what they run, or it would outlive the test."""
    await client.delete("default", "sleeper")

    async def gone() -> bool:
        return not await client.replicas(Query(kind="replicas"))

    await patiently(gone)


@pytest.mark.long
async def test_leaders_are_lost_in_a_rollout_a_rollback_and_an_undo(tmp_path: Path) -> None:
    with a_cluster(tmp_path) as cluster:
        async with cluster.client() as client:
            await begun(cluster, client, app(1_001))
            try:
                await client.apply("default", app(1_002), "better")
                await killed(cluster)
                await ended(client, 2, "done")

                await client.apply("default", BROKEN)
                await asyncio.sleep(1)
                await killed(cluster)
                failed = await ended(client, 3, "failed")
                assert failed.message.endswith("exited with 3")
                back = await ended(client, 4, "done")
                assert (back.restores, back.automatic) == (2, True)

                await client.undo("default", "sleeper", 1)
                await killed(cluster)
                await ended(client, 5, "done")
                found = await client.describe("default", "sleeper", "app")
                assert found.spec == app(1_001)
                await cluster.digests_agree()
            finally:
                await swept(client)


async def killed(cluster: Cluster) -> None:
    leader = await cluster.leader()
    cluster.kill(leader)
    cluster.start(leader)


@pytest.mark.long
async def test_all_servers_are_restarted_in_the_middle_of_the_steps_and_who_watches_stays(
    tmp_path: Path,
) -> None:
    steps = RolloutSpec(steps=(25, 100), bake_ms=Millis(8_000))
    with a_cluster(tmp_path) as cluster:
        async with cluster.client() as client:
            await begun(cluster, client, app(1_001, steps))
            try:
                await client.apply("default", app(1_002, steps))

                async def at_the_first_step() -> bool:
                    view = await rollout(client)
                    return (view.step, view.weight) == (1, 25)

                await patiently(at_the_first_step)
                watch = await cluster.start_orbctl("rollout", "status", "sleeper")
                assert watch.stdout is not None
                assert await watch.stdout.readline()  # how it is now
                await asyncio.sleep(2)  # until it watches what comes
                cluster.kill(*SERVERS)
                await asyncio.sleep(PATIENCE_S)  # of orbctl with servers it has not heard yet
                cluster.start()
                await ended(client, 2, "done")
                said, _ = await watch.communicate()
                done = b"done: sleeper is at release 2" in said
                assert (watch.returncode, done) == (0, True), said

                async def nothing_is_old() -> bool:
                    return (await rollout(client)).old == 0

                await patiently(nothing_is_old)
                await cluster.digests_agree()
            finally:
                await swept(client)


async def test_a_pipeline_promotes_only_the_release_that_it_has_tested(tmp_path: Path) -> None:
    steps = RolloutSpec(steps=(25, 100), approve=True, bake_ms=Millis(0))
    with a_cluster(tmp_path, ("s1",)) as cluster:
        async with cluster.client() as client:
            await begun(cluster, client, app(1_001, steps))
            try:
                await client.apply("default", app(1_002, steps))
                await client.apply("default", app(1_003, steps))
                with pytest.raises(Conflict, match="sleeper is at release 3, not 2"):
                    await client.steer("default", "sleeper", "finish", expected=2)

                async def is_promoted() -> bool:
                    words = ("rollout", "promote", "sleeper", "--all", "--expect", "3")
                    return (await cluster.orbctl(*words))[0] == 0

                await patiently(is_promoted, 120, 0.5)
                await ended(client, 3, "done")
            finally:
                await swept(client)
