"""Apps of several services run through their unmodified Compose files: they find each other by
name, keep their data, see their files, and leave nothing behind."""

import asyncio
import urllib.request
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import docker
import docker.errors
import pytest

from agent.runtime.containers.body import LABEL_CLUSTER, LABEL_REPLICA
from orb.errors import OrbError
from orb.tls import cluster_mark
from tests.cluster.harness import Cluster, a_cluster, patiently
from tests.docker.commands import run_in
from tests.docker.standins import BUSYBOX, images
from tests.docker.test_cluster import removed  # noqa: F401 - a fixture

pytestmark = [pytest.mark.long, pytest.mark.docker]

APPS = Path(__file__).parent / "apps"
REGISTRY = "orb.test"
APPLY_S = 240
"""How long one app may take on a machine that does other things too."""
LOOK_EVERY_S = 1.0
"""The engine needs much time to list its containers."""


@dataclass(frozen=True)
class Told:
    """An app, and what is to be true of it."""

    manifest: str
    app: str
    running: tuple[str, ...]
    """Its replicas that stay."""
    data: Mapping[str, str] = field(default_factory=dict)
    """For replicas that keep data: the folder of it."""
    files: Mapping[tuple[str, str], str] = field(default_factory=dict)
    """For a replica and a path: what is in the file."""
    pages: tuple[int, ...] = ()
    """Published ports on which a web page is had."""
    arguments: Mapping[str, str] = field(default_factory=dict)
    """For a replica: what its program was started with."""


TOLD = (
    Told(
        "voting/compose.yaml",
        "voting",
        ("vote/1", "result/1", "worker/1", "redis/1", "db/1"),
        pages=(
            31080,
            31081,
        ),
        data={"db/1": "/var/lib/postgresql/data"},
        arguments={"vote/1": "python app.py", "result/1": "nodemon server.js"},
    ),
    Told(
        "shop/compose.yaml",
        "little-shop",
        ("proxy/1", "api/1", "api/2", "worker/1", "redis/1"),
        pages=(31083,),
        data={"redis/1": "/data"},
        files={
            ("proxy/1", "/etc/nginx/conf.d/default.conf"): (
                "server { listen 80; location / { proxy_pass http://api:8000; } }\n"
            ),
            ("api/1", "/run/secrets/db_password"): "not-so-secret",
            ("api/2", "/etc/shop/key"): "key-of-the-env-file",
            ("api/1", "/etc/shop/settings.toml"): (
                'title = "shop"\nprice = "5 $"\nlevel = "info"\n'
            ),
        },
        arguments={"api/1": "serve --port 8000", "worker/1": "celery worker -l info"},
    ),
    Told(
        "migrate/compose.yaml",
        "migrate",
        ("app/1", "db/1"),
        pages=(31084,),
        data={"db/1": "/var/lib/postgresql/data"},
        files={
            ("db/1", "/run/secrets/password"): "from-the-included-env",
            ("db/1", "/docker-entrypoint-initdb.d/init.sql"): "create table t (i int);\n",
        },
    ),
)
MORE = (
    Told(
        "wordpress/docker-compose.yml",
        "wordpress",
        ("db/1", "wordpress/1", "phpmyadmin/1"),
        pages=(31082,),
        data={"db/1": "/var/lib/mysql", "wordpress/1": "/var/www/html"},
        arguments={"db/1": "--default-authentication-plugin=mysql_native_password"},
    ),
    Told(
        "elk/docker-compose.yml",
        "elk",
        ("elasticsearch/1", "logstash/1", "kibana/1"),
        pages=(
            31200,
            31601,
        ),
        data={"elasticsearch/1": "/usr/share/elasticsearch/data"},
        files={
            ("kibana/1", "/usr/share/kibana/config/kibana.yml"): (
                "server.name: kibana\nelasticsearch.hosts: [ http://elasticsearch:9200 ]\n"
            ),
            ("logstash/1", "/usr/share/logstash/pipeline/logstash.conf"): (
                "input { tcp { port => 50000 } }\n"
                'output { elasticsearch { hosts => "elasticsearch:9200" } }\n'
            ),
        },
    ),
    Told(
        "monitoring/docker-compose.yml",
        "monitoring",
        ("prometheus/1", "alertmanager/1", "nodeexporter/1", "grafana/1"),
        pages=(31300,),
        data={"prometheus/1": "/prometheus", "grafana/1": "/var/lib/grafana"},
        arguments={
            "nodeexporter/1": "--path.procfs=/host/proc --collector.filesystem."
            "ignored-mount-points=^/(sys|proc|dev|host|etc)($|/)"
        },
    ),
)
"""Apps of the same parts in other arrangements."""


@dataclass(frozen=True)
class Node:
    """A cluster of one server and one node on the machine's engine."""

    cluster: Cluster
    engine: docker.DockerClient
    mark: str

    def containers(self, app: str) -> dict[str, str]:
        """The running containers of an app: name of the replica to id."""
        found = self.engine.api.containers(filters={"label": f"{LABEL_CLUSTER}={self.mark}"})
        named = {one["Labels"][LABEL_REPLICA]: one["Id"] for one in found}
        return {
            name.split("/", 2)[2]: container
            for name, container in named.items()
            if name.split("/")[1] == app
        }

    def run(self, container: str, *words: str) -> str:
        """What a command inside a container writes, or why it fails."""
        try:
            code, output = run_in(self.engine.containers.get(container), *words)
        except docker.errors.APIError as error:
            return f"[{error}]"
        text = output.decode()
        return text if code == 0 else f"[{code}] {text}"

    async def ready(self, told: Told) -> dict[str, str]:
        """The containers of an app, once each has found all that it needs."""

        async def look() -> dict[str, str]:
            found = self.containers(told.app)
            if not found.keys() >= {*told.running}:
                return {}
            kept = {name: found[name] for name in told.running}
            return kept if all(map(self.is_ready, kept.values())) else {}

        return await patiently(look, APPLY_S, LOOK_EVERY_S)

    def is_ready(self, container: str) -> bool:
        """Whether the last line that it has written says so."""
        return bool(self.engine.api.logs(container, tail=1).startswith(b"ready"))

    async def orbctl(self, *arguments: str) -> str:
        code, output = await self.cluster.orbctl(*arguments)
        assert code == 0, (
            f"orbctl {' '.join(arguments)}\n{output}\n{self.cluster.log('n1')[-3000:]}"
        )
        return output


@pytest.mark.parametrize(
    "apps", [TOLD, pytest.param(MORE, marks=pytest.mark.soak)], ids=["usual", "more"]
)
async def test_apps_run_as_their_files_say(
    apps: Sequence[Told],
    tmp_path: Path,
    engine: docker.DockerClient,
    removed: list[str],  # noqa: F811 - the fixture
) -> None:
    if not BUSYBOX.exists():
        pytest.skip("the stand-ins are made of a static busybox")
    with images(engine, REGISTRY), a_cluster(tmp_path, ("s1",)) as cluster:
        mark = cluster_mark(tmp_path / "certs" / "admin" / "ca.pem")
        removed.append(mark)
        cluster.start_agent("n1", "--runtime=docker")
        node = Node(cluster, engine, mark)
        await cluster.leader()
        # All are waited for: an orbctl that is left running would be told as another failure.
        ends = await asyncio.gather(*(runs(node, each) for each in apps), return_exceptions=True)
        wrong = [str(each) for each in ends if each is not None]
        assert not wrong, "\n".join(wrong)
        await nothing_is_left(node, apps)


async def runs(node: Node, told: Told) -> None:
    """One app from its file to its end."""
    await node.orbctl("apply", "-f", str(APPS / told.manifest), f"--timeout={APPLY_S}")
    before = await node.ready(told)
    for (replica, path), content in told.files.items():
        assert node.run(before[replica], "cat", path) == content
    for replica, words in told.arguments.items():
        assert node.run(before[replica], "cat", "/tmp/args") == f"{words}\n"  # noqa: S108 - in a container
    for port in told.pages:
        assert await patiently(lambda port=port: page(port))  # type: ignore[misc]
    for replica in told.data:
        node.engine.api.kill(before[replica])

    async def again() -> dict[str, str]:
        found = await node.ready(told)
        return found if all(found[name] != before[name] for name in told.data) else {}

    after = await patiently(again, APPLY_S)
    for replica, folder in told.data.items():
        assert node.run(after[replica], "cat", f"{folder}/starts") == "start\nstart\n"
    await node.orbctl("delete", told.app, "-y", f"--timeout={APPLY_S}")


async def page(port: int) -> str:
    """What a published port of this machine answers. Raises OrbError if it does not."""
    try:
        return await asyncio.to_thread(_page, port)
    except OSError as error:
        raise OrbError(f"port {port}: {error}") from error


def _page(port: int) -> str:
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=5) as answer:
        return str(answer.read().decode())


async def nothing_is_left(node: Node, apps: Sequence[Told]) -> None:
    """No container and no network; the named volumes stay until somebody removes them."""
    ours = {"label": f"{LABEL_CLUSTER}={node.mark}"}

    async def empty() -> bool:
        return not (
            node.engine.api.containers(all=True, filters=ours)
            or node.engine.networks.list(filters=ours)
        )

    await patiently(empty)
    assert len(node.engine.volumes.list(filters=ours)) == sum(len(told.data) for told in apps)
