"""Finds the login for a request to a registry: that of the cluster, or that of `docker login`.

The SDK runs credential helpers without a timeout. One that hangs would hold its pull for ever, and
eight would hold all pulls of the node.
"""

import json
import os
import signal
import subprocess
from base64 import b64decode
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import docker.auth
import docker.errors
import docker.utils.config

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.registry_errors import is_about_image, is_passing
from orb.images import Login
from orb.logs import Logger

log = Logger("images")

PULL_HELPER_SECONDS: Final = 60
"""The timeout of a credential helper before a pull."""
LOOKUP_HELPER_SECONDS: Final = 18
"""Its timeout before a lookup, for which the servers wait 20 s."""
MESSAGE_CHARS_MAX: Final = 300
"""The part of a helper's error that is shown."""
_PLAIN_KEYS: Final = ("username", "password", "identitytoken", "registrytoken")
_NO_LOGIN: Final = b"credentials not found in native keychain"
"""How a helper says that it has no login for a registry, by Docker's protocol."""


class Logins:
    """The logins of this node. They are read for each request, as some last only for hours."""

    def __init__(self) -> None:
        self._auths: Mapping[str, Any] = {}

    @contextmanager
    def attempt(
        self, image: str, login: Login | None, timeout_s: float
    ) -> Iterator[dict[str, str]]:
        """The login for the request in this block. If a helper fails, it is that of the file or
        none, as with `docker pull`. If the request is then refused, the helper is blamed."""
        broken = None
        try:
            auth = self.auth_for(image, login, timeout_s)
        except RuntimeFailure as failure:
            if isinstance(failure.__cause__, subprocess.TimeoutExpired):
                raise  # no time is left
            auth, broken = self._in_file(image), failure
            log.warning("asking the registry without the helper", image=image, why=failure)
        try:
            yield auth
        except docker.errors.APIError as error:
            said = str(error.explanation)
            if broken is None or is_passing(said) or is_about_image(said):
                raise
            raise broken from error

    def auth_for(self, image: str, login: Login | None, timeout_s: float) -> dict[str, str]:
        """The login in the engine's form; empty if there is none. Blocks. Raises RuntimeFailure."""
        if login is not None:
            return {"username": login.username, "password": login.password}
        config = _mapping(docker.utils.config.load_general_config())
        entries = _mapping(config.get("auths", config))  # `.dockercfg` has no sections
        self._auths = {host: self._read(host, _mapping(one)) for host, one in entries.items()}
        registry = docker.auth.resolve_repository_name(image)[0]
        server = docker.auth.INDEX_URL if registry == docker.auth.INDEX_NAME else registry
        helper = _mapping(config.get("credHelpers")).get(server, config.get("credsStore"))
        if helper and (found := _from_helper(f"docker-credential-{helper}", server, timeout_s)):
            return found
        return self._in_file(image)

    def _in_file(self, image: str) -> dict[str, str]:
        registry = docker.auth.resolve_repository_name(image)[0]
        return docker.auth.AuthConfig({"auths": self._auths}).resolve_authconfig(registry) or {}

    def _read(self, host: str, entry: Mapping[str, Any]) -> Mapping[str, Any]:
        """One login of the file. The SDK would refuse all for an empty one, which Docker allows."""
        found = {key: entry[key] for key in _PLAIN_KEYS if entry.get(key)}
        if encoded := entry.get("auth"):
            try:
                found["username"], found["password"] = b64decode(encoded).decode().split(":", 1)
            except ValueError, TypeError:
                log.warning("a login in ~/.docker/config.json is damaged: renew it", registry=host)
                return _mapping(self._auths.get(host))
        return {**found, "serveraddress": host} if found else {}


def _mapping(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}


def _from_helper(program: str, server: str, timeout_s: float) -> dict[str, str]:
    """Empty if it has no login for that server."""
    code, output = _run(program, server, timeout_s)
    if code and _NO_LOGIN in output:
        return {}
    if code:
        said = " ".join(output.decode(errors="replace").split())[:MESSAGE_CHARS_MAX]
        raise _failure(f"{program} has exited with code {code}" + (f": {said}" if said else ""))
    try:
        found = _first_object(output)
        user, secret = found["username"], found["secret"]
    except ValueError, KeyError:  # the output is not quoted: it may be a password
        raise _failure("it does not print a login as JSON") from None
    if user == docker.auth.TOKEN_USERNAME:
        return {"serveraddress": server, "identitytoken": secret}
    return {"serveraddress": server, "username": user, "password": secret} if user or secret else {}


def _first_object(output: bytes) -> dict[str, Any]:
    """Reads JSON as Docker does: keys in any case, and any text after it. Raises ValueError."""
    found, _ = json.JSONDecoder().raw_decode(output.decode().lstrip())
    return {key.lower(): value for key, value in _mapping(found).items()}


def _with_home() -> dict[str, str]:
    """The environment of a helper. It finds its store by HOME, which systemd does not set."""
    with suppress(RuntimeError):  # the user has no home
        return {"HOME": str(Path.home()), **os.environ}
    return dict(os.environ)


def _run(program: str, server: str, timeout_s: float) -> tuple[int, bytes]:
    """The exit code and the output of a helper."""
    try:
        helper = subprocess.Popen(  # noqa: S603 - the node's administrator has named it
            [program, "get"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=_with_home(),
            start_new_session=True,
        )
    except FileNotFoundError as error:
        raise _failure(f"{program} not installed or not available in PATH") from error
    except OSError as error:
        raise _failure(f"{program} cannot be started: {error.strerror}") from error
    with helper:
        try:
            output, _ = helper.communicate(server.encode(), timeout_s)
        except subprocess.TimeoutExpired as error:
            with suppress(ProcessLookupError):
                os.killpg(helper.pid, signal.SIGKILL)  # a script has children
            raise _failure(f"{program} has not answered within {timeout_s:g} s") from error
    return helper.returncode, output


def _failure(why: str) -> RuntimeFailure:
    return RuntimeFailure(
        f"the credential helper in the agent's ~/.docker/config.json fails: {why}; repair it or "
        "remove it there"
    )
