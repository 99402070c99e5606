"""Finds a Docker Engine, and removes what a local cluster left on it.

Uses HTTP over its socket: the SDK is a dependency of the agent only, and slow to import.
"""

import asyncio
import http.client
import json
import os
import re
import shutil
import socket
import ssl
from collections.abc import AsyncGenerator, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import SplitResult, quote, urlsplit

from cli import docker_contexts
from cli.ssh_tunnel import SSH, tunnel
from orb.errors import Unavailable
from orb.images import platform_of
from orb.machine_cas import client_context
from orb.volumes import VOLUMES_FOLDER, list_of_folders

DEFAULT_HOST: Final = "unix:///var/run/docker.sock"
PORT: Final = 2375
TLS_PORT: Final = 2376
PING_S: Final = 20.0
"""The timeout for checking whether the engine answers, in seconds. An engine that does not run
refuses at once; one on a busy machine can take several seconds."""
REQUEST_S: Final = 30.0
ARCHIVE_S: Final = 1_800.0
"""The timeout for an archive, in seconds: an engine first writes all of it to disk."""
ARCHIVE_READ_BYTES: Final = 256 * 1024
STOPS_AT_ONCE_MAX: Final = 8
"""Containers that are stopped at the same time; more do not speed up the engine."""
STOP_GRACE_S: Final = 2
"""The grace period of containers without data when the local cluster stops, in seconds. Others have
that of their manifest."""
STOP_S: Final = 3_600.0
"""The timeout for a stop, in seconds: it includes the grace period."""
_TCP: Final = re.compile(r"(?:tcp://)?(?P<name>[\w.-]*|\[[\w:.]+\])(?::(?P<port>\d*))?")
"""For `docker`, each part of a TCP address is optional."""


class Engine(NamedTuple):
    """An engine that answered. *host* has the format of DOCKER_HOST."""

    host: str
    version: str


class LocalImage(NamedTuple):
    """An image on an engine."""

    identity: str
    """The image ID, `sha256:…`."""
    digests: tuple[str, ...]
    """The digests in registries: `name@sha256:…`."""
    platform: str
    """`os/arch`; empty if the image does not name it."""
    size_bytes: int
    """The size of all layers."""
    layers: tuple[str, ...]
    """The digests of the layers, lowest first."""


def host() -> str:
    """The engine that `docker` uses here: from DOCKER_HOST, else from the selected Docker context.

    Raises InvalidInput for a context that cannot be read.
    """
    said = (os.environ.get("DOCKER_HOST") or docker_contexts.selected_host()).strip()
    if said in {"", "unix://"}:
        return DEFAULT_HOST
    if short := _TCP.fullmatch(said):
        port = short["port"] or (TLS_PORT if docker_contexts.uses_tls() else PORT)
        return f"tcp://{short['name'] or 'localhost'}:{port}"
    return said


def find(at: str) -> Engine | str:
    """The engine at that host, or the reason why there is none."""
    try:
        answer = _request(at, "GET", "/version", PING_S)
    except Unavailable as error:
        return error.message
    version = answer.get("Version", "?") if isinstance(answer, dict) else "?"
    return Engine(at, str(version))


def remove_all(at: str, label: str, *, volumes: bool) -> int:
    """Stop and remove containers and networks (and volumes) with *label*; returns how many
    containers.

    Raises Unavailable.
    """
    chosen = quote(json.dumps({"label": [label]}))
    listed = _request(at, "GET", f"/containers/json?all=1&filters={chosen}")
    labelled = listed if isinstance(listed, list) else []
    containers = [one for one in labelled if not _is_copy(at, one)]
    kinds = {"bind"} if volumes else {"bind", "volume"}

    def end(container: Mapping[str, Any]) -> None:
        path, mounts = f"/containers/{container['Id']}", container.get("Mounts") or ()
        has_data = any(mount["Type"] in kinds and mount.get("RW") for mount in mounts)
        _request(at, "POST", f"{path}/stop" + f"?t={STOP_GRACE_S}" * (not has_data), STOP_S)
        _request(at, "DELETE", f"{path}?force=1&v=1")

    sidecars = [one for one in containers if _joins_processes(at, one)]
    with ThreadPoolExecutor(STOPS_AT_ONCE_MAX) as pool:
        for group in (sidecars, [one for one in containers if one not in sidecars]):
            list(pool.map(end, group))
    refusal = _remove_networks(at, chosen)
    if volumes:
        found = _request(at, "GET", f"/volumes?filters={chosen}")
        for volume in (found.get("Volumes") if isinstance(found, dict) else None) or ():
            _request(at, "DELETE", f"/volumes/{quote(volume['Name'])}?force=1")
            _remove_folder(volume)
    if refusal is not None:
        raise refusal
    return len(containers)


def _remove_folder(volume: Mapping[str, Any]) -> None:
    """Delete the data that an agent keeps for the volume, and its list of these folders."""
    folder = Path((volume.get("Options") or {}).get("device", ""))
    if folder.parent.name == VOLUMES_FOLDER:
        shutil.rmtree(folder, ignore_errors=True)
        owner = (volume.get("Labels") or {}).get("orb.owner", "")
        with suppress(OSError):
            folder.with_name(list_of_folders(owner)).unlink()


def _is_copy(at: str, listed: Mapping[str, Any]) -> bool:
    """Whether a container has the labels of a task only from its image, which `docker commit` has
    made. It belongs to the user."""
    own, image_id = listed.get("Labels") or {}, listed.get("ImageID")
    if not image_id or "orb.task" not in own:
        return False
    shown = None
    with suppress(Unavailable):  # a task whose image is damaged must be removed too
        shown = _request(at, "GET", f"/images/{image_id}/json")
    config = shown.get("Config") if isinstance(shown, dict) else None
    brought = (config or {}).get("Labels") or {}
    return all(brought.get(key) == own.get(key) for key in ("orb.owner", "orb.task"))


def _remove_networks(at: str, filters: str) -> Unavailable | None:
    """Remove all that the engine lets go; it may count an endpoint in an empty one."""
    refusal = None
    for network in _items(_request(at, "GET", f"/networks?filters={filters}"), "Id"):
        try:
            _request(at, "DELETE", f"/networks/{network}")
        except Unavailable as error:
            remedy = "all else is removed; if no container uses it, restart the engine and repeat"
            refusal = Unavailable(error.message, remedy=remedy)
    return refusal


def _joins_processes(at: str, listed: Mapping[str, Any]) -> bool:
    """Whether the kernel would kill a container at the end of another one."""
    shown = None
    if listed.get("State") == "running":
        with suppress(Unavailable):  # a damaged container must be removed too
            shown = _request(at, "GET", f"/containers/{listed['Id']}/json")
    mode = shown["HostConfig"].get("PidMode") if isinstance(shown, dict) else ""
    return str(mode).startswith("container:")


def image(at: str, name: str) -> LocalImage | None:
    """The image with that name on the engine; None if there is none. Raises Unavailable."""
    found = _request(at, "GET", f"/images/{quote(name, safe='/:@')}/json")
    if not isinstance(found, dict):
        return None
    return LocalImage(
        identity=str(found["Id"]),
        digests=tuple(found.get("RepoDigests") or ()),
        platform=platform_of(found.get("Os"), found.get("Architecture")),
        size_bytes=int(found.get("Size") or 0),
        layers=tuple((found.get("RootFS") or {}).get("Layers") or ()),
    )


async def archive(at: str, identity: str) -> AsyncGenerator[bytes]:
    """The archive of an image; repeated calls return the same bytes. Raises Unavailable."""
    path = f"/images/get?names={quote(identity)}"
    with _connected(at, ARCHIVE_S) as connection:
        try:
            with closing(await asyncio.to_thread(_answer, connection, path)) as answer:
                while block := await asyncio.to_thread(answer.read, ARCHIVE_READ_BYTES):
                    yield block
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(f"the Docker Engine at {at} closed the connection: {error}") from None


def is_in_registry(at: str, image_name: str) -> bool:
    """Whether the engine finds the image in a registry."""
    path = f"/distribution/{quote(image_name, safe='/:@')}/json"
    try:
        return _request(at, "GET", path) is not None
    except Unavailable:
        return False


def _answer(connection: http.client.HTTPConnection, path: str) -> http.client.HTTPResponse:
    connection.request("GET", path)
    answer = connection.getresponse()
    if answer.status != 200:
        said = answer.read().decode("utf-8", "replace").strip()
        raise http.client.HTTPException(f"it answered {answer.status}: {said}")
    return answer


class _Connection(http.client.HTTPConnection):
    """HTTP over a unix socket."""

    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        """Open the socket."""
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def _request(at: str, method: str, path: str, timeout: float = REQUEST_S) -> object:
    """The JSON answer, or None if it is empty. A missing object is no error. Raises Unavailable."""
    try:
        with _connected(at, timeout) as connection:
            connection.request(method, path)
            answer = connection.getresponse()
            body = answer.read()
    except (OSError, ValueError, http.client.HTTPException) as error:  # or *at* is no address
        why = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
        raise Unavailable(f"no Docker Engine answers at {at} ({why})") from None
    if answer.status in {304, 404}:
        return None
    if answer.status >= 400:
        said = body.decode("utf-8", "replace").strip()
        raise Unavailable(f"the Docker Engine at {at} answered {answer.status}: {said}")
    return json.loads(body) if body else None


@contextmanager
def _connected(at: str, timeout: float) -> Iterator[http.client.HTTPConnection]:
    parts = urlsplit(at)
    if parts.scheme == SSH:
        with tunnel(parts, timeout) as connection:
            yield connection
        return
    with closing(_connection(parts, timeout)) as opened:
        yield opened


def _connection(place: SplitResult, timeout: float) -> http.client.HTTPConnection:
    """A connection that opens with the first request. Raises OSError for a bad certificate."""
    if place.scheme == "unix":
        return _Connection(place.path, timeout)
    name = place.hostname or ""
    folder = docker_contexts.tls_folder()
    # A local cluster keeps its engine when another context is selected.
    skips = docker_contexts.skips_verification() and place == urlsplit(host())
    if folder or skips:
        port, tls = place.port or TLS_PORT, _tls(folder, verifies=not skips)
        return http.client.HTTPSConnection(name, port, timeout=timeout, context=tls)
    return http.client.HTTPConnection(name, place.port or PORT, timeout=timeout)


def _tls(folder: Path | None, *, verifies: bool) -> ssl.SSLContext:
    authority = folder / "ca.pem" if folder and (folder / "ca.pem").exists() else None
    context = client_context(authority)
    if not verifies:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if folder and (folder / "cert.pem").exists():
        context.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    return context


def _items(answer: object, key: str) -> list[str]:
    if not isinstance(answer, list):
        return []
    return [str(item[key]) for item in answer if isinstance(item, dict) and key in item]
