"""Identifies the origin of a project: two folders with the same name are different projects.

An unnamed app gets the name of its folder. So the servers are also told the origin, which is the
same in every checkout: the repository, else the machine and path.
"""

import configparser
import re
from pathlib import Path
from socket import gethostname
from typing import TYPE_CHECKING, Final

from cli.older_servers import is_outdated
from cli.queries import Project
from cli.requests import apply_request
from orb.errors import Conflict, InvalidInput
from orb.spec import AppSpec, ContainerSpec, ServiceSpec, TaskSpec

if TYPE_CHECKING:
    from cli.client import Client
    from orb.manifest import Declared, Loaded

_SHORT_ADDRESS: Final = re.compile(r"(?:[^@/:]+@)?(?P<host>[^/:]+):(?P<path>(?!/).*)")
"""`git@host:owner/name`, Git's short form for SSH."""
_URL: Final = re.compile(
    r"[a-z][\w+.-]*://(?:[^/]*@)?(?P<host>\[[^\]/]*\]|[^/:]*)(?::\d*)?(?:/(?P<path>.*))?",
    re.IGNORECASE,
)
CONFIG_BYTES_MAX: Final = 1024 * 1024
"""A larger Git configuration is not read."""


def project_of(loaded: Loaded, *, takes_over: bool) -> Project:
    """The project of a manifest, as sent to the servers."""
    folder = loaded.named_after
    return Project(origin_of(folder, gethostname()) if folder else loaded.origin, takes_over)


async def is_of_other_project(client: Client, environment: str, here: Declared) -> bool:
    """Whether the app of that name was applied from another project than the one *here*.

    Only the servers know the project of an app. They compare it first when they plan, so this asks
    for a plan without these services. It expects a new app, which spares them the rest of the work.
    """
    if here.named_after is None:
        return False
    task = TaskSpec(container=ContainerSpec(image="none"))
    spec = AppSpec(name=here.app, services=(ServiceSpec(name="none", task=task, replicas=0),))
    project = Project(origin_of(here.named_after, gethostname()))
    try:
        request = apply_request(environment, spec, expected=0, project=project)
        await client.plan(request, checks_only=True)
    except Conflict as error:
        return not is_outdated(error)
    except InvalidInput:  # servers of another version may have other rules
        return False
    return False


def origin_of(folder: Path, machine: str) -> str:
    """The origin, such as `deploy in github.com/acme/shop`, which is the same in every clone;
    without a remote repository `laptop:/home/ann/shop/deploy`."""
    from orb.manifest.app import is_cut

    folder = folder.resolve()
    root = checkout_of(folder)
    git = root and _git_folder(root / ".git")
    if not (root and git and (remote := _remote(git))):
        return f"{machine}:{folder}"
    if folder != root:
        return f"{folder.relative_to(root).as_posix()} in {remote}"
    # Other checkouts may get the app of a folder whose name is cut.
    return f"{root.name} from {remote}" if is_cut(root.name) else remote


def checkout_of(folder: Path) -> Path | None:
    """The top folder of the Git checkout that contains *folder*; None if there is none."""
    return next((root for root in (folder, *folder.parents) if _git_folder(root / ".git")), None)


def _git_folder(path: Path) -> Path | None:
    """The folder with the Git configuration of a checkout; None if *path* is no checkout.

    In a submodule or an additional worktree, `.git` is a file with that path.
    """
    try:
        if path.is_dir():
            return path if (path / "config").is_file() else None
        word, _, named = path.read_text().partition(":")
        if word != "gitdir":
            return None
        found = path.parent / named.strip()
        common = found / "commondir"
        return found / common.read_text().strip() if common.is_file() else found
    except OSError, ValueError:
        return None


def _remote(git: Path) -> str:
    """The remote repository without protocol and user, which differ between clones. Empty if there
    is none or the configuration cannot be read."""
    config = configparser.RawConfigParser(strict=False, allow_no_value=True, delimiters=("=",))
    try:
        with (git / "config").open(errors="replace") as file:
            config.read_string(
                "\n".join(line.strip() for line in file.read(CONFIG_BYTES_MAX).split("\n"))
            )
    except OSError, ValueError, configparser.Error:
        return ""
    remotes = {
        name: config.get(name, "url", fallback="") or ""
        for name in config.sections()
        if name.startswith('remote "')
    }
    url = remotes.get('remote "origin"') or next(filter(None, remotes.values()), "")
    return _normalized_url(url.strip().strip('"'))


def _normalized_url(url: str) -> str:
    """Normalizes `https://ann:secret@github.com/acme/shop.git` and `git@github.com:acme/shop`."""
    found = (_URL if "://" in url else _SHORT_ADDRESS).fullmatch(url)
    if found is None:  # an unknown format may contain a password
        where = url.rpartition("@")[2] if "://" in url else url
    else:
        where = f"{found['host'].lower()}/{(found['path'] or '').lstrip('/')}"
    return where.rstrip("/").removesuffix(".git")
