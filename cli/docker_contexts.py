"""Finds the engine that Docker's command-line program uses here, and the certificates for it.

Docker Desktop, Colima and rootless engines select theirs with a Docker context.
"""

import json
import os
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

from orb.errors import InvalidInput

DEFAULT: Final = "default"
"""The context for the default socket."""
TLS_SWITCHES: Final = ("DOCKER_TLS_VERIFY", "DOCKER_TLS")
"""The variables that turn on TLS for an engine from DOCKER_HOST."""


def selected_host() -> str:
    """The engine of the selected context, in the format of DOCKER_HOST; empty for the default one.

    Raises InvalidInput if the context cannot be read.
    """
    return str(_endpoint().get("Host", ""))


def skips_verification() -> bool:
    """Whether the selected context has `skip-tls-verify`, which also turns TLS on."""
    try:
        return not os.environ.get("DOCKER_HOST") and _endpoint().get("SkipTLSVerify") is True
    except InvalidInput:
        return False


def uses_tls() -> bool:
    """Whether the selected engine speaks TLS, if it is reached by TCP."""
    return tls_folder() is not None or skips_verification()


def _endpoint() -> dict[str, Any]:
    """What the selected context says about its engine. Raises InvalidInput."""
    folder = _settings()
    name = _selected(folder)
    if folder is None or not name:
        return {}
    path = folder / "contexts" / "meta" / _identifier(name) / "meta.json"
    try:
        found = json.loads(path.read_bytes())["Endpoints"]["docker"]
        return {"Host": found["Host"], "SkipTLSVerify": found.get("SkipTLSVerify")}
    except OSError, ValueError, LookupError, TypeError:
        raise InvalidInput(
            f"the Docker context {name!r} cannot be read from {path}",
            remedy="choose another one with `docker context use`, or set DOCKER_HOST",
        ) from None


def tls_folder() -> Path | None:
    """The folder with `ca.pem`, `cert.pem` and `key.pem` for the engine; None without TLS."""
    folder = _settings()
    if os.environ.get("DOCKER_HOST"):
        if not any(os.environ.get(name) for name in TLS_SWITCHES):
            return None
        own = os.environ.get("DOCKER_CERT_PATH")
        return Path(own) if own else folder
    name = _selected(folder)
    if folder is None or not name:
        return None
    found = folder / "contexts" / "tls" / _identifier(name) / "docker"
    return found if found.is_dir() else None


def program_options(host: str) -> tuple[str, ...]:
    """The options that make Docker's program use the engine at *host*. The program reads the
    variables for TLS itself, but a given host makes it ignore the context's certificates."""
    folder = None if os.environ.get("DOCKER_HOST") else tls_folder()
    files = {"--tlscacert": "ca.pem", "--tlscert": "cert.pem", "--tlskey": "key.pem"}
    if host.startswith("tcp:") and skips_verification():
        own = {name: folder / file for name, file in files.items() if folder}
        given = (f"{name}={own[name] if own and own[name].exists() else ''}" for name in files)
        return "--tlsverify=false", *given, "--host", host
    if folder is None:
        return "--host", host
    # A context may lack some. Without the option, the program would take the file of no context.
    paths = {name: folder / file for name, file in files.items()}
    # With all three empty it would use no TLS, so then it must fail on the missing files.
    named = [path for path in paths.values() if path.exists()] or list(paths.values())
    found = (f"{name}={path if path in named else ''}" for name, path in paths.items())
    return "--tlsverify", *found, "--host", host


def _settings() -> Path | None:
    """The folder of Docker's program; None if the user has no home folder."""
    try:
        return Path(os.environ.get("DOCKER_CONFIG") or Path("~/.docker").expanduser())
    except RuntimeError:
        return None


def _selected(folder: Path | None) -> str:
    """The selected context; empty for the default one."""
    stored = _stored(folder / "config.json") if folder else ""
    name = os.environ.get("DOCKER_CONTEXT") or stored
    return "" if name == DEFAULT else name


def _stored(path: Path) -> str:
    """The context that `docker context use` stored; empty if there is none."""
    try:
        return str(json.loads(path.read_bytes()).get("currentContext") or "")
    except OSError, ValueError, AttributeError:
        return ""


def _identifier(context: str) -> str:
    return sha256(context.encode()).hexdigest()
