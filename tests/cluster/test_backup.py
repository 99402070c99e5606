"""A copy of a server's data folder, made while it runs, brings back a cluster that is lost."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cli.queries import Query
from tests.cluster.harness import ROOT, Cluster, a_cluster, patiently

pytestmark = [pytest.mark.slow]

APP = """\
name: {name}
services:
  {name}:
    image: any
    command: sh -c 'echo started >> $$ORB_VOLUME_DATA/log; exec sleep 10000'
    volumes: [data:/data]
volumes: {{data: {{}}}}
"""


async def applied(cluster: Cluster, name: str) -> int:
    manifest = cluster.folder / f"{name}.yaml"
    manifest.write_text(APP.format(name=name))
    return (await cluster.orbctl("apply", str(manifest)))[0]


def copy_running(data: Path, copy: Path) -> None:
    subprocess.run(["cp", "-a", data, copy], check=True)


def recovered(cluster: Cluster, name: str, *others: str) -> str:
    """Make a server the only one, as an operator does. Its `servers` also has the *others*."""
    code = "from controlplane.main import main; main()"
    options = [
        f"--name={name}",
        f"--servers={name}={cluster.place(name)}",
        *(f"--servers={other}" for other in others),
        f"--data={cluster.folder / name}",
        f"--certs={cluster.folder / 'certs' / name}",
    ]
    command = [sys.executable, "-c", code, "recover", *options]
    surroundings = {**os.environ, "PYTHONPATH": str(ROOT)}
    done = subprocess.run(command, check=True, env=surroundings, capture_output=True, text=True)
    return done.stdout


async def test_a_copy_of_a_running_server_brings_the_cluster_back(tmp_path: Path) -> None:
    """What was applied since ends, and continues with its data once it is applied again."""
    with a_cluster(tmp_path) as cluster:
        await patiently(cluster.leader)
        cluster.start_agent("n1", "--runtime=process")
        assert await applied(cluster, "kept") == 0
        copy_running(tmp_path / "s1", tmp_path / "copy")
        assert await applied(cluster, "late") == 0

        cluster.kill(*cluster.names)
        for name in cluster.names:
            shutil.rmtree(tmp_path / name)
        shutil.copytree(tmp_path / "copy", tmp_path / "s1")
        assert "server s1 is now the only server of its cluster" in recovered(cluster, "s1")
        cluster.start("s1")

        async with cluster.client() as client:
            found = await patiently(lambda: client.get(Query(kind="services")))
        assert [getattr(one, "app", "") for one in found] == ["kept"]
        assert await applied(cluster, "late") == 0
        volumes = tmp_path / "n1" / "processes" / "volumes"
        starts = [
            (volumes / f"default.{name}.data" / "log").read_text() for name in ("kept", "late")
        ]
        assert starts == ["started\n", "started\nstarted\n"]


async def test_servers_that_have_each_been_recovered_report_each_other(tmp_path: Path) -> None:
    with a_cluster(tmp_path) as cluster:
        await patiently(cluster.leader)
        cluster.start_agent("n1", "--runtime=process")
        assert await applied(cluster, "kept") == 0
        copy_running(tmp_path / await cluster.leader(), tmp_path / "copy")
        cluster.kill(*cluster.names)
        for name in ("s1", "s2"):
            shutil.rmtree(tmp_path / name)
            shutil.copytree(tmp_path / "copy", tmp_path / name)
            recovered(cluster, name)
        cluster.start("s1")
        cluster.start("s2")

        async def is_reported() -> bool:
            async with cluster.client() as client:
                status = await client.status()
            other = {"s1": "s2", "s2": "s1"}[status.leader]
            return any(one.startswith(f"{other} also continued alone") for one in status.problems)

        await patiently(is_reported)


async def test_a_copy_is_not_recovered_beside_a_server_that_was_added_since(tmp_path: Path) -> None:
    """That server has newer data. A mistyped name of another one does not matter."""
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await patiently(cluster.leader)
        copy_running(tmp_path / "s1", tmp_path / "copy")
        cluster.join("s2")
        s2 = f"s2={cluster.place('s2')}"
        assert (await cluster.orbctl("server", "add", s2))[0] == 0
        cluster.kill("s1")
        shutil.rmtree(tmp_path / "s1")
        (tmp_path / "copy").rename(tmp_path / "s1")

        with pytest.raises(subprocess.CalledProcessError) as refusal:
            recovered(cluster, "s1", "s3=s3..invalid", s2)

        peer = f"{cluster.address}:{cluster.ports['s2'][1]}"
        assert (refusal.value.returncode, refusal.value.stderr.splitlines()[0]) == (
            1,
            f"orb-server: server s2 still runs at {peer}: nothing was changed",
        )
