"""A removed server starts with its old folder while a new member with its name is awaited."""

import signal
from pathlib import Path

import pytest

from cli.server_votes import answering
from tests.cluster.harness import PATIENCE_SECONDS, Cluster, a_cluster, free_port, patiently
from tests.cluster.test_members import EXIT_NOT_MEMBER

pytestmark = [pytest.mark.slow]


async def remove_a_dead_follower(cluster: Cluster) -> str:
    leader = await cluster.leader()
    name = next(one for one in cluster.names if one != leader)
    await cluster.digests_agree()
    cluster.kill(name)
    async with cluster.client() as client:
        await patiently(lambda: client.remove_server(name))
    return name


async def restart_from_snapshots(cluster: Cluster) -> None:
    """The removal of a secret makes the servers take one."""
    running = tuple(cluster.processes)
    async with cluster.client() as client:
        await client.store_secret("default", "key", b"content")
        await client.remove_secret("default", "key")

    async def have_snapshots() -> bool:
        return all(any((cluster.folder / one).glob("snapshot-*[0-9]")) for one in running)

    await patiently(have_snapshots)
    await restart(cluster, *running)


async def restart(cluster: Cluster, *names: str) -> None:
    cluster.kill(*names)
    cluster.start(*names)
    await cluster.leader()


@pytest.mark.parametrize("leader_is", ["the same", "from a snapshot", "elected later"])
async def test_it_does_not_take_the_place_of_its_successor(tmp_path: Path, leader_is: str) -> None:
    with a_cluster(tmp_path) as cluster:
        name = await remove_a_dead_follower(cluster)
        if leader_is == "from a snapshot":
            await restart_from_snapshots(cluster)
        ports = (free_port(), free_port())
        async with cluster.client() as client:
            await client.add_server(name, *(f"127.0.0.1:{port}" for port in ports))
        cluster.start(name)
        await patiently(lambda: cluster.digest(name))
        old = cluster.processes["old"] = cluster.processes.pop(name)
        if leader_is == "elected later":
            await restart(cluster, *(one for one in cluster.names if one != name))
        cluster.ports[name] = ports
        new = f"{name}={cluster.place(name)}"
        code, told = await cluster.orbctl("server", "add", new, "--timeout=3s")
        assert (code != 0, "waiting for it at" in told) == (True, True), told

        options = [f"--name={name}", f"--servers={new}", f"--data={tmp_path / 'new'}", "--join"]
        cluster._run(name, "controlplane", options)
        code, told = await cluster.orbctl("server", "add", new)
        assert code == 0, told
        assert old.wait(PATIENCE_SECONDS) == EXIT_NOT_MEMBER
        await cluster.digests_agree()


@pytest.mark.parametrize("has_moved", [False, True])
async def test_it_is_a_member_again_at_the_address_that_was_added(
    tmp_path: Path, *, has_moved: bool
) -> None:
    with a_cluster(tmp_path) as cluster:
        name = await remove_a_dead_follower(cluster)
        if has_moved:
            cluster.ports[name] = (free_port(), free_port())
        async with cluster.client() as client:
            await client.add_server(name, *(f"127.0.0.1:{port}" for port in cluster.ports[name]))
            cluster.start(name)
            await patiently(lambda: client.promote_server(name))
        await cluster.digests_agree()


async def test_its_late_answers_after_a_pause_do_not_count(tmp_path: Path) -> None:
    with a_cluster(tmp_path) as cluster:
        leader = await cluster.leader()
        name = next(one for one in cluster.names if one != leader)
        await cluster.digests_agree()
        old = cluster.processes["old"] = cluster.processes.pop(name)
        old.send_signal(signal.SIGSTOP)
        cluster.ports[name] = (free_port(), free_port())
        new = f"{name}={cluster.place(name)}"
        async with cluster.client() as client:
            await patiently(lambda: client.remove_server(name))
            await client.add_server(name, *(f"127.0.0.1:{port}" for port in cluster.ports[name]))
        old.send_signal(signal.SIGCONT)
        await cluster.orbctl("server", "add", new, "--timeout=1s")

        options = [f"--name={name}", f"--servers={new}", f"--data={tmp_path / 'new'}", "--join"]
        cluster._run(name, "controlplane", options)
        code, told = await cluster.orbctl("server", "add", new, "--timeout=60s")
        assert code == 0, told
        assert old.wait(PATIENCE_SECONDS) == EXIT_NOT_MEMBER


@pytest.mark.parametrize("meanwhile", ["it returns", "another leader", "an empty one starts"])
async def test_a_silent_learner_gives_way_only_to_an_empty_server(
    tmp_path: Path, meanwhile: str
) -> None:
    with a_cluster(tmp_path) as cluster:
        name = await remove_a_dead_follower(cluster)
        others, former = tuple(cluster.processes), cluster.ports[name]
        ports = cluster.ports[name] = (free_port(), free_port())
        new = f"{name}={cluster.place(name)}"
        options = [f"--name={name}", f"--servers={new}", "--join"]
        cluster._run(name, "controlplane", [*options, f"--data={tmp_path / 'new'}"])
        async with cluster.client() as client:
            await client.add_server(name, *(f"127.0.0.1:{port}" for port in ports))
        await cluster.digests_agree()
        cluster.kill(name)
        is_replaced = meanwhile == "an empty one starts"
        if is_replaced:
            cluster._run(name, "controlplane", [*options, f"--data={tmp_path / 'empty'}"])
        elif meanwhile == "another leader":
            await restart(cluster, *others)
        else:
            cluster.ports[name] = former
            cluster.start(name)
            assert cluster.processes.pop(name).wait(PATIENCE_SECONDS) == EXIT_NOT_MEMBER

        async def is_silent() -> bool:
            async with cluster.client(*others) as client:
                return name not in answering(await client.status())

        await patiently(is_silent)
        timeout = f"--timeout={60 if is_replaced else 2}s"
        code, told = await cluster.orbctl("server", "replace", name, new, "-y", timeout)
        assert (code, "is removed" in told) == (0 if is_replaced else 3, is_replaced), told
