"""Reads `environment`, `env_file`, `labels` and `label_file` of a service."""

import re
from collections.abc import Mapping
from typing import Final

from orb.manifest.context import Context
from orb.manifest.diagnostics import Problems, excerpt
from orb.manifest.dotenv import parse_dotenv, parse_raw
from orb.manifest.files import is_file
from orb.manifest.nodes import (
    Entry,
    ListNode,
    MapNode,
    Node,
    Scalar,
    describe,
    is_null,
    pairs,
    word_of,
)
from orb.manifest.service_keys import ENV_FILE

Entries = Mapping[str, Entry]
_NAME: Final = re.compile(r"[\w.-]+")
_FORMATS: Final = {"raw": True, "": False}


def read_environment(service: Entries, context: Context) -> dict[str, str]:
    """The variables of the container by name; `environment` overrides files.

    A name without a value gets that of the environment of `orbctl`, and is omitted if there is
    none.
    """
    own, lacking = _own_variables(service, context)
    found: dict[str, str] = {}
    if "env_file" in service:
        known = {**own, **context.variables}
        files = each_file_once(service["env_file"].node, context.problems)
        found.update(_files(files, "`env_file`", context, known))
        used = {name: found[name] for name in found.keys() - {*own, *lacking}}
        _warn_of_usual_values(files, used, context)
    kept = {name: value for name, value in found.items() if name not in lacking}
    return dict(sorted({**kept, **own}.items()))


def _warn_of_usual_values(files: Node, used: Mapping[str, str], context: Context) -> None:
    """Warn if a service gets values of `.env` that the selected environment has replaced for the
    manifest, such as the address of its database."""
    own = context.own_file
    if own is None or not is_file(own):
        return
    items = files.items if isinstance(files, ListNode) else (files,)
    paths = {context.path(text) for text in map(word_of, items) if text}
    if own.with_name(".env") not in paths:
        return
    silent = Problems()
    usual, replaced = (
        parse_dotenv(context.files.read(path) or "", str(path), context.variables, silent)
        if is_file(path)
        else {}
        for path in (own.with_name(".env"), own)
    )
    shared = sorted(replaced.keys() & used.keys())
    if stale := [name for name in shared if usual.get(name) == used[name] != replaced[name]]:
        context.problems.warn(
            files.place,
            f"`env_file` gives {excerpt(', '.join(stale))} the values of .env, not of {own.name}",
            f"Move {own.name} after it."
            if own in paths
            else f"Add {own.name} to `env_file` in the override file of this environment.",
        )


def each_file_once(files: Node, problems: Problems) -> Node:
    """Each of `env_file` at its first position, as in Compose. Warns if that matters."""
    if not isinstance(files, ListNode):
        return files
    first = {word_of(item): item for item in files.items}
    from_end = dict.fromkeys(map(word_of, reversed(files.items)))
    if list(first) != list(reversed(from_end)):
        message = "a file is listed twice in `env_file`: only its first position counts"
        problems.warn(files.place, message, "List it once; later files override it.")
    return ListNode(files.place, tuple(first.values()))


def _own_variables(service: Entries, context: Context) -> tuple[dict[str, str], set[str]]:
    """The variables in `environment`, and names without a value that are not set here either."""
    own: dict[str, str] = {}
    lacking: set[str] = set()
    if "environment" not in service:
        return own, lacking
    node = service["environment"].node
    check_pairs(node, "`environment`", context)
    for name, place, value in pairs(node):
        if not name and is_null(value) and isinstance(node, ListNode):
            continue  # `- ${A:+B=1}` without A
        if not name or "\0" in name:
            context.problems.error(place, "a variable needs a name")
        elif not is_null(value):
            own[name] = context.values.text(value, f"the variable {excerpt(name)}") or ""
        elif name in context.variables:
            own[name] = context.variables[name]
        else:
            lacking.add(name)
            context.problems.note(place, _lacking(name))
    return own, lacking


def _lacking(name: str) -> str:
    if _NAME.fullmatch(name):
        return f"the variable {excerpt(name)} is not set here: only the image can set it"
    return "this is neither the name of a variable nor NAME=value: it has no effect"


def read_labels(labels: Entry | None, files: Entry | None, context: Context) -> dict[str, str]:
    """Labels by name; one without a value is empty."""
    found: dict[str, str] = {}
    if files is not None:
        found.update(_files(files.node, "`label_file`", context, context.variables, labels=True))
    if labels is not None:
        check_pairs(labels.node, "`labels`", context)
        for name, place, value in pairs(labels.node):
            empty = is_null(value)
            if not name and empty:  # `- ${DEBUG:+debug=1}`
                continue
            if not name:
                context.problems.error(place, "a label needs a name")
            text = "" if empty else context.values.text(value, f"the label {excerpt(name)}")
            found[name] = text or ""
    return dict(sorted(found.items()))


def check_pairs(node: Node, what: str, context: Context) -> None:
    """Report items that `pairs` omits; *what* names them in messages."""
    if isinstance(node, ListNode):
        for item in node.items:
            if isinstance(item, MapNode):
                remedy = "Write `- NAME=value`, or a map without dashes."
                context.problems.error(item.place, f"an item of {what} is a map", remedy)
            elif not isinstance(item, Scalar) or is_null(item):
                message = f"an item of {what} must be `NAME=value`, not {describe(item)}"
                context.problems.error(item.place, message)
    else:
        context.values.entries(node, what)


def _files(
    node: Node, what: str, context: Context, variables: Mapping[str, str], *, labels: bool = False
) -> dict[str, str]:
    """The variables of all files. As in Compose, a value uses the variables of its own file before
    those of earlier files, but *labels* the other way round."""
    found: dict[str, str] = {}
    items = (node,) if isinstance(node, (Scalar, MapNode)) else context.values.items(node, what)
    for item in items:
        first = {**found, **variables} if labels else variables
        found.update(_file(item, what, context, first, found))
    return found


def _file(
    item: Node,
    what: str,
    context: Context,
    variables: Mapping[str, str],
    earlier: Mapping[str, str],
) -> dict[str, str]:
    values = context.values
    required, raw = True, False
    if isinstance(item, MapNode):
        entries = values.section(item, ENV_FILE, what)
        required = values.optional(entries, "required", values.boolean) is not False
        choice = values.optional(entries, "format", lambda n, w: values.choice(n, w, _FORMATS))
        raw = bool(choice)
        text = values.optional(entries, "path", values.text)
        if text is None:
            context.problems.error(item.place, f"an item of {what} needs a `path`")
    else:
        text = values.text(item, what)
    if text == "" and required:
        context.problems.warn(item.place, f"a path of {what} is empty: no file is read")
    if not text:
        return {}
    path = context.path(text)
    if not required and not context.files.has_variables(path):
        return {}
    content = context.files.read(path, item.place)
    if content is None:
        return {}
    if raw:
        return parse_raw(content, str(path), context.problems, variables)
    return parse_dotenv(content, str(path), variables, context.problems, earlier)
