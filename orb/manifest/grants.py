"""Reads `configs` and `secrets` of the top level and of services."""

import os
import stat
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Final

from orb.contents import (
    CONTENT_BYTES_MAX,
    EXECUTABLE,
    GRANT_MODE,
    ID_MAX,
    OWNER_WRITES,
    FileKind,
    Grant,
    digest_of,
    ends_with_a_line_break,
)
from orb.manifest.contents import Declared, Key, Source, is_placeholder, is_secret
from orb.manifest.context import Context, home_folder
from orb.manifest.diagnostics import Place, excerpt
from orb.manifest.keys import Support, Table
from orb.manifest.networks import read_external
from orb.manifest.nodes import Entry, MapNode, Node, Scalar, is_null
from orb.manifest.other_keys import CONFIG, SECRET
from orb.manifest.own_files import is_own
from orb.manifest.service_keys import GRANT
from orb.spec import Mount, MountKind
from orb.validate.shapes import is_text

SECRETS_FOLDER: Final = "/run/secrets/"
OTHERS: Final = 0o077
"""The permission bits of all users but the owner."""
_LFS_POINTER: Final = b"version https://git-lfs."
FOLDER_FILES_MAX: Final = 100
"""Files in a folder that is attached to the app; a folder with more stays a path of the node."""
FOLDER_BYTES_MAX: Final = 1024 * 1024
"""Their total size."""
FOLDER_ENTRIES_MAX: Final = 1_000
"""Files and folders that are examined."""
LOCAL_CLUSTERS: Final = ".orb"
"""The folder in a project where `orbctl dev` keeps its cluster; it is no part of the project."""
_UNREAD: Final = digest_of(b"")
"""Marks unreadable content, so that its error is reported only once."""
_SOURCES: Final = ("file", "content", "environment", "external")
_TABLES: Final = {FileKind.CONFIG: CONFIG, FileKind.SECRET: SECRET}

Entries = Mapping[str, Entry]


def read_declared(entries: Entries, context: Context) -> None:
    """The declarations of the top level; contents are read when a service uses them."""
    for kind, table in _TABLES.items():
        section = f"{kind.word}s"
        if section not in entries:
            continue
        context.mark(entries[section].key_place, section)
        named = context.values.entries(entries[section].node, f"`{section}`")
        for name, entry in named.items():
            context.mark(entry.key_place, section, name)
            found: Entries = {}
            if not is_null(entry.node):
                what = f"the {kind.word} {excerpt(name)}"
                found = context.values.section(entry.node, table, what)
            external, old_name = read_external(found, context)
            outside = old_name or context.values.optional(found, "name", context.values.text) or ""
            if outside and not external:
                message = f"`name` has no effect: the {kind.word} belongs to its app"
                context.problems.warn(found["name"].key_place, message)
                outside = ""
            refused = _refused(entry.node, table, found)
            declared = Declared(entry.key_place, found, external, outside, refused=refused)
            context.given.declared[kind, name] = declared
            if kind is FileKind.SECRET:
                _note_secret_source(found, context)


def _note_secret_source(found: Entries, context: Context) -> None:
    """Without a home folder, `~` is an error only if the secret is used."""
    file, variable = (found[key].node if key in found else None for key in ("file", "environment"))
    if isinstance(variable, Scalar) and variable.text:
        context.given.secret_variables.add(variable.text)
    path = file.text if isinstance(file, Scalar) and not is_null(file) else ""
    if path and (path[0] != "~" or home_folder(context.variables)):
        context.given.secret_paths.add(str(context.path(path)))


def _refused(node: Node, table: Table, kept: Entries) -> bool:
    """Whether a key that determines its content was refused."""
    written = node.entries if isinstance(node, MapNode) else {}
    gone = [table[name] for name in written if name in table and name not in kept]
    return any(key.support is Support.REFUSED for key in gone)


def read_grants(entries: Entries, context: Context, service: str = "") -> list[tuple[Grant, Place]]:
    """The configs and secrets of a *service*, with their places."""
    found: list[tuple[Grant, Place]] = []
    for kind in FileKind:
        section = f"{kind.word}s"
        if section not in entries:
            continue
        found.extend(
            (grant, item.place)
            for item in context.values.items(entries[section].node, f"`{section}`")
            if (grant := _grant(kind, item, context, service)) is not None
        )
    return found


def carried(item: Node, mount: Mount, source: str, context: Context) -> list[Grant]:
    """Attach a small file or folder next to the manifest as configs and secrets, and return them.

    Nothing is attached if this machine is the only node.
    """
    path = Path(mount.source)
    if context.here or not _is_only_read(mount, source, context):
        return []
    try:
        files = _small_files(path)
        size = sum(each.stat().st_size for each in files)
    except OSError, ValueError:  # other checks report a path with a zero byte
        return []
    if size > context.given.room:
        return []
    grants: list[Grant] = []
    for file in files:
        below = file.relative_to(path).as_posix()
        target = mount.target if file == path else f"{mount.target.rstrip('/')}/{below}"
        grant = _sent_with_app(file, target, item.place, context)
        if grant is None:
            return []
        grants.append(grant)
    if grants:
        what = (
            _counted(grants) if files != [path] else f"the {grants[0].kind.word} {grants[0].name}"
        )
        sees = "the container gets the present content, read-only"
        said = f"{source} is sent with the app as {what}: {sees}. A change makes a release"
        context.problems.note(item.place, said)
        _warn_of_writers(path, source, item.place, context)
        if own := sorted(one.relative_to(path) for one in _entries(path) if is_own(one, path)):
            said = f"keys of your cluster and saved plans in {source} are left out: {own[0]}"
            context.problems.warn(item.place, said, "Move them out of the folder.")
    return grants


def _warn_of_writers(path: Path, source: str, place: Place, context: Context) -> None:
    """Warn of writable binds above or below a copy. It stays a copy, because nodes may lack the
    files: a configuration often lies in a folder for data."""
    for other in map(Path, sorted(context.written)):
        if other.is_relative_to(path) or path.is_relative_to(other):
            message = f"{source} is a copy: it does not get what a service writes to {other}"
            remedy = "If it must, use a named volume, or write its absolute path on the node."
            context.problems.warn(place, message, remedy)
            return


def _is_only_read(mount: Mount, source: str, context: Context) -> bool:
    """Whether it binds a path next to the manifest that no service writes to. What one service
    writes, such as certificates, others must see as it is now."""
    is_read = mount.kind is MountKind.BIND and mount.read_only and not source.startswith("/")
    return is_read and mount.source not in context.written


def content_of(mount: Mount, source: str, context: Context) -> str:
    """The digest of the files that would be attached for other nodes, if this machine is the only
    node. A changed digest makes a release: a container keeps the old file when an editor replaces
    it."""
    path = Path(mount.source)
    if not context.here or not _is_only_read(mount, source, context):
        return ""
    try:
        files = _small_files(path)
        parts = [f"{file.relative_to(path)}\0{digest_of(file.read_bytes())}" for file in files]
        is_known = parts or (path.is_dir() and all(is_placeholder(x.name) for x in path.iterdir()))
    except OSError, ValueError:
        return ""
    return digest_of("\n".join(parts).encode(errors="surrogateescape")) if is_known else ""


def _counted(grants: list[Grant]) -> str:
    """`a config`, `2 configs and a secret`."""
    counts = [(kind.word, sum(each.kind is kind for each in grants)) for kind in FileKind]
    return " and ".join(
        f"{count} {word}s" if count > 1 else f"a {word}" for word, count in counts if count
    )


def _entries(path: Path) -> Iterator[Path]:
    """The files and folders below *path*. Local clusters are not read: they can be large."""
    for folder, folders, files in os.walk(path):
        if LOCAL_CLUSTERS in folders:
            folders.remove(LOCAL_CLUSTERS)
        yield from (Path(folder, name) for name in (*folders, *files))


def _small_files(path: Path) -> list[Path]:
    """The file, or all files of a folder if they are few and small. Raises OSError.

    A folder with links, sockets or unreadable files stays a path of the node.
    """
    if path.is_file():
        return [path] if path.stat().st_size <= CONTENT_BYTES_MAX else []
    found: list[Path] = []
    size = 0
    entries = sorted(islice(_entries(path), FOLDER_ENTRIES_MAX + 1))
    if len(entries) > FOLDER_ENTRIES_MAX:
        return []
    for each in (one for one in entries if not is_own(one, path)):
        if each.is_symlink() or not os.access(each, os.R_OK):
            return []
        if each.is_file():
            found.append(each)
            size += each.stat().st_size
        elif not each.is_dir():
            return []
        if len(found) > FOLDER_FILES_MAX or size > FOLDER_BYTES_MAX:
            return []
    return [] if all(is_placeholder(each.name) for each in found) else found


def _sent_with_app(path: Path, target: str, place: Place, context: Context) -> Grant | None:
    content = context.files.content(path, place)
    if content is None:
        return None
    if content.startswith(_LFS_POINTER):
        message = f"{path.name} is only a pointer of Git LFS, and is sent as that"
        context.problems.warn(place, message, "Run `git lfs pull`.")
    kind = FileKind.SECRET if is_secret(path.name, content) else FileKind.CONFIG
    name, digest = context.given.carry(path, content, place, kind)
    uid, gid, mode = rights_of(path.stat(), os.getuid())
    _note_script(path.stat(), digest, context)
    return Grant(kind=kind, name=name, digest=digest, target=target, uid=uid, gid=gid, mode=mode)


def rights_of(status: os.stat_result, person: int) -> tuple[int, int, int]:
    """The owner, group and permissions of an attached file in the container.

    All users may read it, unless it belongs to a single user other than *person*, who runs `apply`:
    MongoDB and PostgreSQL reject keys that others can read. The person's own IDs mean nothing in a
    container.
    """
    if status.st_uid != person and not status.st_mode & OTHERS:
        return status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)
    return 0, 0, _mode_of_file(status)


def _mode_of_file(status: os.stat_result) -> int:
    """The umask of a checkout must not decide who can run a script: root owns the copy."""
    return GRANT_MODE | OWNER_WRITES | (EXECUTABLE if status.st_mode & EXECUTABLE else 0)


def _grant(kind: FileKind, item: Node, context: Context, service: str) -> Grant | None:
    values = context.values
    found: Entries = {}
    if isinstance(item, MapNode):
        found = values.section(item, GRANT, f"a {kind.word}")
        name = values.optional(found, "source", values.text)
    else:
        name = values.text(item, f"an item of `{kind.word}s`")
    if not name:
        if isinstance(item, MapNode):
            context.problems.error(item.place, f"a {kind.word} needs a `source`")
        elif name is not None:
            message = f"the name of a {kind.word} is empty: the container gets none"
            context.problems.warn(item.place, message)
        return None
    digest = _digest((kind, name), item.place, context)
    if digest is None:
        return None
    mode = values.optional(found, "mode", values.permissions)
    target = target_of(kind, values.optional(found, "target", values.text) or name)
    if mode is not None:
        context.stated_modes[service, target] = None
    return Grant(
        kind=kind,
        name=name,
        digest=digest,
        target=target,
        uid=_number(found, "uid", context),
        gid=_number(found, "gid", context),
        mode=_usual_mode(context.given.sources.get((kind, name)), digest, context)
        if mode is None
        else mode,
    )


def _usual_mode(source: Source | None, digest: str, context: Context) -> int:
    """All users may read it. A file looks writable for its owner, and a script stays executable,
    as in Compose, which mounts the file itself."""
    if source is None or not source.path:
        return GRANT_MODE
    try:
        status = Path(source.path).stat()
    except OSError:  # already reported
        return GRANT_MODE
    _note_script(status, digest, context)
    return _mode_of_file(status)


def _note_script(status: os.stat_result, digest: str, context: Context) -> None:
    if status.st_mode & EXECUTABLE == EXECUTABLE:
        context.given.run_by_all.add(digest)


def _number(found: Entries, name: str, context: Context) -> int:
    values = context.values
    return values.optional(found, name, lambda n, w: values.integer(n, w, 0, ID_MAX)) or 0


def target_of(kind: FileKind, text: str) -> str:
    """The absolute path in the container for a `target`, or for a name without one."""
    if text.startswith("/"):
        return text
    return f"{SECRETS_FOLDER if kind is FileKind.SECRET else '/'}{text}"


def use_secret(name: str, place: Place, context: Context) -> None:
    """Attach a secret that no container sees; an undeclared one is an error."""
    _digest((FileKind.SECRET, name), place, context)


def _digest(key: Key, place: Place, context: Context) -> str | None:
    """The digest of a content that a service uses; its first use reads it."""
    given = context.given
    declared = given.declared.get(key)
    if declared is not None and key not in given.digests:
        given.digests[key] = "" if declared.external else _UNREAD
        _read(key, declared, context)
    return given.use(key, place)


def _read(key: Key, declared: Declared, context: Context) -> None:
    """Read a content and add it to the run."""
    kind, name = key
    what = f"the {kind.word} {excerpt(name)}"
    sources = [each for each in _SOURCES if each in declared.entries]
    if "external" in sources and not declared.external:
        sources.remove("external")
    if not sources and declared.refused:
        return
    if len(sources) != 1:
        inline = ", `content`" if kind is FileKind.CONFIG else ""
        wanted = f"`file`{inline} or `environment`"
        message = f"{what} needs one of {wanted}, and has {' and '.join(sources) or 'none'}"
        remedy = "In an override, remove the former one, as with `file: !reset null`." * bool(
            sources
        )
        context.problems.error(declared.place, message, remedy)
        return
    entry = declared.entries[sources[0]]
    if declared.external:
        return
    text = context.values.text(entry.node, f"`{sources[0]}`")
    if text is None:
        return
    content, source = _content(sources[0], text, entry.node.place, context)
    if content is not None:
        context.given.add(key, content, source, entry.node.place)
        if kind is FileKind.SECRET:
            _remark(what, content, entry.node.place, context)


def _remark(what: str, secret: bytes, place: Place, context: Context) -> None:
    """Warn about a secret with a probable mistake."""
    if not secret:
        context.problems.warn(place, f"{what} is empty")
    elif ends_with_a_line_break(secret):
        message = f"{what} ends with a line break, which programs may read as a part of it"
        context.problems.note(
            place, message, "Write it without one: use `printf %s` instead of `echo`."
        )


def _content(kind: str, text: str, place: Place, context: Context) -> tuple[bytes | None, Source]:
    match kind:
        case "file":
            path = context.path(text)
            return context.files.content(path, place), Source(path=str(path))
        case "environment":
            value = context.scopes.get(place, context.variables).get(text)
            if value is None:
                message = f"the variable {excerpt(text)} is not set"
                context.problems.error(place, message, "Set it, or take the content from a file.")
                return None, Source()
            return value.encode(errors="surrogateescape"), Source(variable=text)
        case _ if is_text(text):
            return text.encode(), Source()
        case _:
            context.problems.error(place, "the content cannot be encoded as UTF-8")
            return None, Source()
