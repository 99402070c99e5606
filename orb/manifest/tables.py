"""Combines all tables of supported keys. `python -m orb.manifest.tables` prints docs/compose.md."""

import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from orb.manifest import other_keys as build
from orb.manifest import other_keys as other
from orb.manifest import service_keys as service
from orb.manifest.keys import Key, Support, Table
from orb.trust import Trust

EVERY: Final = "*"
"""Matches any name and any list item in a path."""
_FILES: Final = {
    "Manifest": "The files of `-f`; else those in COMPOSE_FILE; else `orb.yaml`, `compose.yaml` or "
    "`docker-compose.yml` in this folder or the nearest one above it",
    "Overrides": "Further files of `-f`, merged by the rules of Compose. Without `-f`, "
    "`compose.override.yaml` next to the manifest. With `-e prod`, `compose.prod.yaml` instead, "
    "also with `-f`: it is merged last, unless you name it. It is named after the manifest: "
    "`orb.prod.yaml` for `orb.yaml`",
    "Variables": "`.env` next to the manifest. Without `-f`, `.env` in the current folder "
    "overrides it. The files of `--env-file`, else those in COMPOSE_ENV_FILES, replace both. With "
    "`-e prod`, `.env.prod` overrides them. Variables of the shell override all files. "
    "COMPOSE_DISABLE_ENV_FILE=1 skips `.env`",
    "Name of the app": "`-p`; else COMPOSE_PROJECT_NAME; else `name`; else the name of the folder. "
    "A `name` that its variables leave empty is an error",
    "Profiles": "`--profile`; else COMPOSE_PROFILES",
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
_INTRODUCTION: Final = (
    "This page lists the keys of a Compose file and what Orb does with each. A key that is not",
    "listed is an error, and the message suggests the most similar one. Orb ignores `x-` keys",
    "except `x-orb`. In a path, `*` stands for any name or list item.",
)
_PERMITTED: Final = (
    "Some settings give a container access to its node or to other containers. The environment",
    "must permit them. Environments called `prod`, `prod-…` or `production…` permit none by",
    "default; all others permit everything. `orbctl env allow` and `orbctl env deny` change that.",
    "",
    "Every bind needs permission, and so does every volume that shows a path or disk of the node.",
    "Read-only time zone files do not. Servers check the path as written, without `..` and double",
    "slashes. The node also follows links, and refuses a task that would reach more.",
)
_PROJECT: Final = (
    "**Apps without a name.** Two projects may have folders of the same name. So the cluster",
    "remembers the project of an app that is named after its folder: the folder in the remote Git",
    "repository, which is the same for all clones and CI jobs, else the machine and path. `apply`",
    "and `plan` refuse to remove or change services of another project. Write `name:` into one of",
    "the manifests, or replace the app with `--take-over`. An app with a name of its own can be",
    "applied from anywhere. `delete` removes the app of another project only if you name it.",
    "`undo`, `rollout`, `scale` and `exec` need its name too (`shop`, `shop.web`), unless the",
    "manifest here has all its services: then it counts as a copy of that project.",
    "Names are cut to 63 characters; folders that differ only after these are different projects.",
    "",
    "**Profiles.** A service that no enabled profile selects stays in the cluster as it runs,",
    "until the manifest no longer contains it. `orbctl config` omits it, as Compose does, and",
    "lists it under `x-orb`, so that applying this output does not remove it.",
)
_DIFFERENCES: Final = (
    "**Differences from Compose.**",
    "",
    "* A `build` without `context` that is extended from another folder uses that folder, not the",
    "  folder of the app.",
    "* `docker-compose.yaml` takes precedence over `docker-compose.yml`; a warning says so.",
    "* A file that is listed twice in `env_file` is read twice, so its last position counts.",
    "* `${PWD}` is empty, with a warning, if the environment lacks it, as under `sudo`.",
    "* The braces in the default of a variable must be balanced: `${A:-{}` is an error.",
    "* A line end of Windows in a quoted value of an env file becomes a plain line end.",
    "* A volume with `:ro,rw` is read-only.",
    "* An override cannot repeat single ports of a range. Replace the list with `!override`.",
    "* If you entered the folder by a symbolic link, `..` is the parent of the real folder.",
)
_BINDS: Final = (
    "**Read-only binds**, such as `./conf:/etc/app:ro`: Orb sends a small file, or a folder with",
    "at most 100 files and 1 MiB, with the app as configs. Files that usually contain passwords",
    "or private keys (`.env`, `*.key`, `id_rsa`, …) are sent as secrets. A changed file makes a",
    "release. All users in the container can read the files. A file that only one user other than",
    "you may read keeps its owner and permissions.",
    "",
    "**Other binds** may contain data, so Orb never converts them, nor a read-only bind of a path",
    "that another service writes to. The service runs only on nodes that have these paths. If no",
    "node has a folder, one creates it empty. A node that is cordoned, drained, full or off may",
    "have it: the service waits for that, or until you create the folder on another. A replica",
    "that never fits beside the user of a folder gets an empty one of its own if Orb created the",
    "first; else it may wait too. Of more than 20 suitable nodes only six are asked, and a replica",
    "that has run with a bind or volume creates a new folder on its own node: set `placement`.",
    "`apply` warns of both, and if the folder has content on your machine. Use a named volume for",
    "data. If services write only above or below a read-only bind, it is converted, and `apply`",
    "warns that it does not get their changes.",
    "",
    "If your machine is the only node, every bind is the path itself. A changed small file in a",
    "read-only bind makes a release there too.",
    "",
    "Orb creates no folder for a path that is probably a file, such as `/etc/passwd`, `app.conf`",
    "or `docker.sock`. It omits `/etc/timezone` and `/etc/localtime` on nodes without them.",
)
_VOLUMES: Final = (
    "**Named volumes** stay on their node when an app is deleted or scaled down. A replica returns",
    "to the node with its data, and waits while that node is down. If the node is lost for good,",
    "rename the volume in the manifest: the replica then starts with an empty volume on another",
    "node. A volume on a network file system such as NFS does not tie a replica to a node, so it",
    "is replaced once its node is down, though it may still run there if that is only cut off.",
    "Nodes that run processes [need it mounted](agent.md#the-process-runtime).",
    "A volume with a `name` is the same for all apps, so a new app that uses it starts on the node",
    "with the data.",
    "",
    "Each node has its own volume of a name. Replicas on the same node share it. Replicas on other",
    "nodes have other data, and requests go to all of them. So run a single replica of a database,",
    "or use the replication of the database. Replicas with data on several nodes stay there if a",
    "service with fewer replicas begins to share one of their volumes, or a new one. Only those",
    "beside it share the data, and `apply` warns of that. The others keep their own copies, and",
    "return to them after an `undo`, a rename or `down`. This includes replicas that were scaled",
    "away at the time: when they return, their copy of a new shared volume is empty. But they wait",
    "rather than start with an empty copy of a volume that the other service had before.",
    "`apply` and `undo` warn if a volume that returns from another service is on too many nodes,",
    "or if a new service has data on several nodes or gets an older copy, and say what helps.",
    "",
    "Other services that share a volume or join each other's containers run on one node. A running",
    "service moves to the data of its sidecar only if the release changes it too. Otherwise the",
    "release fails at its `deadline`, as it does if it ties data on several nodes together, even",
    "while one of them is lost. Meanwhile a service keeps its version if its sidecar cannot get to",
    "another service, or if it would have to stop for data on another node. If a release gives a",
    "sidecar its first volume and moves its service, the sidecar is updated once that is ready. If",
    "a sidecar cannot return to its node because its service is on another one, the service moves",
    "there. One that stops first is down meanwhile, and moves only if its version has served",
    "there. A service does not move if it or another sidecar has data elsewhere, if it is a",
    "one-time task, or without room and ports for all. The sidecar then stays down rather than",
    "start without its data, also if an app that you apply after `down` ties it to data on another",
    "node. `orbctl status` names both nodes and what helps.",
    "",
    "**Volumes of plugins** have a scope, which `docker volume inspect` shows. With `global`,",
    "such as a disk of a cloud, a replica finds its data on all nodes; also if an option names a",
    "file server, as in `host:/data` or `//host/data`. Otherwise it returns to its node, as with",
    "an anonymous volume, and services that share the volume need the same node by `placement`. A",
    "new `name` of the volume lets the replica move once, for others that say `local` although",
    "all nodes reach the data. Volumes by agents before 0.2 have the name of their node in theirs,",
    "which `docker volume ls` shows: set it as `name` to use such a volume on all nodes.",
    "",
    "**Anonymous volumes** (`- /var/lib/db`, or `VOLUME` in an image) are kept in the same way,",
    "one for each replica. If their node is lost, the replica waits until the node returns. After",
    "`orbctl forget` it starts with empty volumes on another node. A `tmpfs`, bind or named volume",
    "at the same path replaces an anonymous volume. The data belongs to the name of the service: a",
    "renamed service starts with empty volumes.",
    "",
    "A migration with the image of a database has its `VOLUME` too, and so waits for its node.",
    "A `tmpfs` at that path lets it run anywhere. Once a release to an image without the `VOLUME`",
    "is done, the replica may move; another image with it can then start empty on another node.",
    "",
    "A service that may write to the anonymous volumes of another by `volumes_from` keeps data",
    "too: it runs where they are, and its old task stops before a new one starts. With `:ro`, it",
    "does not, so use that for a web server that must have no gap in a release.",
    "",
    "A user with anonymous volumes of its own is tied to its node too, also while those of the",
    "other service cover them. So can be one whose containers are from before 0.2. Keep the",
    "numbers of replicas equal then: a replica whose counterpart was scaled away stays pending",
    "until it returns. To take the volumes of a service on another node, rename such a user in",
    "the same release; otherwise it can be down until the rollback. Its own anonymous volumes",
    "then start empty. After `orbctl forget`, restart a service that had completed on that node:",
    "its users wait for it.",
    "",
    "Anonymous volumes for temporary files do not tie a replica to a node, and are new for each",
    "task: `/tmp`, `/run`, `/var/cache`, `/var/log`, and folders called `cache`, `tmp` or",
    "`node_modules`. A job that runs on another node also gets new volumes.",
    "",
    "**Many volumes.** For each node, Orb records the newest 1,000 volumes that replicas have",
    "used there, and as many of their own copies. Without its record, a replica still returns to",
    "its node, but a release that changes its volumes can start it with an empty one elsewhere.",
    "",
    "**Location.** The data is in `orb-volumes` in the root folder of the engine, usually",
    "`/var/lib/docker`. `docker volume prune` and `docker system prune --volumes` do not delete",
    "it. An engine that is rootless or remote, or that uses SELinux or user namespaces, keeps the",
    "data itself. So does one whose agent is not root, as in an `orbctl dev` of an ordinary user.",
    "Docker 20.10 and later do not prune these volumes either. A prune can delete volumes that an",
    "agent before 0.2 or another program has created: `docker volume inspect` shows no `Options`",
    "for them.",
    "",
    "To move the engine's data to another disk, stop the engine, copy its folder, and start the",
    "engine with the copy. Volumes then use the copy too. If `orbctl status` warns not to delete a",
    "folder in the former place, a container wrote there after the copy was made.",
    "",
    "**Deleting data.** `orbctl delete` keeps all volumes. To empty the volume `data` of the app",
    "`shop`, as `docker compose down -v` does, delete the app. On the volume's node, ask for the",
    "engine's name of the volume, and empty the folder of that name:",
    "",
    "```console",
    "# docker volume ls --quiet --filter label=orb.volume=default.shop.data",
    "orb-3f9a1c-n1-default-shop-data",
    "# find /var/lib/docker/orb-volumes/orb-3f9a1c-n1-default-shop-data -mindepth 1 -delete",
    "```",
    "",
    "Each environment has its own volumes. An app that you move to another one starts empty, and",
    "`plan` says where its former data is. Save the database before, for example with `pg_dump`.",
    "",
    "A task does not start with an empty volume where there was data before, also if another",
    "machine has taken the name of the node. It waits, and its message explains how to start it",
    "anyway.",
    "",
    "If a release gives a running service a volume whose data is on another node than its other",
    "data, the old version stays; `plan`, `status` and `rollout status` name both nodes. Use",
    "another key for that volume: it is then empty, and you can copy the data into it. A service",
    "that does not run waits too, and so does a renamed one, whose old version has stopped.",
    "",
    "Orb learns the volumes of an image when it first runs. If a service returns to an image",
    "with a `VOLUME` after versions without one, it finds the former data with that same image.",
    "",
    "To replace an anonymous volume by a named one whose data is on another node, use two",
    "releases: remove the first, then add the second.",
    "",
    "A service with `volumes_from` gets new tasks when the manifest changes these volumes. If only",
    "a new image of the other service adds or removes a `VOLUME`, restart it yourself.",
)


def markdown() -> str:
    """docs/compose.md."""
    return "\n".join(_lines()) + "\n"


def _lines() -> Iterator[str]:
    yield from ("# Compose reference", "")
    yield "<!-- Generated by `python -m orb.manifest.tables`; a test compares it with the code. -->"
    yield ""
    yield from _INTRODUCTION
    yield ""
    meanings = ((support.label, meaning) for support, meaning in _MEANINGS.items())
    yield from _table(("Support", "Meaning"), meanings)
    yield from _chapter("Files", "`orbctl config` prints the result of all files.", "")
    yield from _table(("What", "Source"), _FILES.items())
    yield from ("", *_PROJECT, "", *_DIFFERENCES)
    yield from _chapter("Binds", *_BINDS)
    yield from _chapter("Volumes", *_VOLUMES)
    yield from _chapter("Permissions", *_PERMITTED, "")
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
