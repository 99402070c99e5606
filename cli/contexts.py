"""Selects the cluster: from contexts on disk, the environment variables, or the current folder."""

import fcntl
import json
import os
import re
import tomllib
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cli.screen import note_once
from orb.durable_files import write_durably
from orb.encodings import decoded
from orb.errors import InvalidInput, NotFound, OrbError

CONTEXT_NAME: Final = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}")
SERVERS_PER_CONTEXT_MAX: Final = 9
"""Addresses in one context; more are refused."""

NO_CLUSTER: Final = "start a local cluster with `orbctl dev`, or name one with `orbctl context add`"
CLUSTER_VARIABLES: Final = ("ORB_CONTEXT", "ORB_SERVERS")
"""Each chooses a cluster. The first one wins."""
FROM_VARIABLES: Final = "(environment)"
"""The name of the context that ORB_SERVERS and ORB_CERTS describe."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Context:
    """The servers of a cluster, and the user's certificates for it."""

    name: str
    servers: tuple[str, ...]
    """`host:port` each."""
    certificates: Path
    """The folder with ca.pem, cert.pem and key.pem."""
    environment: str = ""
    """The default environment for commands; empty for `default`."""
    folder: Path | None = None
    """The context is used automatically in this folder and below it."""


def home(environ: Mapping[str, str] = os.environ) -> Path:
    """The folder of the contexts: `$XDG_CONFIG_HOME/orb`, else `~/.config/orb`."""
    base = environ.get("XDG_CONFIG_HOME")
    if base:
        return Path(base) / "orb"
    try:
        return Path("~/.config").expanduser() / "orb"
    except RuntimeError:  # neither HOME nor an entry of this user in the user database
        raise InvalidInput(
            "there is no home folder for the contexts", remedy="set HOME or XDG_CONFIG_HOME"
        ) from None


def resolve(
    chosen: str | None, environ: Mapping[str, str], standing_in: Path, *, changes: bool = False
) -> Context:
    """The context to use: the named one, ORB_SERVERS with ORB_CERTS, that of the current folder,
    the current one, or the only one. Raises NotFound, InvalidInput; for a command that *changes*
    something also if none is named and one is damaged, because that one may be meant."""
    name = environ.get("ORB_CONTEXT") or None if chosen is None else chosen
    if name is not None:
        return load(name, environ)
    if environ.get("ORB_SERVERS") or environ.get("ORB_CERTS"):
        return from_environment(environ)
    known = all_contexts(environ, strict=changes)
    here = _of_folder(known, standing_in)
    if here is not None:
        return here
    _refuse_local_cluster(known, standing_in, environ, changes=changes)
    current = current_name(environ)
    if current and not CONTEXT_NAME.fullmatch(current):
        raise _damaged(home(environ) / "current", "it has no valid name of a context")
    if current:
        return load(current, environ)
    if len(known) == 1:
        return known[0]
    if known:
        names = ", ".join(context.name for context in known)
        raise NotFound(
            f"no context is selected; available: {names}",
            remedy="select one with `orbctl context use NAME` or `--context NAME`",
        )
    raise NotFound("no cluster is configured here", remedy=NO_CLUSTER)


def load(name: str, environ: Mapping[str, str] = os.environ) -> Context:
    """The context with that name. Raises NotFound, InvalidInput."""
    path = _path(name, environ)
    try:
        text = _text(path)
    except FileNotFoundError:
        names = ", ".join(context.name for context in all_contexts(environ)) or "none"
        raise NotFound(
            f"there is no context {name!r}; known: {names}",
            remedy="see `orbctl context list`, or add it with `orbctl context add`",
        ) from None
    return _parse(name, path, text)


def all_contexts(environ: Mapping[str, str] = os.environ, *, strict: bool = False) -> list[Context]:
    """All readable contexts, by name; prints a warning for the others. *strict* raises InvalidInput
    for them instead."""
    found = []
    for path in sorted((home(environ) / "contexts").glob("*.toml")):
        try:
            found.append(_parse(path.stem, path, _text(path)))
            continue
        except InvalidInput as error:
            why = error.message
        except FileNotFoundError:  # a link that leads nowhere, or removed meanwhile
            why = f"the context file {path} leads nowhere"
        if strict and CONTEXT_NAME.fullmatch(path.stem):  # not `.#prod.toml` of an editor
            raise InvalidInput(
                f"{why}; it may be that of the cluster that you mean",
                remedy="correct or delete the file, or name the cluster with --context NAME",
            )
        note_once(f"{why}; it is left out")
    return found


def has_contexts(environ: Mapping[str, str] = os.environ) -> bool:
    """Whether any is saved. It never fails: a pipeline with ORB_SERVERS may have no home."""
    with suppress(InvalidInput, OSError):
        return any((home(environ) / "contexts").glob("*.toml"))
    return False


def save(context: Context, environ: Mapping[str, str] = os.environ) -> None:
    """Save the context, replacing one with the same name. Raises InvalidInput for a bad name."""
    lines = [
        f"servers = {in_toml(list(context.servers))}",
        f"certificates = {in_toml(str(context.certificates))}",
    ]
    if context.environment:
        lines.append(f"environment = {in_toml(context.environment)}")
    if context.folder is not None:
        lines.append(f"folder = {in_toml(str(context.folder))}")
    _write(_path(context.name, environ), "\n".join(lines) + "\n")


def in_toml(value: object) -> str:
    """A string, number or list as TOML, which allows no surrogate escapes."""
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")


def remove(name: str, environ: Mapping[str, str] = os.environ) -> bool:
    """Delete the context; False if there was none."""
    path = _path(name, environ)
    existed = path.is_file()
    path.unlink(missing_ok=True)
    if current_name(environ) == name:
        (home(environ) / "current").unlink()
    return existed


def current_name(environ: Mapping[str, str] = os.environ) -> str:
    """The name of the current context; empty if there is none. Raises InvalidInput."""
    try:
        return _text(home(environ) / "current").strip()
    except FileNotFoundError:
        return ""


def use(name: str, environ: Mapping[str, str] = os.environ) -> None:
    """Make the context the current one. Raises NotFound."""
    load(name, environ)
    _write(home(environ) / "current", name + "\n")


def checked_address(address: str) -> str:
    """*address* if it is `host:port`. Raises InvalidInput."""
    host, colon, port = address.rpartition(":")
    if (
        not colon
        or not host
        or (":" in host and not (host.startswith("[") and host.endswith("]")))
        or not (port.isascii() and port.isdecimal() and len(port) <= 5)
        or not 0 < int(port) < 65_536
    ):
        raise InvalidInput(
            f"{address!r} is not an address", remedy="write it as host:port or [ipv6]:port"
        )
    return address


def from_environment(environ: Mapping[str, str]) -> Context:
    """The context of ORB_SERVERS and ORB_CERTS. Raises InvalidInput."""
    servers = tuple(environ.get("ORB_SERVERS", "").replace(",", " ").split())
    certificates = environ.get("ORB_CERTS", "")
    if not servers or not certificates:
        missing = "ORB_CERTS" if servers else "ORB_SERVERS"
        raise InvalidInput(
            f"{missing} is not set, but the other variable is",
            remedy="set both: ORB_SERVERS=host:port,… and ORB_CERTS=FOLDER",
        )
    return Context(
        name=FROM_VARIABLES,
        servers=tuple(checked_address(server) for server in servers),
        certificates=Path(certificates),
    )


def _of_folder(known: list[Context], standing_in: Path) -> Context | None:
    """The context of the current folder or its nearest parent; resolves symbolic links."""
    place = standing_in.resolve()
    above = {place, *place.parents}
    bound = [
        (folder, context)
        for context in known
        if context.folder is not None
        and (folder := Path(os.path.realpath(context.folder))) in above  # `resolve` fails at a loop
    ]
    return max(bound, key=lambda each: len(str(each[0])), default=(None, None))[1]


def _refuse_local_cluster(
    known: list[Context], standing_in: Path, environ: Mapping[str, str], *, changes: bool
) -> None:
    """Raises NotFound if the current folder has a moved or copied local cluster or that of another
    user, and InvalidInput if it has one whose context is damaged: commands for it must not reach
    the current context, which may be production."""
    from cli import devplan

    directory = devplan.directory_of(None, standing_in)
    if not devplan.holds_local_cluster(directory):
        return
    if devplan.is_of_another_user(directory):
        raise NotFound(
            f"{directory.parent} cannot be entered, and may contain a local cluster"
            if devplan.is_hidden(directory)
            else f"the local cluster in {directory} belongs to another user",
            remedy=(
                "run this as the user who has started it (with or without `sudo`), or choose "
                "another cluster with --context NAME"
            ),
        )
    try:
        name = devplan.load(directory).context
    except OrbError as error:  # another version, or damaged
        if not changes:
            return
        raise InvalidInput(
            f"it is not clear which cluster is meant: {error.message}",
            remedy=f"choose one with --context NAME, or remove {directory}",
        ) from None
    with suppress(NotFound):  # the user has removed it
        load(name, environ)
    old = next((each.folder for each in known if each.name == name and each.folder), None)
    if old is not None:
        raise NotFound(
            f"the local cluster in {directory} was moved or copied there, and the context {name} "
            f"is that of {old}",
            remedy=(
                "run `orbctl dev stop` and `orbctl dev` to use the cluster of this folder, or "
                "choose another one with --context NAME"
            ),
        )


def _parse(name: str, path: Path, text: str) -> Context:
    try:
        table = tomllib.loads(text)
    except (ValueError, RecursionError) as error:  # also endless numbers and brackets
        raise _damaged(path, str(error)) from None
    servers, certificates = table.get("servers"), table.get("certificates")
    environment, folder = table.get("environment", ""), table.get("folder")
    if not isinstance(servers, list) or not 0 < len(servers) <= SERVERS_PER_CONTEXT_MAX:
        raise _damaged(path, f"`servers` must be a list of 1 to {SERVERS_PER_CONTEXT_MAX}")
    if not isinstance(certificates, str) or not isinstance(environment, str):
        raise _damaged(path, "`certificates` must be a folder")
    if {"/", "\0"} & set(environment):  # it becomes a part of file names
        raise _damaged(path, "`environment` is not a valid name")
    if "\0" in f"{certificates}{folder}":
        raise _damaged(path, "a path contains a zero byte")
    try:
        addresses = tuple(checked_address(str(server)) for server in servers)
    except InvalidInput as error:
        raise _damaged(path, error.message) from None
    return Context(
        name=name,
        servers=addresses,
        certificates=Path(certificates),
        environment=environment,
        folder=Path(folder) if isinstance(folder, str) else None,
    )


def _text(path: Path) -> str:
    """The content of a context's file. Raises InvalidInput, FileNotFoundError."""
    try:
        return decoded(path.read_bytes())
    except FileNotFoundError:
        raise
    except (OSError, UnicodeError) as error:
        raise _damaged(path, getattr(error, "strerror", None) or "it is not UTF-8") from None


def _damaged(path: Path, why: str) -> InvalidInput:
    return InvalidInput(
        f"the context file {path} cannot be read: {why}",
        remedy="correct it, or remove it and use `orbctl context add` or `use`",
    )


def _path(name: str, environ: Mapping[str, str]) -> Path:
    if not CONTEXT_NAME.fullmatch(name):
        raise InvalidInput(
            f"{name!r} is not a valid name for a context",
            remedy="use letters, digits, dots, dashes and underscores, 63 at most",
        )
    return home(environ) / "contexts" / f"{name}.toml"


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with ExitStack() as held:
        with suppress(OSError):  # some file systems cannot lock a folder
            folder = os.open(path.parent, os.O_RDONLY)
            held.callback(os.close, folder)
            fcntl.flock(folder, fcntl.LOCK_EX)  # other commands use the same partial file
        write_durably(path, text.encode())
