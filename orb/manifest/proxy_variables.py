"""Finds the variables in labels for other proxies, so that a suggested `ingress` follows them too.
With their present values, it would give all environments the same host name."""

import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from typing import Final

from orb.errors import InvalidInput
from orb.manifest.context import Context
from orb.manifest.interpolate import Substitution
from orb.manifest.nodes import MapNode, Node, Scalar, pairs
from orb.manifest.proxy_labels import ENABLE

_OF_PROXIES: Final = re.compile(
    r"traefik\.(.*\.)?(rule|port|enable)|"
    r"caddy(_\d+)?(\..*(reverse_proxy|handle|route).*)?|VIRTUAL_\w+"
)
"""The labels and variables that have host names, paths and ports, or switch them on."""
_VARIABLE: Final = r"\$\{(?:[^{}]|\{[^{}]*\})*\}|\$\w+"
_WORD: Final = re.compile(rf"(?:[\w.*-]|{_VARIABLE})+")
_PATH: Final = re.compile(rf"(?:[\w./-]|{_VARIABLE})+")


def as_written(
    values: Collection[str], service: str, root: Node, context: Context
) -> dict[str, str] | None:
    """Those of the host names, paths and ports that come from variables, each with its text in the
    file. None if such a text cannot be found, as if one variable has the whole rule."""
    labels = [(name, one) for name, one in _texts(root, service) if name != ENABLE]
    texts = [one for _, one in labels if context.named.get(one.place)]
    passed = (name for name, one in labels if one.value is None and name in context.variables)
    found = {context.variables[name]: f"${{{name}}}" for name in passed}
    if not found.keys() <= {*values, "/"}:
        return None
    for value in values:
        start = "" if value.startswith("/") else r"(?<![\w.*-])"
        whole = re.compile(rf"{start}{re.escape(value)}(?![\w.-])", re.IGNORECASE)
        for text in (one for one in texts if whole.search(one.text)):
            line = _line(text, context)
            if word := next(_words_for(value, line, text, context), ""):
                found[value] = word
            elif value.lower() not in re.sub(_VARIABLE, " ", line).lower():
                return None
    return found


def is_switched_by_variable(service: str, root: Node, context: Context) -> bool:
    """Whether a variable decides if Traefik leads requests to the service."""
    return any(
        name == ENABLE and context.named.get(one.place) for name, one in _texts(root, service)
    )


def _texts(root: Node, service: str) -> Iterator[tuple[str, Scalar]]:
    for keys in (("labels",), ("deploy", "labels"), ("environment",)):
        node: Node | None = root
        for key in ("services", service, *keys):
            entry = node.entries.get(key) if isinstance(node, MapNode) else None
            node = None if entry is None else entry.node
        for name, _, value in () if node is None else pairs(node):
            if _OF_PROXIES.fullmatch(name) and isinstance(value, Scalar):
                yield name, value


def _line(text: Scalar, context: Context) -> str:
    """The line of the file from the start of the value on, and the deeper ones after it."""
    place = text.place
    lines = (context.files.read(Path(place.file)) or "").splitlines()
    first, *rest = lines[place.line - 1 :] or [""]
    deeper = " " * (len(first) - len(first.lstrip()) + 1)
    more = takewhile(lambda line: line.startswith(deeper), rest)
    return " ".join((first[place.column - 1 :], *more))


def _words_for(value: str, line: str, text: Scalar, context: Context) -> Iterator[str]:
    for word in (_PATH if value.startswith("/") else _WORD).findall(line):
        with suppress(InvalidInput):
            filled = Substitution(context.variables).text(word, text.place)
            if "$" in word and filled.lower() == value.lower():
                yield word
