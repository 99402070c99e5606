"""Lets all users of a container enter the folders that were sent with its app.

Such a folder is a tmpfs. Some versions of runc, such as that of Debian 12, ignore its mode and copy
that of the image's folder below, but not its owner. So that folder is opened before the start.
"""

import base64
import io
import json
import tarfile
from contextlib import suppress
from pathlib import PurePosixPath
from typing import Final

import docker
import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import CALL_SECONDS_MAX, Engine
from orb.contents import FOLDER_OPTIONS
from orb.logs import Logger
from orb.spec import ContainerSpec

MODE: Final = 0o755
_READABLE: Final = 0o555
_IS_FOLDER: Final = 1 << 31
"""The bit in the engine's modes of files."""

log = Logger("docker")


async def open_sent_folders(engine: Engine, identity: str, container: ContainerSpec) -> None:
    """Open them in the new container *identity*. A failure is only logged: the program may run as
    root."""
    mounts = [mount.target for mount in container.mounts]
    folders = {PurePosixPath(at): how for at, how in container.tmpfs.items()}
    if any(folder.is_relative_to(mount) for folder in folders for mount in mounts):
        return  # for each question, the engine would create the files of that tmpfs in the volume
    for folder in (folder for folder, how in folders.items() if how == FOLDER_OPTIONS):
        try:
            with suppress(docker.errors.NotFound):  # its start reports a removed container
                await engine.mount(_open, await engine.connect(), identity, folder)
        except RuntimeFailure as failure:
            log.warning("a sent folder may be closed", folder=folder, why=str(failure))


def _open(api: docker.APIClient, identity: str, folder: PurePosixPath) -> None:
    mode = _mode(api, identity, folder)
    if mode & _IS_FOLDER and mode & _READABLE != _READABLE:
        entry, archive = tarfile.TarInfo(folder.name), io.BytesIO()
        entry.type, entry.mode = tarfile.DIRTYPE, MODE
        with tarfile.open(fileobj=archive, mode="w") as files:
            files.addfile(entry)
        api.put_archive(identity, str(folder.parent), archive.getvalue())


def _mode(api: docker.APIClient, identity: str, folder: PurePosixPath) -> int:
    """0 if the image lacks it. The SDK can ask for that only together with all files below."""
    url = f"{api.base_url}/v{api.api_version}/containers/{identity}/archive"
    answer = api.head(url, params={"path": str(folder)}, timeout=CALL_SECONDS_MAX)
    said = answer.headers.get("X-Docker-Container-Path-Stat")
    return int(json.loads(base64.b64decode(said))["mode"]) if said else 0
