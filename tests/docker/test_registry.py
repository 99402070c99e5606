"""A private registry on loopback: nodes pull as the environment logs in, and nobody sees how."""

import base64
import json
import os
import secrets
import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import docker
import docker.errors
import pytest

from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import CONTAINERD, Images
from orb.images import Login, pinned_name
from orb.spec import ContainerSpec, TaskSpec
from orb.tls import cluster_mark
from tests.cluster.harness import a_cluster, free_port, patiently
from tests.docker.conftest import IMAGE
from tests.docker.engines import HOST, an_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

PROGRAM = "docker-registry"
HASHED = "me:$2y$05$JiVFIgSp/8d06wYpjUXRYe9PH4SouXJ27Wd5EumQ4Q6btIYqTJFD."
"""`me:hush`, as htpasswd writes it."""
AUTH = {"username": "me", "password": "hush"}


@dataclass(frozen=True)
class Registry:
    """One that wants a login."""

    host: str
    engine: docker.DockerClient

    @property
    def image(self) -> str:
        return f"{self.host}/team/app:1"

    def publish(self, folder: Path) -> str:
        """A new image under that name, which the engine then forgets; its digest there."""
        context = folder / "image"
        context.mkdir(exist_ok=True)
        (context / "blob").write_bytes(secrets.token_bytes(16))
        (context / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY blob /blob\n")
        made, _ = self.engine.images.build(path=str(context), tag=self.image, rm=True)
        for line in self.engine.api.push(self.image, auth_config=AUTH, stream=True, decode=True):
            assert "error" not in line, line
        made.reload()
        (digest,) = made.attrs["RepoDigests"]
        self.engine.images.remove(made.id, force=True)
        return str(digest)


@pytest.fixture
def registry(tmp_path: Path, engine: docker.DockerClient) -> Iterator[Registry]:
    if shutil.which(PROGRAM) is None:
        pytest.skip(f"{PROGRAM} is not installed")
    host = f"127.0.0.1:{free_port()}"
    (tmp_path / "htpasswd").write_text(f"{HASHED}\n")
    settings = {
        "version": 0.1,
        "log": {"level": "error"},
        "storage": {"filesystem": {"rootdirectory": str(tmp_path / "store")}},
        "http": {"addr": host},
        "auth": {"htpasswd": {"realm": "orb", "path": str(tmp_path / "htpasswd")}},
    }
    (tmp_path / "registry.yml").write_text(json.dumps(settings))
    with (tmp_path / "registry.log").open("wb") as log:
        process = subprocess.Popen(
            [PROGRAM, "serve", str(tmp_path / "registry.yml")], stdout=log, stderr=log
        )
    try:
        _wait_for_login(engine, host)
        yield Registry(host, engine)
    finally:
        process.terminate()
        process.wait(10)


def _wait_for_login(engine: docker.DockerClient, host: str) -> None:
    deadline = time.monotonic() + 20
    while True:
        try:
            engine.api.login(**AUTH, registry=host, reauth=True)
        except docker.errors.APIError:
            assert time.monotonic() < deadline
            time.sleep(0.2)
        else:
            engine.api._auth_configs["auths"].clear()
            return


@pytest.mark.parametrize("name", ["", "own"])
async def test_a_node_pulls_with_its_own_login(tmp_path, monkeypatch, engine, registry, name):
    digest = registry.publish(tmp_path)
    helper = tmp_path / "docker-credential-own"
    helper.write_text("""#!/bin/sh\necho '{"Username": "me", "Secret": "hush"}'\n""")
    helper.chmod(0o755)
    auth = "" if name else base64.b64encode(b"me:hush").decode()
    config = {
        "auths": {f"http://{registry.host}/v2/": {"auth": auth}},
        "credHelpers": {registry.host: name},
    }
    (tmp_path / "config.json").write_text(json.dumps(config))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    own = Engine(os.environ.get("DOCKER_HOST", "unix:///var/run/docker.sock"))
    try:
        assert await Images(own).in_registry(registry.image, None) == digest
        await Images(own).pull(digest, "")
    finally:
        await own.close()

    assert engine.api.inspect_image(digest)["RepoDigests"] == [digest]
    engine.api.remove_image(digest)


@pytest.mark.long
async def test_an_image_of_a_private_registry_runs_once_its_environment_has_a_login(
    tmp_path: Path, engine: docker.DockerClient, registry: Registry
) -> None:
    """And a node that does not reach the registry gets it from one that has it."""
    first = registry.publish(tmp_path)
    path = tmp_path / "compose.yaml"
    path.write_text(
        f"name: reg\nservices:\n  web:\n    image: {registry.image}\n"
        "    command: [sleep, '1000']\n    stop_grace_period: 0s\n"
        "    deploy: {mode: global, update_config: {monitor: 0s}}\n"
    )
    with a_cluster(tmp_path, ("s1",)) as cluster:
        mark = cluster_mark(tmp_path / "certs" / "admin" / "ca.pem")
        cluster.start_agent("n1", "--runtime=docker", "--proxy=off")
        try:
            async with cluster.client() as client:

                async def node_ready() -> bool:
                    return [view.state for view in await client.nodes()] == ["ready"]

                await patiently(node_ready)
                code, said = await cluster.orbctl("apply", "-f", str(path))
                assert (code, f"orbctl registry login {registry.host}" in said) == (1, True)

                login = Login("me", "hush")
                await client.set_secret("default", f"registry/{registry.host}", login.content)
                code, said = await cluster.orbctl("apply", "-f", str(path))
                assert code == 0, said
                assert running(engine, mark) == [first]

                second = registry.publish(tmp_path)
                code, said = await cluster.orbctl("apply", "-f", str(path))
                assert code == 0, said
                before, after = (each.partition("@")[2][:19] for each in (first, second))
                assert f"web: image {registry.image} {before} -> {after}" in said

                async def only_the_second_runs() -> bool:
                    return running(engine, mark) == [second]

                await patiently(only_the_second_runs)  # the first was told to stop
                with an_engine() as far:  # in a network without the registry
                    cluster.start_agent(
                        "n2", "--runtime=docker", "--proxy=off", f"--docker-host={far.host}"
                    )
                    identity = engine.images.get(second).id

                    async def runs_there_too() -> bool:
                        return far.running() == [identity]

                    await patiently(runs_there_too)
                    _, said = await cluster.orbctl("status")
                    assert f"n2 cannot pull images from the registry {registry.host} as " in said
            assert "hush" not in inspected(engine, mark)
            assert "hush" not in "".join(cluster.log(name) for name in ("n1", *cluster.names))
        finally:
            cluster.close()
            clean(engine, mark, registry)


async def test_a_prune_spares_the_last_three_images_of_each_service(
    tmp_path: Path, engine: docker.DockerClient, registry: Registry
) -> None:
    """The login may have expired when a job or `undo` needs them. Older ones still free the disk,
    also if each has its own tag, and Orb's cleanup removes the others."""
    images = Images(Engine(HOST))
    pins = [registry.publish(tmp_path) for _ in range(5)]
    names = [f"{registry.image}.{number}" for number in range(5)]
    for pin, name, service in zip(pins, names, ["job"] + ["web"] * 4, strict=True):
        await images.pull(pinned_name(name, pin), "", Login("me", "hush"))
        spec = TaskSpec(container=ContainerSpec(image=name, image_digest=pin))
        await images.have(spec, "prod", service)

    engine.images.prune()

    stays = CONTAINERD in str(engine.info()["DriverStatus"])  # there, a digest counts as a name
    assert [await images.is_there(pin, "") for pin in pins] == [True, stays, True, True, True]
    for pin, name in zip(pins, names, strict=True):
        await images.remove(pin, pinned_name(name, pin))
    assert engine.images.list(f"{registry.host}/team/app") == []


def running(engine: docker.DockerClient, mark: str) -> list[str]:
    """What a registry calls the images of what runs."""
    found = engine.containers.list(filters={"label": f"orb.cluster={mark}"})
    return [digest for one in found for digest in one.image.attrs["RepoDigests"]]


def inspected(engine: docker.DockerClient, mark: str) -> str:
    found = engine.api.containers(all=True, filters={"label": f"orb.cluster={mark}"})
    return "".join(json.dumps(engine.api.inspect_container(one["Id"])) for one in found)


def clean(engine: docker.DockerClient, mark: str, registry: Registry) -> None:
    ours = {"label": f"orb.cluster={mark}"}
    for container in engine.api.containers(all=True, filters=ours):
        engine.api.remove_container(container["Id"], force=True, v=True)
    for network in engine.networks.list(filters=ours):
        network.remove()
    for image in engine.images.list():
        if any(each.startswith(registry.host) for each in image.attrs["RepoDigests"]):
            engine.images.remove(image.id, force=True)
