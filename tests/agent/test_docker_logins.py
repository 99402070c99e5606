"""The logins that a node takes from Docker's configuration and its credential helpers."""

import asyncio
import base64
import json
import os
import select
import socket
import subprocess

import docker.auth
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers import pulls
from agent.runtime.containers.direct_client import DirectClient
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images
from agent.runtime.containers.logins import LOOKUP_HELPER_SECONDS, Logins
from controlplane.dispatcher.image_questions import REGISTRY_WITHIN_S
from orb.images import Login
from tests.agent.test_docker_images import Denying

HOST = "r.test:5000"
IMAGE = f"{HOST}/web:1"
IN_FILE = {"username": "me", "password": "file", "serveraddress": HOST}
NONE_FOUND = "echo credentials not found in native keychain; exit 1"


@pytest.fixture
def helper(tmp_path, monkeypatch):
    """Writes the script of a credential helper. The file of logins has one for HOST too."""
    auths = {HOST: {"auth": base64.b64encode(b"me:file").decode()}}
    (tmp_path / "config.json").write_text(json.dumps({"credsStore": "own", "auths": auths}))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    def write(script):
        (tmp_path / "docker-credential-own").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "docker-credential-own").chmod(0o755)

    return write


def prints(user, secret):
    return f"""printf '{{"Username": "{user}", "Secret": "%s"}}' "{secret}" """


@pytest.mark.parametrize(("image", "server"), [(IMAGE, HOST), ("web:1", docker.auth.INDEX_URL)])
def test_a_helper_is_asked_for_the_server_of_the_image(helper, image, server):
    helper(prints("you", "$1 $(cat)"))

    found = Logins().auth_for(image, None, 60)

    assert found == {"serveraddress": server, "username": "you", "password": f"get {server}"}


def test_a_helper_can_give_a_token(helper):
    helper(prints("<token>", "t"))

    assert Logins().auth_for(IMAGE, None, 60) == {"serveraddress": HOST, "identitytoken": "t"}


@pytest.mark.parametrize("script", [NONE_FOUND, prints("", "")])
def test_the_file_counts_if_the_helper_has_no_login(helper, script):
    helper(script)

    assert [Logins().auth_for(one, None, 60) for one in (IMAGE, "web:1")] == [IN_FILE, {}]


def test_the_answer_of_a_helper_is_read_as_docker_does(helper):
    helper(f"echo; {prints('you', 's').lower()}; echo done")

    assert Logins().auth_for(IMAGE, None, 60) == {**IN_FILE, "username": "you", "password": "s"}


def test_an_empty_helper_exempts_a_registry_from_the_store(helper, tmp_path):
    helper(prints("you", "s"))
    config = {"credsStore": "own", "credHelpers": {HOST: ""}, "auths": GOOD}
    (tmp_path / "config.json").write_text(json.dumps(config))

    assert Logins().auth_for(IMAGE, None, 60) == IN_FILE


@pytest.mark.parametrize("login", [{}, IN_FILE])
async def test_a_pull_may_need_no_working_helper(helper, tmp_path, monkeypatch, login):
    if not login:
        (tmp_path / "config.json").write_text(json.dumps({"credsStore": "own"}))
    helper("echo the keyring is locked; exit 1")
    sent, found = [], {"Descriptor": {"digest": "sha256:1"}}
    api = docker.APIClient
    monkeypatch.setattr(api, "pull", lambda *_, auth_config, **__: sent.append(auth_config) or ())
    monkeypatch.setattr(api, "inspect_distribution", lambda *given: sent.append(given[2]) or found)
    engine = Denying(f"unix://{tmp_path}/engine.sock")

    pin = await Images(engine).in_registry(IMAGE, None)
    await Images(engine).pull(pin, "")
    await engine.close()

    assert (pin, sent) == (f"{HOST}/web@sha256:1", [login, login])


@pytest.mark.parametrize("said", ["dial tcp: connection refused", "manifest unknown"])
def test_a_broken_helper_is_not_blamed_for_an_outage_or_a_wrong_tag(helper, said):
    helper("exit 1")

    with pytest.raises(docker.errors.APIError, match=said), Logins().attempt(IMAGE, None, 60):
        raise docker.errors.APIError("refused", explanation=said)


def test_the_login_of_the_cluster_needs_no_helper(helper):
    helper("exit 1")

    found = Logins().auth_for(IMAGE, Login("orb", "p"), 60)

    assert found == {"username": "orb", "password": "p"}


def test_a_helper_that_has_hung_is_named_and_does_not_hold_the_next_pull(
    helper, tmp_path, monkeypatch
):
    engine = Denying(f"unix://{tmp_path}/engine.sock")
    images = Images(engine)

    async def why_not(script, timeout_s):
        helper(script)
        monkeypatch.setattr(pulls, "PULL_HELPER_SECONDS", timeout_s)
        with pytest.raises(RuntimeFailure) as caught:
            await images.pull(IMAGE, "")
        return str(caught.value).partition(" fails: ")[2].partition(";")[0]

    async def story():
        return [await why_not("sleep 600 & wait", 0.01), await why_not("echo locked; exit 3", 60)]

    assert asyncio.run(story()) == [
        "docker-credential-own has not answered within 0.01 s",
        "docker-credential-own has exited with code 3: locked",
    ]
    asyncio.run(engine.close())


def test_the_servers_wait_long_enough_to_hear_of_a_helper_that_hangs():
    assert LOOKUP_HELPER_SECONDS < REGISTRY_WITHIN_S


GOOD = {HOST: {"auth": base64.b64encode(b"me:file").decode()}}


@pytest.mark.parametrize(
    ("config", "login"),
    [
        ({"auths": {"other.test": {"auth": ""}, **GOOD}}, IN_FILE),
        ({"auths": {"other.test": {"auth": "damaged"}, **GOOD}}, IN_FILE),
        ({"auths": {"other.test": None, **GOOD}}, IN_FILE),
        ({"auths": GOOD, "proxies": None, "credHelpers": None, "credsStore": ""}, IN_FILE),
        ({"auths": {HOST: {"username": "me", "password": "file"}}}, IN_FILE),
        (
            {"auths": {HOST: {"auth": base64.b64encode("jürgen:a:b".encode()).decode()}}},
            {"username": "jürgen", "password": "a:b", "serveraddress": HOST},
        ),
        ({"auths": {HOST: {"identitytoken": "t"}}}, {"identitytoken": "t", "serveraddress": HOST}),
        (GOOD, IN_FILE),
        ({"auths": None}, {}),
        (None, {}),
        ([], {}),
    ],
)
def test_an_unusual_configuration_of_docker_hides_neither_the_engine_nor_other_logins(
    tmp_path, monkeypatch, config, login
):
    (tmp_path / "config.json").write_text(json.dumps(config))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setattr(docker.APIClient, "version", lambda *_, **__: {"ApiVersion": "1.41"})
    engine = Engine(f"unix://{tmp_path}/engine.sock")

    with socket.create_server(f"{tmp_path}/engine.sock", family=socket.AF_UNIX):
        api = asyncio.run(engine.connect())
    asyncio.run(engine.close())

    assert (api.api_version, Logins().auth_for(IMAGE, None, 60)) == ("1.41", login)


def test_detach_keys_concern_only_commands_with_a_terminal(tmp_path, monkeypatch):
    (tmp_path / "config.json").write_text('{"detachKeys": "ctrl-Q"}')
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setattr(DirectClient, "_post_json", lambda *_, data: data["detachKeys"])
    monkeypatch.setattr(DirectClient, "_result", lambda *given: given[1])

    with DirectClient(base_url=f"unix://{tmp_path}/engine.sock", version="1.41") as api:
        sent = [api.exec_create("web", ["true"], tty=tty) for tty in (False, True)]

    assert sent == ["ctrl-p,ctrl-q", "ctrl-Q"]


def test_a_helper_that_hangs_ends_with_its_children_and_no_request_follows(helper, monkeypatch):
    helper("sleep 60 & echo started; wait")
    outputs = []

    def hang(process, _input, timeout):
        process.stdout.readline()
        outputs.append(os.dup(process.stdout.fileno()))
        raise subprocess.TimeoutExpired(process.args, timeout)

    monkeypatch.setattr(subprocess.Popen, "communicate", hang)
    with pytest.raises(RuntimeFailure, match="within 18 s"), Logins().attempt(IMAGE, None, 18):
        pass

    ended = select.select(outputs, [], [], 20)[0]  # a living child would keep the pipe open
    os.close(outputs[0])
    assert ended == outputs


@pytest.mark.parametrize(
    ("mode", "why"),
    [
        (0o644, "cannot be started: Permission denied"),
        (0o755, f"has exited with code 1: {'x' * 300}"),
    ],
    ids=["not executable", "long error"],
)
def test_the_failure_of_a_helper_is_named_briefly(helper, tmp_path, mode, why):
    helper(f"echo {'x' * 3_000}; exit 1")
    (tmp_path / "docker-credential-own").chmod(mode)

    with pytest.raises(RuntimeFailure) as caught:
        Logins().auth_for(IMAGE, None, 60)

    assert str(caught.value) == (
        "the credential helper in the agent's ~/.docker/config.json fails: "
        f"docker-credential-own {why}; repair it or remove it there"
    )
