"""Writes new manifests: from three answers, or from a Compose file with remarks as comments."""

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from orb.manifest.app import name_of_folder
from orb.manifest.diagnostics import Diagnostic, Place, Severity
from orb.manifest.emit import quoted
from orb.manifest.proxy_suggestions import AS_NEW_DOES, Suggestion
from orb.manifest.yaml12 import layout

NAME: Final = "app"
"""The name of an app whose folder's name has no letter or digit."""
IMAGE: Final = "nginx:stable"
PORT: Final = "8080"

_PORTS: Final[Mapping[str, str]] = {
    "caddy": "8080:80",
    "grafana": "3000",
    "httpd": "8080:80",
    "mariadb": "3306",
    "mongo": "27017",
    "mysql": "3306",
    "nginx": "8080:80",
    "postgres": "5432",
    "rabbitmq": "5672",
    "redis": "6379",
    "valkey": "6379",
}
"""The ports of well-known images."""
_DATA: Final[Mapping[str, str]] = {
    "mariadb": "/var/lib/mysql",
    "mongo": "/data/db",
    "mysql": "/var/lib/mysql",
    "postgres": "/var/lib/postgresql",
    "rabbitmq": "/var/lib/rabbitmq",
    "redis": "/data",
    "valkey": "/data",
}
"""The data folders of well-known images, whose replicas do not share data."""
_POSTGRES_BEFORE_18: Final = re.compile(r"(^|/)postgres:(9|1[0-7]|bullseye|buster)(?!\d)")
"""These have their volume one folder further down. Later ones refuse a volume there."""
_EXPOSE: Final = re.compile(r"^\s*EXPOSE\s+(\d{1,5})\b", re.IGNORECASE | re.MULTILINE)
_REMARK_CHARACTERS_MAX: Final = 300
"""A longer remark is truncated."""


def usual_name(folder: Path) -> str:
    """The default name for the app of a folder."""
    return name_of_folder(folder) or NAME


def usual_image(name: str, dockerfile: str | None) -> str:
    """The default image: the one that the folder builds, if it has a *dockerfile* with that
    text."""
    return IMAGE if dockerfile is None else f"{name}:latest"


def usual_port(image: str, dockerfile: str | None) -> str:
    """The port of the image, if it is known."""
    exposed = _EXPOSE.search(dockerfile or "")
    if exposed:
        return exposed[1]
    return _PORTS.get(_bare(image), PORT)


def _bare(image: str) -> str:
    return image.rpartition("/")[2].partition(":")[0].partition("@")[0]


def _data_folder(image: str) -> str:
    folder = _DATA.get(_bare(image), "")
    return f"{folder}/data" if _POSTGRES_BEFORE_18.search(image) else folder


def fresh(name: str, image: str, port: str, *, builds: bool) -> str:
    """The manifest of an app with one service; *port* may be empty."""
    inner = _PORTS.get(_bare(image), port).rpartition(":")[2]
    published = port if ":" in port else f"{port.partition('/')[0]}:{inner}"
    outside, _, inside = published.rpartition(":")
    data = _data_folder(image)
    lines = [
        f"# The app {name}. This is a Compose file: `docker compose up` runs it too.",
        "#   orbctl config     check it, and show all defaults",
        "#   orbctl apply      run it, and wait until it is ready"
        + (" (--build makes the image)" if builds else ""),
        f"name: {quoted(name)}",
        "",
        "services:",
        f"  {quoted(name)}:",
        f"    image: {quoted(image)}",
        *(["    build: ."] if builds else []),
        *(_published(published, outside) if port else _NO_PORT),
        "    # environment: { LOG_LEVEL: info }",
        f'    {"" if data else "# "}volumes: ["data:{data or "/var/lib/data"}"]{_HOME}',
        *_deploy(1 if data else 2),
    ]
    if port and not data:
        lines += _CHECK.format(port=inside.partition("/")[0]).splitlines()
    volumes = ["", "volumes:", "  data:"] if data else ["", "# volumes:", "#   data:"]
    return "\n".join([*lines, *_MORE, *volumes, *_END]) + "\n"


def _published(published: str, outside: str) -> list[str]:
    return [f'    ports: ["{published}"]', f"    # ^ it answers on port {outside} of every node"]


def _deploy(replicas: int) -> list[str]:
    return [
        "    deploy:",
        f"      replicas: {replicas}",
        "      resources:",
        "        limits: { memory: 256M }",
    ]


_HOME: Final = "   # the replica stays on the node with its data"
_NO_PORT: Final = ['    # ports: ["8080:80"]      # port 8080 of every node leads to its port 80']
_CHECK: Final = """\
    # A replica gets requests once this succeeds. Default: a TCP connection to its first port.
    # healthcheck:
    #   test: [CMD, wget, -qO-, "http://127.0.0.1:{port}/"]
    #   interval: 5s
"""
_MORE: Final = """\
    # x-orb:                 # settings of Orb; `orbctl schema` lists all
    #   priority: high       # low, normal, high: a higher one may displace lower ones
""".splitlines()
_FROM_LABELS: Final = "# orb: this replaces labels and variables for other proxies."
_END: Final = """\
# Put settings for one environment into an override: compose.prod.yaml, `orbctl apply -e prod`.
""".splitlines()


def commented(
    text: str, source: str, remarks: Iterable[Diagnostic], more: Iterable[Suggestion] = ()
) -> str:
    """The text of a Compose file, with the loader's remarks as comments above the lines that they
    concern, and with the suggestions in *more*. Everything else is unchanged."""
    text = text.removeprefix("\ufeff")
    ending = "\r\n" if "\r\n" in text else "\n"
    lines = text.splitlines(keepends=True)  # U+2028 ends a line in YAML as in Python
    begins, in_braces = layout(text)
    above: dict[int, list[str]] = {}

    def add(place: Place, *added: str) -> None:
        above.setdefault(begins.get(place.line, place.line), []).extend(added)

    for each in remarks:
        if each.severity is not Severity.ERROR:
            add(each.place, _remark(each))
    for one in sorted(more, key=lambda one: one.place, reverse=True):  # columns must stay valid
        row, column = one.place.line - 1, one.place.column - 1
        if (row, column) in in_braces:
            add(one.place, _FROM_LABELS, *one.lacking)
            lines[row] = f"{lines[row][:column]}{one.in_one_line}, {lines[row][column:]}"
        else:
            add(one.place, _FROM_LABELS, *one.lines)
    found = [
        f"# Imported from {' '.join(source.split())} by `orbctl new`. It is still a Compose file.",
        "# Lines that start with `# orb:` explain what differs on a cluster.",
        *above.pop(0, []),
    ]
    begun = "".join(line + ending for line in found)
    return begun + "".join(_with_remarks(lines, above, ending))


def _with_remarks(lines: list[str], above: Mapping[int, list[str]], ending: str) -> Iterator[str]:
    for number, line in enumerate(lines, 1):
        indent = line[: len(line) - len(line.lstrip(" "))]
        yield from (indent + remark + ending for remark in above.get(number, ()))
        yield line


def _remark(each: Diagnostic) -> str:
    said = " ".join(f"{each.message}. {each.remedy}".replace(AS_NEW_DOES, "").split())
    return f"# orb: {said[:_REMARK_CHARACTERS_MAX]}"
