"""The released version and today's side by side, until all servers and agents are upgraded."""

import asyncio
import shutil
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest

from cli.client import Client
from cli.queries import Query, Unsupported
from controlplane.state.snapshots import chunks
from controlplane.state.tables import RULES, State
from controlplane.state.vocabulary import SINCE
from orb.lifecycle import Availability
from tests.cluster.harness import ROOT, SERVERS, Cluster, an_app, patiently
from tests.cluster.test_backup import copy_running, recovered

pytestmark = [pytest.mark.slow]

RELEASED = "8304b1f"
"""The commit that people run."""
MISSING_CALLS = """
import os, signal
from orb import system_calls
vars(os).setdefault("pidfd_open", lambda pid, flags=0: system_calls.pidfd_open(pid))
vars(signal).setdefault("pidfd_send_signal", system_calls.pidfd_send_signal)
"""
"""Its agent needs two functions that some builds of Python lack, such as that of conda."""
COMMAND = ("sleep", "1000")


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The code of the released version, out of this repository's history."""
    folder = tmp_path_factory.mktemp("released")
    packed = subprocess.run(
        ["git", "archive", RELEASED], cwd=ROOT, capture_output=True, check=False
    )
    assert packed.returncode == 0, (
        f"the released commit {RELEASED} is not in this clone: `git fetch --unshallow` brings it "
        f"({packed.stderr.decode().strip()})"
    )
    subprocess.run(["tar", "x", "-C", folder], input=packed.stdout, check=True)
    # Otherwise its agents would report the version that is installed.
    (folder / "orb-0.1.0.dist-info").mkdir()
    (folder / "orb-0.1.0.dist-info/METADATA").write_text("Name: orb\nVersion: 0.1.0\n")
    shutil.copy(ROOT / "orb/system_calls.py", folder / "orb")
    with (folder / "agent/__init__.py").open("a") as start:
        start.write(MISSING_CALLS)
    # Once, instead of by each of the processes that start together.
    packages = [folder / name for name in ("orb", "controlplane", "agent")]
    subprocess.run([sys.executable, "-m", "compileall", "-q", *packages], check=True)
    return folder


@pytest.mark.long
async def test_servers_and_agents_are_upgraded_one_by_one(released: Path, tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    cluster.sources = dict.fromkeys([*SERVERS, "n1", "n2"], released)
    cluster.start()
    try:
        for node in ("n1", "n2"):
            cluster.start_agent(node, "--runtime=process", "--proxy=off")
        async with cluster.client() as client:
            await patiently(client.status)
            await works(client, "before")

            await restart(cluster, "s1", today=True)
            while (leader := await cluster.leader()) != "s1":  # one that stops hands over
                await restart(cluster, leader)
            upgrade_agent(cluster, "n1")
            await works(client, "led-by-the-new")
            view = await client.status()
            assert [one.version for one in view.servers] == [version("orb"), "0.1.0", "0.1.0"]
            assert [one for one in view.problems if "different versions of Orb" in one]
            await patiently(lambda: agents_are(client, [version("orb"), "0.1.0"]))

            await restart(cluster, "s1")
            assert await cluster.leader() in {"s2", "s3"}
            await works(client, "led-by-the-old")
            with pytest.raises(Unsupported):
                await client.top(Query(kind="services"))

            await restart(cluster, "s2", today=True)
            await restart(cluster, "s3", today=True)
            upgrade_agent(cluster, "n2")
            await works(client, "after")
            assert await client.top(Query(kind="services"))
            await patiently(lambda: follows_the_newest_rules(client))
        await cluster.digests_agree()
    finally:
        cluster.close()


@pytest.mark.parametrize("rules", [1, RULES])
def test_the_released_version_opens_only_snapshots_of_its_own_rules(
    released: Path, rules: int
) -> None:
    """It would drop what it does not know, and a majority of such servers could lead."""
    state = State(rules=rules, words=frozenset() if rules == 1 else SINCE)
    code = "import sys, controlplane.state.snapshots as s; s.restored([sys.stdin.buffer.read()])"
    read = subprocess.run(
        [sys.executable, "-c", code],
        input=b"".join(chunks(state)),
        cwd=released,
        env={"PYTHONPATH": str(released)},
        capture_output=True,
        check=False,
    )
    told = (read.returncode, b"Run a newer Orb on this server" in read.stderr)
    assert told == ((0, False) if rules == 1 else (1, True))


async def restart(cluster: Cluster, server: str, *, today: bool = False) -> None:
    """Start a server again, with today's code if asked, and wait until it answers."""
    assert cluster.terminate(server) == 0
    if today:
        del cluster.sources[server]
    cluster.start(server)
    await patiently(lambda: cluster.digest(server))


def upgrade_agent(cluster: Cluster, node: str) -> None:
    cluster.terminate(node)
    del cluster.sources[node]
    cluster.start_agent(node)


async def works(client: Client, app: str) -> None:
    """What people do every day: apply, scale, cordon and uncordon."""
    await patiently(lambda: client.apply("default", an_app(app, replicas=1, command=COMMAND)))
    await patiently(lambda: runs(client, app, 1))
    await patiently(lambda: client.scale("default", app, {app: 2}))
    await patiently(lambda: client.set_availability("n1", Availability.CORDONED))
    await patiently(lambda: client.set_availability("n1", Availability.ACTIVE))
    await patiently(lambda: runs(client, app, 2))


async def agents_are(client: Client, versions: list[str]) -> bool:
    return [one.agent_version for one in await client.nodes()] == versions


async def runs(client: Client, app: str, replicas: int) -> bool:
    found = await client.get(Query(kind="services"))
    return [view.ready for view in found if view.app == app] == [replicas]  # type: ignore[union-attr]


async def follows_the_newest_rules(client: Client) -> bool:
    view = await client.status()
    events = await client.get(Query(kind="events"))
    told = [event.message for event in events if event.kind == "cluster.rules"]  # type: ignore[union-attr]
    return not view.problems and told == [f"all servers know the rules {RULES} now"]


async def test_a_copy_from_before_the_upgrade_keeps_the_upgraded_nodes(
    released: Path, tmp_path: Path
) -> None:
    """The copy lacks the identity that their agents have learned since."""
    cluster = Cluster(tmp_path, ("s1",))
    cluster.sources = {"s1": released}
    cluster.start()
    try:
        cluster.start_agent("n1", "--runtime=process", "--proxy=off")
        async with cluster.client() as client:
            await patiently(lambda: client.apply("default", an_app(replicas=1, command=COMMAND)))
            await patiently(lambda: runs(client, "shop", 1))
            copy_running(tmp_path / "s1", tmp_path / "copy")
            await restart(cluster, "s1", today=True)
            await patiently(lambda: asyncio.to_thread((tmp_path / "n1" / "cluster").exists))

            cluster.kill("s1")
            shutil.rmtree(tmp_path / "s1")
            shutil.copytree(tmp_path / "copy", tmp_path / "s1")
            recovered(cluster, "s1")
            cluster.start("s1")

            await patiently(lambda: client.scale("default", "shop", {"shop": 2}))
            await patiently(lambda: runs(client, "shop", 2), 30)
            assert len(list((tmp_path / "n1").glob("processes/tasks/*"))) == 2  # the first stays
    finally:
        cluster.close()


async def test_the_last_released_server_is_replaced_under_its_name_on_another_machine(
    released: Path, tmp_path: Path
) -> None:
    cluster = Cluster(tmp_path)
    cluster.sources = {"s3": released}
    cluster.start()
    try:
        await patiently(lambda: cluster.digest("s3"))
        while await cluster.leader() == "s3":
            await restart(cluster, "s3")
        async with cluster.client("s1", "s2") as client:
            await patiently(lambda: servers_are(client, [version("orb"), version("orb"), "0.1.0"]))
            cluster.kill("s3")
            cluster.sources.clear()
            shutil.rmtree(tmp_path / "s3")
            cluster.join("s3")

            code, told = await cluster.orbctl(
                "server", "replace", "s3", f"s3={cluster.place('s3')}", "-y"
            )

            events = await client.get(Query(kind="events"))
        assert code == 0, told
        assert [name for name in ("s1", "s2") if "too old" in cluster.log(name)] == []
        withdrawn = [one.message for one in events if one.kind == "user.forgotten"]  # type: ignore[union-attr]
        assert withdrawn == ["the certificates of the server s3 are refused from now on"]
    finally:
        cluster.close()


async def servers_are(client: Client, versions: list[str]) -> bool:
    return [one.version for one in (await client.status()).servers] == versions
