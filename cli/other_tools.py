"""The words of other tools: their commands and options, and what to write instead."""

from collections.abc import Callable, Mapping
from typing import Any, Final

import click

from orb.errors import InvalidInput

ALIASES: Final[Mapping[str, tuple[str, ...]]] = {
    "up": ("apply",),
    "deploy": ("apply",),
    "ps": ("get", "replicas"),
    "ls": ("get", "services"),
    "down": ("delete",),
    "rm": ("delete",),
    "validate": ("config",),
    "rollback": ("undo",),
    "diff": ("plan",),
    "releases": ("rollout", "history"),
    "history": ("rollout", "history"),
    "restart": ("rollout", "restart"),
}
"""Command names of other tools, with our equivalents."""

INSTEAD: Final[Mapping[str, str]] = {
    "attach": "`orbctl logs -f web` follows the output of a service",
    "build": "`orbctl apply --build` builds the images and deploys them",
    "compose": "leave out `compose`: `orbctl up`, `orbctl ps`, `orbctl logs web`",
    "cp": "`orbctl exec web cat FILE > FILE` copies a file out of a replica",
    "create": "`orbctl apply` creates and starts what the manifest declares",
    "images": "`orbctl get services -o wide` shows the image of each service",
    "info": "`orbctl status` describes the cluster",
    "inspect": "`orbctl describe web` shows a service, and with `-o json` every setting",
    "kill": "`orbctl restart web` replaces the replicas of a service",
    "login": "`orbctl registry login` stores the login that nodes use",
    "network": "networks belong to the apps that declare them; `orbctl describe web` shows them",
    "node": "`orbctl get nodes` lists the nodes, and `orbctl drain n1` empties one",
    "pause": "`orbctl scale web=0` stops a service",
    "port": "`orbctl status` lists the published ports",
    "pull": "nodes pull images themselves when they start a replica",
    "push": "`orbctl apply --build --push` pushes the images that it builds",
    "run": "`orbctl exec web COMMAND` runs a command in a replica",
    "service": "leave out `service`: `orbctl ls`, `orbctl ps web`, `orbctl scale web=3`",
    "stack": "`orbctl apply -f compose.yaml -p shop` deploys a stack, `orbctl down shop` ends it",
    "start": "`orbctl scale web=1` starts a service that was stopped, and `orbctl apply` an app",
    "stats": "`orbctl top replicas` shows what each replica uses",
    "stop": "`orbctl scale web=0` stops a service, and `orbctl down` an app. Named volumes stay",
    "swarm": "`orbctl init` creates a cluster, and `orbctl server add` adds a server",
    "unpause": "`orbctl scale web=1` starts a service that was stopped",
    "version": "write `orbctl --version`",
    "volume": "`orbctl delete` keeps volumes; docs/compose.md says how to empty one",
    "watch": "`orbctl apply --build` builds and deploys what has changed",
}
"""Commands of Docker that orbctl lacks, with the alternatives."""

_VOLUMES: Final = (
    "volumes stay, so that no command deletes data; docs/compose.md, `Deleting data`, empties them"
)
_PULL: Final = (
    "nodes pull what they lack; `pull_policy` in the manifest says where tags are looked up"
)
_CLEAR: Final = "`NO_COLOR=1 orbctl logs web` prints no colours"
_FRESH: Final = "`orbctl restart web` replaces containers without a change"

OPTIONS_INSTEAD: Final[Mapping[str, Mapping[str, str]]] = {
    "apply": {
        "--force-recreate": _FRESH,
        "--no-recreate": "`orbctl plan` shows what would be replaced, and `orbctl apply --no-deps "
        "web` changes only web",
        "--pull": _PULL,
        "--scale": "`orbctl scale web=3` changes the number of replicas",
    },
    "config": {"--format": "write `-o json`"},
    "delete": {
        "-f": "name the app, or call it in the folder of its manifest",
        "-v": _VOLUMES,
        "--volumes": _VOLUMES,
        "--rmi": "nodes delete images that are no longer used",
        "-t": "`stop_grace_period` in the manifest sets the time to stop",
    },
    "events": {"--json": "write `-o json`"},
    "exec": {
        "-d": "write `orbctl exec web -- sh -c 'COMMAND >/dev/null 2>&1 &'`",
        "--env-file": "write each variable as `--env NAME=VALUE`",
    },
    "get": {
        "--filter": "`orbctl get replicas web` shows one service, `--node n1` one node",
        "--format": "write `-o json`",
        "--services": "write `orbctl get services -o name`",
    },
    "logs": {"--no-color": _CLEAR, "--index": "name the replica: `orbctl logs web/2`"},
    "restart": {"-t": "`stop_grace_period` in the manifest sets the time to stop"},
}
"""Options of other tools that our command lacks, with the alternatives."""
_OF_ALL: Final[Mapping[str, str]] = {
    "--env-file": "name the file in the variable COMPOSE_ENV_FILES",
    "--project-directory": "relative paths start in the folder of the manifest: name it with -f",
}
"""The same for options that Compose has before the command."""


def usual(*names: str) -> Callable[[Any], Any]:
    """An option of other tools that asks for what the command does anyway."""
    return click.option(*names, is_flag=True, hidden=True, expose_value=False)


def unknown_option(error: click.NoSuchOption, main: click.Group) -> InvalidInput | None:
    """The error for an option that has an alternative; None if none is known."""
    option, context = error.option_name, error.ctx
    command = context.command if context is not None else main
    if command is main and _has(main.commands["apply"], option):
        remedy = f"write it after the command: `orbctl apply {option} …`"
    else:
        remedy = OPTIONS_INSTEAD.get(command.name or "", {}).get(option) or _OF_ALL.get(option, "")
    name = "orbctl" if command is main else f"orbctl {command.name}"
    return InvalidInput(f"`{name}` has no option `{option}`", remedy=remedy) if remedy else None


def _has(command: click.Command, option: str) -> bool:
    return any(option in one.opts for one in command.params)
