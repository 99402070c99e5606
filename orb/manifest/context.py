"""The state that all readers of a manifest share."""

import os
import pwd
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from orb.container import NetworkSpec
from orb.manifest.build_spec import BuildSpec
from orb.manifest.contents import Given
from orb.manifest.diagnostics import Diagnostic, Place, Problems
from orb.manifest.files import Files
from orb.manifest.values import Values
from orb.spec import VolumeSpec

Steps = tuple[str | int, ...]
"""The path of a value in the app: `("services", "web", "ports", 0)`."""


@dataclass(slots=True)
class Context:
    """The state of a run: problems, files, variables, and the place of each value."""

    problems: Problems
    files: Files
    folder: Path
    """The folder of the first file, to which paths are relative."""
    variables: Mapping[str, str]
    """From the environment and `.env`."""
    given: Given
    """The configs and secrets."""
    scopes: Mapping[Place, Mapping[str, str]] = field(default_factory=dict)
    """Other variables that apply to names in included files."""
    defaults: tuple[Diagnostic, ...] = ()
    """Notes on defaults that apply."""
    here: bool = False
    """This machine is the only node, so relative paths are valid there."""
    app: str = ""
    """The app's name."""
    volumes: Mapping[str, VolumeSpec] = field(default_factory=dict)
    """The volumes that the app declares."""
    networks: Mapping[str, NetworkSpec] = field(default_factory=dict)
    """The declared networks, and the default one."""
    links: dict[tuple[str, str], Place] = field(default_factory=dict)
    """Linked services with their additional names, and the first place of each link."""
    awaited: frozenset[str] = frozenset()
    """Services that others wait for to complete."""
    disabled: dict[str, Place] = field(default_factory=dict)
    """Services that no enabled profile selects."""
    builds: dict[str, BuildSpec] = field(default_factory=dict)
    """The build settings by service."""
    marks: dict[Steps, Place] = field(default_factory=dict)
    """The places of values, for errors that `orb.validate` finds in the finished app."""
    written: frozenset[str] = frozenset()
    """Paths that some service binds and may write to."""
    reserving: dict[str, None] = field(default_factory=dict)
    """Services whose manifest reserves CPUs."""
    stated_modes: dict[tuple[str, str], None] = field(default_factory=dict)
    """The service and the path of each config and secret with a `mode`."""
    profiles: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The profiles by service."""
    unselected_links: dict[str, tuple[tuple[str, str], ...]] = field(default_factory=dict)
    """For each unselected service, its linked services with their additional names."""
    origin: str = ""
    """The project whose folder had named the app before `orbctl config` wrote that name."""
    overridden: dict[str, tuple[list[str], Place]] = field(default_factory=dict)
    """The variables that `orbctl config` did not take from `.env`, with the folders of these."""
    named: dict[Place, set[str]] = field(default_factory=dict)
    """The variables that each text has asked for."""
    own_file: Path | None = None
    """The file with the variables of the selected environment, such as `.env.prod`."""

    @property
    def values(self) -> Values:
        """Typed readers that report to this run."""
        return Values(self.problems)

    def mark(self, place: Place, *path: str | int) -> None:
        """Record the place of a value."""
        self.marks[path] = place

    def place(self, path: Steps) -> Place:
        """The place of a value, or of the nearest enclosing one."""
        for length in range(len(path), -1, -1):
            if (place := self.marks.get(path[:length])) is not None:
                return place
        raise KeyError(path)

    def path(self, text: str) -> Path:
        """An absolute path for a path of the manifest, without following links.

        `~` is the home folder of the user who runs `orbctl`, as in Compose.
        """
        if text.startswith("~"):
            home = home_folder(self.variables)
            if not home:
                message = "`~` is the home folder, but this user has none"
                self.problems.error(self.place(()), message, "Set HOME, or write the whole path.")
            text = f"{home}/{text[1:]}"
        return Path(_normal((self.folder / text).absolute()))


def home_folder(
    variables: Mapping[str, str], database: Callable[[int], pwd.struct_passwd] = pwd.getpwuid
) -> str:
    """HOME; if it is not set, as in a service or a bare CI job, the user database's entry, or
    nothing."""
    try:
        return variables.get("HOME") or database(os.getuid()).pw_dir
    except KeyError:
        return ""


def _normal(path: Path) -> str:
    parts: list[str] = []
    for part in path.parts[1:]:
        if part == "..":
            parts[-1:] = []
        else:
            parts.append(part)
    return "/" + "/".join(parts)
