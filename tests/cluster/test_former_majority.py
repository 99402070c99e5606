"""A recovered server keeps running beside its former majority, and reports it. Its agents
refuse that majority."""

import asyncio
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from controlplane.main import EXIT_NOT_MEMBER
from controlplane.raft.commit_mark import COMMITTED
from tests.cluster.harness import PATIENCE_SECONDS, ROOT, Cluster, a_cluster, free_port, patiently
from tests.cluster.test_backup import applied, copy_running, recovered

pytestmark = [pytest.mark.slow]


async def store(cluster: Cluster, name: str, *servers: str) -> None:
    async with cluster.client(*servers) as client:

        async def stored() -> bool:
            await client.set_secret("default", name, name.encode())
            return True

        await patiently(stored)


async def test_a_former_majority_that_has_changed_its_members_is_reported(tmp_path: Path) -> None:
    """It does not believe that it was removed: its own change of the members is the later one."""
    with a_cluster(tmp_path) as cluster:
        await store(cluster, "before")
        await cluster.digests_agree()
        cluster.kill("s1")
        for number in range(10):
            await store(cluster, f"theirs{number}", "s2", "s3")
        async with cluster.client("s2", "s3") as client:
            await client.add_server("s4", *(f"127.0.0.1:{free_port()}" for _ in range(2)))
        cluster.kill("s2", "s3")
        recovered(cluster, "s1")
        cluster.start("s1")
        await store(cluster, "own", "s1")

        cluster.start("s2", "s3")
        await store(cluster, "later", "s2", "s3")

        cluster.names = ("s1",)

        async def is_reported() -> bool:
            return "knows it with another data folder" in (await cluster.orbctl("status"))[1]

        await patiently(is_reported)
        listed = (await cluster.orbctl("secret", "ls"))[1].splitlines()[1:]
        assert [line.split()[1] for line in listed] == ["before", "own"]


def starts(cluster: Cluster, app: str) -> int:
    volume = cluster.folder / "n1" / "processes" / "volumes" / f"default.{app}.data"
    return len((volume / "log").read_text().splitlines())


def change_cluster(cluster: Cluster) -> None:
    options = ["--name=n1", "--servers=127.0.0.1", f"--data={cluster.folder / 'n1'}"]
    command = [sys.executable, "-m", "agent.main", "change-cluster", *options]
    subprocess.run(command, check=True, cwd=ROOT, capture_output=True)


async def recover_s1_and_apply(cluster: Cluster) -> None:
    """Leaves all servers stopped, a copy of s1 from before its recovery, and the app `late`."""
    await patiently(cluster.leader)
    cluster.start_agent("n1", "--runtime=process")
    assert await applied(cluster, "kept") == 0
    await cluster.digests_agree()
    cluster.kill(*cluster.names)
    copy_running(cluster.folder / "s1", cluster.folder / "copy")
    recovered(cluster, "s1")
    cluster.start("s1")
    await store(cluster, "own", "s1")
    assert await applied(cluster, "late") == 0
    cluster.kill("s1")


async def sessions_exceed(cluster: Cluster, before: int) -> None:
    async def has_another() -> bool:
        return cluster.log("n1").count("in session") > before

    await patiently(has_another)


async def test_an_agent_refuses_the_former_majority_until_a_person_allows_it(
    tmp_path: Path,
) -> None:
    with a_cluster(tmp_path) as cluster:
        await recover_s1_and_apply(cluster)
        sessions = cluster.log("n1").count("in session")
        cluster.terminate("n1")
        cluster.start_agent("n1")
        cluster.start("s2", "s3")

        async def has_called() -> bool:
            is_named = "these nodes refuse this leader" in (await cluster.orbctl("status"))[1]
            return is_named or cluster.log("n1").count("in session") > sessions

        await patiently(has_called)
        assert cluster.log("n1").count("in session") == sessions
        assert "from before an `orb-server recover`" in cluster.log("n1")

        change_cluster(cluster)
        await sessions_exceed(cluster, sessions)


@pytest.mark.parametrize("name", ["s1", pytest.param("s2", marks=pytest.mark.soak)])
async def test_an_agent_obeys_a_server_that_is_recovered_from_older_data(
    tmp_path: Path, name: str
) -> None:
    """From a backup of the recovered server, or from a server of the former majority."""
    with a_cluster(tmp_path) as cluster:
        await recover_s1_and_apply(cluster)
        sessions = cluster.log("n1").count("in session")
        shutil.rmtree(tmp_path / "s1")
        shutil.copytree(tmp_path / "copy", tmp_path / "s1")
        recovered(cluster, name)
        cluster.start(name)

        await sessions_exceed(cluster, sessions)
        assert starts(cluster, "kept") == 1


async def test_a_server_that_has_returned_to_a_snapshot_is_obeyed_only_after_a_recovery(
    tmp_path: Path,
) -> None:
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await patiently(cluster.leader)
        cluster.start_agent("n1", "--runtime=process")
        assert await applied(cluster, "kept") == 0
        copy_running(tmp_path / "s1", tmp_path / "copy")
        for number in range(20):
            await store(cluster, f"late{number}")
        assert await applied(cluster, "late") == 0
        cluster.kill("s1")
        sessions = cluster.log("n1").count("in session")
        shutil.rmtree(tmp_path / "s1")
        shutil.copytree(tmp_path / "copy", tmp_path / "s1")
        cluster.start("s1")

        async def is_reported() -> bool:
            return "have obeyed newer data: n1." in (await cluster.orbctl("status"))[1]

        await patiently(is_reported)
        assert cluster.log("n1").count("in session") == sessions

        cluster.kill("s1")
        recovered(cluster, "s1")
        cluster.start("s1")
        await sessions_exceed(cluster, sessions)


async def test_an_intact_server_keeps_its_data_beside_a_majority_from_a_snapshot(
    tmp_path: Path,
) -> None:
    def is_marked(index: int) -> bool:
        return int((tmp_path / "s3" / COMMITTED).read_text().split()[0]) >= index

    with a_cluster(tmp_path) as cluster:
        await store(cluster, "before")
        await cluster.digests_agree()
        for name in ("s1", "s2"):
            copy_running(tmp_path / name, tmp_path / f"copy of {name}")
        await store(cluster, "late")
        index = int((await cluster.digests_agree()).split()[0])
        await patiently(lambda: asyncio.to_thread(is_marked, index))
        cluster.kill(*cluster.names)
        for name in ("s1", "s2"):
            shutil.rmtree(tmp_path / name)
            (tmp_path / f"copy of {name}").rename(tmp_path / name)
        cluster.start("s1", "s2")
        await store(cluster, "theirs", "s1", "s2")

        cluster.start("s3")

        assert cluster.processes.pop("s3").wait(PATIENCE_SECONDS) == EXIT_NOT_MEMBER
        assert "lacks changes which only server s3 has" in cluster.log("s3")
        cluster.kill("s1", "s2")
        recovered(cluster, "s3")
        cluster.start("s3")
        cluster.names = ("s3",)
        await store(cluster, "own")
        listed = (await cluster.orbctl("secret", "ls"))[1].splitlines()[1:]
        assert [line.split()[1] for line in listed] == ["before", "late", "own"]
