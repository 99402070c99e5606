"""What containers take over from images that say little."""

import asyncio
import base64
import json
import threading
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import docker
import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import WITHOUT_LAYERS, Images, OfImage
from agent.runtime.containers.pulls import Pulls, error_in
from agent.runtime.containers.registry_errors import is_about_image, is_passing
from controlplane.dispatcher.image_questions import REGISTRY_WITHIN_S
from orb.spec import ContainerSpec
from tests.virtual_time import run


class OneImage(Engine):
    """An engine with an image. It may have no configuration, as OCI allows."""

    def __init__(self, config: dict[str, Any] | None = None) -> None:
        self.host = "unix:///nowhere"
        self.config = config

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url=self.host, version="1.41")

    async def read(self, call: Callable[..., Any], *_: Any, **__: Any) -> Any:
        assert call.__name__ == "inspect_image"
        return {"Id": "sha256:1", "Config": self.config}


def test_an_image_without_a_configuration_exposes_and_declares_nothing() -> None:
    images, container = Images(OneImage()), ContainerSpec(image="bare:1")

    assert run(images.exposed(container)) == ()
    assert run(images.volumes(container)) == ()
    assert run(images.brings("sha256:1")) == OfImage()


@pytest.mark.parametrize(
    ("entrypoint", "command", "port"),
    [
        (["start"], ["redis-server"], 6379),
        (["start"], ["redis-server", "--appendonly", "yes"], 6379),
        (["start"], ["--appendonly", "yes"], 6379),
        (["start"], ["redis-cli", "ping"], None),
        (["start"], None, None),
        (["sh"], ["redis-server"], None),
        (None, ["redis-server"], None),
    ],
)
def test_the_program_of_an_image_listens_at_the_first_exposed_port(
    entrypoint: list[str] | None, command: list[str] | None, port: int | None
) -> None:
    image = OfImage(program=(["start"], ["redis-server"]))
    ports = {"1-99/tcp": {}, "16379/tcp": {}, "53/udp": {}, "6379/tcp": {}}

    assert image.port_of({"Entrypoint": entrypoint, "Cmd": command, "ExposedPorts": ports}) == port


@pytest.mark.parametrize(
    "test", [None, [], ["NONE"], ["CMD"], ["CMD-SHELL"], ["CMD-SHELL", ""], ["curl", "localhost"]]
)
def test_a_health_check_without_a_kind_or_a_command_is_none(test: list[str] | None) -> None:
    """As in Docker. Else the task never got ready, or was replaced again and again."""
    images = Images(OneImage({"Healthcheck": {"Test": test}}))

    assert run(images.brings("sha256:1")).healthcheck is None


@pytest.mark.parametrize(
    ("error", "passes"),
    [
        ("toomanyrequests: You have reached your pull rate limit.", True),
        ("received unexpected HTTP status: 503 Service Unavailable", True),
        ("unexpected status from HEAD request to https://r.test/v2/a: 429 Too Many Requests", True),
        ('Get "https://r.test/v2/": dial tcp: lookup r.test: no such host', True),
        ('Get "https://r.test/v2/": net/http: TLS handshake timeout', True),
        ("dial tcp 10.1.1.1:443: connect: connection refused", True),
        ("manifest for app:v5 not found: manifest unknown: manifest unknown", False),
        (
            "pull access denied for app, repository does not exist or may require 'docker login'",
            False,
        ),
        (
            "unexpected status from HEAD request to https://r.test:5000/v2/a: 401 Unauthorized",
            False,
        ),
        ("no matching manifest for linux/arm64/v8 in the manifest list entries", False),
        ("pull access denied for timeout, repository does not exist", False),
        ("manifest for r.test/geof:1 not found: manifest unknown", False),
        ("unexpected status from HEAD request to https://r.test/v2/a/manifests/512: 403 No", False),
    ],
)
def test_a_registry_that_is_away_says_nothing_of_an_image(error: str, *, passes: bool) -> None:
    assert is_passing(error) is passes
    assert is_about_image(error) is ("manifest" in error and "status" not in error)


@pytest.mark.parametrize(
    ("step", "error"),
    [
        ({"status": "Pulling"}, ""),
        ({"error": "old"}, "old"),
        ({"errorDetail": {"message": "new"}}, "new"),
        ({"errorDetail": {"message": "new"}, "error": "old"}, "new"),
        ({"errorDetail": {"code": 1}}, "unknown error"),
    ],
)
def test_an_error_among_progress_is_seen(step: dict[str, object], error: str) -> None:
    assert error_in(step) == error


class Denied(docker.APIClient):
    """A client whose registry wants a login."""

    def request(self, *_: Any, **__: Any) -> Any:
        raise docker.errors.NotFound("pull access denied")


class Denying(Engine):
    """An engine with that client."""

    async def pulls(self, *_: Any) -> docker.APIClient:
        return Denied(base_url=self.host, version="1.41")


def test_a_missing_credential_helper_is_not_blamed_on_the_engine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else the task waits for ever, although another node could send the image."""
    (tmp_path / "config.json").write_text('{"credsStore": "nonesuch"}')
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    engine = Denying(f"unix://{tmp_path}/engine.sock")

    with pytest.raises(RuntimeFailure) as caught:
        asyncio.run(Images(engine).pull("web:1", ""))
    asyncio.run(engine.close())

    assert (caught.value.temporary, caught.value.image_missing) == (False, True)
    assert str(caught.value) == (
        "the image web:1 is not on this node and cannot be pulled: the credential helper in the "
        "agent's ~/.docker/config.json fails: docker-credential-nonesuch not installed or not "
        "available in PATH; repair it or remove it there"
    )


@pytest.mark.parametrize("output", ["Please log in", "", "{}", "[]", '{"Username": "u"}'])
def test_a_credential_helper_that_prints_no_login_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, output: str
) -> None:
    (tmp_path / "config.json").write_text('{"credsStore": "odd"}')
    helper = tmp_path / "docker-credential-odd"
    helper.write_text(f"#!/bin/sh\necho '{output}'\n")
    helper.chmod(0o755)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    engine = Denying(f"unix://{tmp_path}/engine.sock")

    with pytest.raises(RuntimeFailure) as caught:
        asyncio.run(Images(engine).in_registry("web:1", None))
    asyncio.run(engine.close())

    assert str(caught.value) == (
        "the credential helper in the agent's ~/.docker/config.json fails: it does not print a "
        "login as JSON; repair it or remove it there"
    )


def test_a_credential_helper_has_a_home_under_systemd(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "config.json").write_text('{"credsStore": "pass"}')
    helper = tmp_path / "docker-credential-pass"
    helper.write_text(f'#!/bin/sh\necho "$HOME" >{tmp_path}/home\n')
    helper.chmod(0o755)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("HOME", raising=False)
    engine = Denying(f"unix://{tmp_path}/engine.sock")

    with pytest.raises(RuntimeFailure, match="does not print a login"):
        asyncio.run(Images(engine).in_registry("web:1", None))
    asyncio.run(engine.close())

    assert (tmp_path / "home").read_text() == f"{Path.home()}\n"


class Tagging(OneImage):
    """An engine that notes the tags that it is asked for, and may refuse them."""

    def __init__(self, store: str, *, refuses: bool = False) -> None:
        super().__init__()
        self.store, self.refuses = store, refuses
        self.tagged: list[tuple[str, ...]] = []

    async def read(self, call: Callable[..., Any], *_: Any, **__: Any) -> Any:
        if call.__name__ == "info":
            return {"DriverStatus": [["driver-type", self.store]]}
        return await super().read(call)

    async def change(self, call: Callable[..., Any], *words: Any, **_: Any) -> Any:
        assert call.__name__ == "tag"
        self.tagged.append(words)
        if self.refuses:
            raise RuntimeFailure("no space left on device")


@pytest.mark.parametrize("refuses", [False, True])
def test_the_containerd_store_gets_a_second_tag_for_an_image_that_a_build_would_delete(
    *, refuses: bool
) -> None:
    engines = [Tagging(store, refuses=refuses) for store in ("io.containerd.snapshotter.v1", "")]
    for engine in engines:
        run(Images(engine).reserve("sha256:1", "shop-web"))

    assert [each.tagged for each in engines] == [[("sha256:1", "shop-web", "latest-orb-next")], []]


class Loading(Engine):
    """An engine that loads an image, and then shows these layers."""

    def __init__(self, root: dict[str, object]) -> None:
        self.images = {"sha256:1": {"Id": "sha256:1", "RepoTags": [], "RootFS": root}}

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url="unix:///nowhere", version="1.51")

    async def upload(self, *_: Any, **__: Any) -> bytes:
        return b'{"stream":"Loaded image ID: sha256:1\\n"}'

    async def read(self, call: Callable[..., Any], *named: Any, **__: Any) -> Any:
        if call.__name__ == "info":
            return {"DockerRootDir": "/nowhere/docker"}
        return [] if call.__name__ == "containers" else self.images.get(named[0])

    async def change(self, call: Callable[..., Any], *named: Any, **__: Any) -> Any:
        assert call.__name__ == "remove_image"
        del self.images[named[0]]


async def an_archive() -> AsyncIterator[bytes]:
    yield b""


def test_an_image_that_arrives_without_its_content_does_not_stay() -> None:
    """Else no task of it could start on this node, even once the registry answers again."""
    engine = Loading({})

    with pytest.raises(RuntimeFailure) as failure:
        run(Images(engine).load(an_archive()))

    assert (str(failure.value), failure.value.temporary) == (WITHOUT_LAYERS, False)
    assert engine.images == {}


def test_an_image_may_have_no_layers() -> None:
    assert run(Images(Loading({"Type": "layers"})).load(an_archive())) == ("sha256:1",)


def test_an_image_has_arrived_although_no_thread_can_start(monkeypatch: pytest.MonkeyPatch) -> None:
    attempts, images = [], Images(Loading({"Type": "layers"}))

    def start(thread: threading.Thread) -> None:
        attempts.append(thread.name)
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", start)

    assert [run(images.load(an_archive())) for _ in range(2)] == [("sha256:1",)] * 2
    assert attempts == ["flush"] * 2


@pytest.mark.parametrize("hangs", [False, True])
def test_an_image_has_arrived_although_the_engine_does_not_name_its_folder(*, hangs: bool) -> None:
    class Silent(Loading):
        async def read(self, call: Callable[..., Any], *named: Any, **_: Any) -> Any:
            if call.__name__ != "info":
                return await super().read(call, *named)
            if hangs:
                await asyncio.Event().wait()
            raise RuntimeFailure("no answer", temporary=True)

    assert run(Images(Silent({"Type": "layers"})).load(an_archive())) == ("sha256:1",)


@pytest.mark.parametrize("is_pulled", [False, True])
def test_new_images_are_written_to_the_disk_while_their_tasks_go_on(
    monkeypatch: pytest.MonkeyPatch, *, is_pulled: bool
) -> None:
    """Else a power failure leaves them with empty files."""
    flushed, has_begun, may_end = [], threading.Event(), threading.Event()

    def flush(folder: str) -> None:
        flushed.append(folder)
        has_begun.set()
        may_end.wait(60)

    async def arrive() -> None:
        images = Images(Loading({"Type": "layers"}))
        for _ in range(3):
            await (images.pull("web:1", "") if is_pulled else images.load(an_archive()))
            assert has_begun.wait(60)

    monkeypatch.setattr("agent.runtime.containers.image_flushes.flush", flush)
    monkeypatch.setattr(Pulls, "pull", lambda *_: asyncio.sleep(0))
    before = set(threading.enumerate())

    run(arrive())
    assert flushed == ["/nowhere/docker"]
    may_end.set()
    for thread in set(threading.enumerate()) - before:
        thread.join(60)

    assert flushed == ["/nowhere/docker"] * 2, "one more for all that came meanwhile"


def test_an_image_that_the_containerd_store_has_pulled_by_digest_is_removed() -> None:
    """A prune spares it there, so such images would fill the disk."""
    engine, pin = Loading({}), "nginx@sha256:1"
    engine.images = {pin: {"Id": "sha256:1", "RepoTags": [pin], "RepoDigests": [pin]}}

    run(Images(engine).remove(pin, "nginx:1@sha256:1"))

    assert engine.images == {}


@pytest.mark.parametrize(
    ("name", "is_removed"),
    [("app:1", True), ("docker.io/library/app:1", True), ("app:2", False), ("", False)],
)
def test_an_image_is_removed_however_its_name_is_written(name: str, *, is_removed: bool) -> None:
    engine, pin = Loading({}), "sha256:" + "1" * 64
    engine.images = {one: {"Id": pin, "RepoTags": ["app:1"]} for one in (pin, "app:1")}

    run(Images(engine).remove(pin, name))

    assert ("app:1" not in engine.images) == is_removed


def test_the_digest_of_another_repository_stays() -> None:
    engine, digests = Loading({}), ["mine@sha256:1", "theirs@sha256:1"]
    engine.images = {one: {"Id": "sha256:2", "RepoDigests": digests} for one in digests}

    run(Images(engine).remove(digests[0], "mine:1@sha256:1"))

    assert list(engine.images) == digests[1:]


def test_all_names_that_orb_has_given_an_image_are_removed() -> None:
    engine, pin, names = Loading({}), "sha256:" + "1" * 64, ["app:rc", "app:stable"]
    engine.images = {one: {"Id": pin, "RepoTags": names} for one in (pin, *names)}

    run(Images(engine).remove(pin, *names))

    assert list(engine.images) == [pin]


class BehindFirewall(Loading):
    """An engine whose questions to registries are dropped."""

    async def pulls(self, *_: Any) -> docker.APIClient:
        return await self.connect()

    async def look_up(self, *_: Any, **__: Any) -> Any:
        await asyncio.Event().wait()


def test_an_image_of_the_containerd_store_is_found_although_its_registry_is_silent() -> None:
    """That store gives every image the digest of a registry."""
    engine, identity = BehindFirewall({}), f"sha256:{'a' * 64}"
    found = {"Id": identity, "RepoDigests": [f"app@{identity}"]}
    engine.images = {"app:1": {**found, "Os": "linux", "Architecture": "amd64"}}

    async def story() -> tuple[str, str]:
        async with asyncio.timeout(REGISTRY_WITHIN_S):
            return await Images(engine).find("app:1", "")

    assert run(story()) == (identity, "linux/amd64")


class Asked(docker.APIClient):
    """A client that notes the passwords with which it would ask a registry."""

    def __init__(self) -> None:
        super().__init__(base_url="unix:///nowhere", version="1.41")
        self.passwords: list[str] = []

    def request(self, *_: Any, **named: Any) -> Any:
        login = json.loads(base64.urlsafe_b64decode(named["headers"]["X-Registry-Auth"]))
        self.passwords.append(login["password"])
        raise docker.errors.APIError("refused")


@pytest.mark.parametrize("pulls", [False, True])
def test_a_renewed_docker_login_needs_no_restart_of_the_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, pulls: bool
) -> None:
    """The passwords of some registries last for hours. A damaged file changes nothing."""
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    api, image = Asked(), "127.0.0.1:5000/web:1"
    readers, load = set(), docker.utils.config.load_general_config

    def noting() -> Any:
        readers.add(threading.current_thread().name.partition("_")[0])
        return load()

    monkeypatch.setattr(docker.utils.config, "load_general_config", noting)

    class Keeping(Engine):
        async def pulls(self, *_: Any) -> docker.APIClient:
            return api

    engine = Keeping("unix:///nowhere")
    images = Images(engine)
    for login in (b"me:old", b"me:new", b"damaged"):
        logins = {"127.0.0.1:5000": {"auth": base64.b64encode(login).decode()}}
        (tmp_path / "config.json").write_text(json.dumps({"auths": logins}))
        with pytest.raises(RuntimeFailure):
            asyncio.run(images.pull(image, "") if pulls else images.in_registry(image, None))
    asyncio.run(engine.close())

    assert api.passwords == ["old", "new", "new"]
    # A home folder that hangs must not block inspections.
    assert readers == {"docker-pull" if pulls else "docker-lookup"}
