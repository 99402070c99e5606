"""Combines all tables of supported keys. `python -m orb.manifest.tables` prints docs/compose.md."""

import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from orb.manifest import chapters, volumes_chapter
from orb.manifest import other_keys as build
from orb.manifest import other_keys as other
from orb.manifest import service_keys as service
from orb.manifest.keys import Key, Support, Table
from orb.trust import Trust

EVERY: Final = "*"
"""Matches any name and any list item in a path."""
_CONFIG: Final = (
    "`orbctl config` prints the result of all files. You can apply its output: the `x-orb` at\n"
    "the end keeps the checks of the files. `apply` reads the variable of a secret and\n"
    "COMPOSE_PROJECT_NAME again, so give it the same `--env-file`, `-p` and variables. In the\n"
    "same folder, it refuses a value of `.env` that `config` has not used."
)
_FILES: Final = {
    "Manifest": "The files of `-f`; else those in COMPOSE_FILE; else `orb.yaml`, `compose.yaml` or "
    "`docker-compose.yml` in this folder or the nearest one above it",
    "Overrides": "Further files of `-f`, merged by the rules of Compose. Without `-f`, "
    "`compose.override.yaml` next to the manifest. With `-e prod`, `compose.prod.yaml` instead, "
    "also with `-f`: it is merged last, unless you name it. Both are named after the manifest: "
    "`orb.override.yaml` and `orb.prod.yaml` for `orb.yaml`",
    "Variables": "`.env` next to the manifest. Without `-f`, `.env` in the current folder "
    "overrides it. The files of `--env-file`, else those in COMPOSE_ENV_FILES, replace both. With "
    "`-e prod`, `.env.prod` overrides them, unless you name it. Variables of the shell override "
    "all files. COMPOSE_DISABLE_ENV_FILE=1 skips `.env`",
    "Name of the app": "`-p`; else COMPOSE_PROJECT_NAME; else `name`; else the name of the folder. "
    "A `name` that its variables leave empty is an error",
    "Profiles": "`--profile`; else COMPOSE_PROFILES",
    "Platform of a build": "`platforms` of `build`; else `platform`; else DOCKER_DEFAULT_PLATFORM",
    "`~` in a path": "HOME; else the home folder in the user database",
}
_MEANINGS: Final = {
    Support.HONOURED: "The key works as in Compose",
    Support.PARTLY: "Some values work. Orb reports the others with their line",
    Support.HARMLESS: "The key has no meaning on a cluster. There is no warning",
    Support.IGNORED: "The key has no effect. A warning names the line and the consequence",
    Support.REFUSED: "The app would not work without the key, so Orb refuses the manifest",
}


@dataclass(frozen=True, slots=True)
class Section:
    """A table, and the path of the map that it describes."""

    path: tuple[str, ...]
    table: Table


def _at(path: str, table: Table) -> Section:
    return Section(tuple(path.split(".")) if path else (), table)


_RESERVATIONS: Final = "services.*.deploy.resources.reservations"
SECTIONS: Final = (
    _at("", other.TOP),
    _at("include.*", other.INCLUDE),
    _at("services.*", service.SERVICE),
    _at("services.*.build", build.BUILD),
    _at("services.*.build.secrets.*", build.BUILD_SECRET),
    _at("services.*.build.ulimits.*", service.ULIMIT),
    _at("services.*.extends", service.EXTENDS),
    _at("services.*.healthcheck", service.HEALTHCHECK),
    _at("services.*.depends_on.*", service.DEPENDENCY),
    _at("services.*.ports.*", service.PORT),
    _at("services.*.volumes.*", service.MOUNT),
    _at("services.*.volumes.*.bind", service.BIND),
    _at("services.*.volumes.*.volume", service.VOLUME_OPTIONS),
    _at("services.*.volumes.*.tmpfs", service.TMPFS_OPTIONS),
    _at("services.*.networks.*", service.NETWORK_OF_SERVICE),
    _at("services.*.configs.*", service.GRANT),
    _at("services.*.secrets.*", service.GRANT),
    _at("services.*.env_file.*", service.ENV_FILE),
    _at("services.*.logging", service.LOGGING),
    _at("services.*.ulimits.*", service.ULIMIT),
    _at("services.*.devices.*", service.DEVICE_PATH),
    _at("services.*.post_start.*", service.HOOK),
    _at("services.*.pre_start.*", service.PRE_START),
    _at("services.*.pre_stop.*", service.HOOK),
    _at("services.*.blkio_config", service.BLKIO),
    *(
        _at(f"services.*.blkio_config.device_{way}.*", service.DEVICE_RATE)
        for way in ("read_bps", "read_iops", "write_bps", "write_iops")
    ),
    _at("services.*.blkio_config.weight_device.*", service.DEVICE_WEIGHT),
    _at("services.*.gpus.*", other.DEVICE),
    _at("services.*.deploy", other.DEPLOY),
    _at("services.*.deploy.resources", other.RESOURCES),
    _at("services.*.deploy.resources.limits", other.LIMITS),
    _at(_RESERVATIONS, other.RESERVATIONS),
    _at(f"{_RESERVATIONS}.devices.*", other.DEVICE),
    _at(f"{_RESERVATIONS}.generic_resources.*", other.GENERIC_RESOURCE),
    _at(f"{_RESERVATIONS}.generic_resources.*.discrete_resource_spec", other.DISCRETE_RESOURCE),
    _at("services.*.deploy.placement", other.PLACEMENT),
    _at("services.*.deploy.placement.preferences.*", other.PREFERENCE),
    _at("services.*.deploy.restart_policy", other.RESTART_POLICY),
    _at("services.*.deploy.update_config", other.UPDATE_CONFIG),
    _at("services.*.x-orb", other.X_ORB),
    _at("volumes.*", other.VOLUME),
    _at("volumes.*.external", other.EXTERNAL),
    _at("volumes.*.x-orb", other.X_ORB_VOLUME),
    _at("networks.*", other.NETWORK),
    _at("networks.*.external", other.EXTERNAL),
    _at("networks.*.ipam", other.IPAM),
    _at("networks.*.ipam.config.*", other.IPAM_POOL),
    _at("configs.*", other.CONFIG),
    _at("secrets.*", other.SECRET),
    _at("secrets.*.external", other.EXTERNAL),
    _at("x-orb", other.X_ORB_TOP),
)
_BY_PATH: Final = {section.path: section for section in SECTIONS}


def key_at(path: tuple[str, ...]) -> Key | None:
    """How the key at a path is treated; None if no table has it.

    Keys below one without its own table are treated like that key.
    """
    found: Key | None = None
    for depth in range(len(path)):
        section = _BY_PATH.get(path[:depth])
        if section is None or path[depth] == EVERY:
            continue
        found = section.table.get(path[depth])
        if found is None or found.support not in {Support.HONOURED, Support.PARTLY}:
            return found
    return found


_PERMISSIONS: Final = {
    Trust.CAPABILITIES: "`cap_add`, except the default capabilities, IPC_LOCK and SYS_NICE",
    Trust.DEVICES: "`devices`, `device_cgroup_rules`, `gpus`, reserved devices, `runtime: nvidia`",
    Trust.ENGINE_SOCKET: "a mount of a container engine's socket, or of a folder that contains it",
    Trust.HOST_NAMESPACES: "`ipc`, `pid`, `uts`, `userns_mode` or `cgroup` with the value `host`; "
    "`cgroup_parent`",
    Trust.HOST_NETWORK: "`network_mode: host`; networks with drivers other than `bridge` and "
    "`overlay`, or with a bridge of the node",
    Trust.HOST_PATHS: "binds; volumes with a path or disk of the node, or of another app; logs "
    "that go to a file or socket",
    Trust.PRIVILEGED: "`privileged`, also in hooks",
    Trust.UNCONFINED: "`security_opt` with weaker isolation; other runtimes and their annotations; "
    "`sysctls` of the whole node; `oom_kill_disable`, a negative `oom_score_adj`, "
    "`cpu_rt_runtime`",
}


def markdown() -> str:
    """docs/compose.md."""
    return "\n".join(_lines()) + "\n"


def _lines() -> Iterator[str]:
    yield from ("# Compose reference", "")
    yield "<!-- Generated by `python -m orb.manifest.tables`; a test compares it with the code. -->"
    yield ""
    yield from chapters.INTRODUCTION
    yield ""
    meanings = ((support.label, meaning) for support, meaning in _MEANINGS.items())
    yield from _table(("Support", "Meaning"), meanings)
    yield from _chapter("Files", _CONFIG, "")
    yield from _table(("What", "Source"), _FILES.items())
    yield from ("", *chapters.PROJECT, "", *chapters.DIFFERENCES)
    yield from _chapter("Binds", *chapters.BINDS)
    yield from _chapter("Volumes", *volumes_chapter.VOLUMES)
    yield from _chapter("Permissions", *chapters.PERMITTED, "")
    settings = ((f"`{name}`", what) for name, what in _PERMISSIONS.items())
    yield from _table(("Permission", "Settings that need it"), settings)
    yield from _chapter("Short form", "The short form also accepts every key of a service.", "")
    yield from _keys(other.SHORT_FORM)
    for table, paths in _by_table():
        yield from _chapter(", ".join(paths))
        yield from _steps() if table is service.PRE_START else _keys(table)


def _steps() -> Iterator[str]:
    """The keys of `pre_start`, most of which are those of a service."""
    inherited = ", ".join(f"`{name}`" for name in service.OF_CONTAINER)
    yield f"A step also accepts these keys of a service: {inherited}."
    yield "It inherits them, except `hostname`, aliases, fixed addresses and anonymous volumes."
    yield "Compose 5.5 does not pass `user` and `entrypoint` on: set them in the step."
    yield "The `constraints` and `x-orb.priority` of the service apply to its steps too."
    yield "Its `deploy.resources` do not, except the limit of memory beside a `memswap_limit`."
    yield ""
    own = service.PRE_START.keys() - {*service.OF_CONTAINER}
    yield from _keys({name: service.PRE_START[name] for name in sorted(own)})


def _by_table() -> Iterator[tuple[Table, list[str]]]:
    """Each table once, with all its paths."""
    paths: dict[int, list[str]] = {}
    tables: dict[int, Table] = {}
    for section in SECTIONS:
        name = f"`{'.'.join(section.path)}`" if section.path else "Top level"
        paths.setdefault(id(section.table), []).append(name)
        tables[id(section.table)] = section.table
    return ((tables[each], names) for each, names in paths.items())


def _chapter(title: str, *lines: str) -> Iterator[str]:
    yield from ("", f"## {title}", "", *lines)


def _table(titles: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> Iterator[str]:
    for row in (titles, ["---"] * len(titles), *rows):
        yield f"| {' | '.join(row)} |"


def _keys(table: Table) -> Iterator[str]:
    rows = ((f"`{key.name}`", key.support.label, _effect(key)) for key in table.values())
    yield from _table(("Key", "Support", "Effect"), rows)


def _effect(key: Key) -> str:
    return f"{key.says}. {key.remedy}" if key.remedy else key.says


if __name__ == "__main__":
    sys.stdout.write(markdown())
