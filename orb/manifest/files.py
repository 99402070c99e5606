"""Finds and reads the files of a manifest, within limits."""

import os
import stat
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from orb.encodings import decoded
from orb.manifest.diagnostics import Place, Problems, excerpt
from orb.pipes import read_once
from orb.spec import DEFAULT_ENVIRONMENT

FILE_BYTES_MAX: Final = 8 * 1024 * 1024
"""The largest file; `orbctl config` writes an app with all of its configs into one."""
FILES_MAX: Final = 200
"""Files of one manifest, including files of variables; more are refused."""

PATH_SHOWN_MAX: Final = 300
"""A longer path is truncated in messages, so that the reason after it stays visible."""

NAMES: Final = (
    "orb.yaml", "orb.yml", "compose.yaml", "compose.yml", "docker-compose.yaml",
    "docker-compose.yml",
)  # fmt: skip
"""The names of manifests, in the order in which a folder is searched."""
OVERRIDES: Final = (
    "compose.override.yml", "compose.override.yaml", "docker-compose.override.yml",
    "docker-compose.override.yaml",
)  # fmt: skip
"""Compose's override files, which apply to any manifest that it finds: the first existing one."""
EXAMPLES: Final = ("example", "sample", "template", "dist")
"""The suffixes of example files that users copy and fill in."""
STANDARD_INPUT: Final = Path("-")
NOTHING: Final = Path("/dev/null")
"""The only device that is read: it stands for an empty file."""
_STREAMS: Final = ("/dev", "/proc/self/fd")
"""The folders below which shells and scripts put the output of a command."""


@dataclass(slots=True)
class Files:
    """Reads each file once, and counts them."""

    problems: Problems
    _texts: dict[Path, str | None] = field(default_factory=dict)
    _contents: dict[Path, bytes | None] = field(default_factory=dict)

    def read(self, path: Path, asked_in: Place | None = None) -> str | None:
        """The text of a file; None, with an error at *asked_in*, if it cannot be read."""
        if path not in self._texts:
            self._texts[path] = self._read(path, asked_in or Place(str(path)))
        return self._texts[path]

    def has_variables(self, path: Path) -> bool:
        """Whether an optional file of variables exists. A pipe does not count, because it may have
        no writer; that is worth a warning, and so is a broken link."""
        _warn_if_broken(path, self.problems)
        with suppress(OSError):
            if path.is_fifo():
                message = "this is a named pipe, not a file: its variables are not read"
                self.problems.warn(Place(str(path)), message, "Save them in a file.")
        return is_file(path)

    def _read(self, path: Path, place: Place) -> str | None:
        if len(self._texts) >= FILES_MAX:
            self.problems.error(place, f"the manifest is made of more than {FILES_MAX} files")
            return None
        try:
            content = _content(path)
        except (OSError, ValueError) as error:
            why = getattr(error, "strerror", None) or str(error)
            what = (
                "cannot read this file"
                if place.file == str(path)
                else f"cannot read {_shown(path)}"
            )
            self.problems.error(place, f"{what}: {why}", _example_of(path))
            return None
        if len(content) > FILE_BYTES_MAX:
            self.problems.error(place, f"{path} is larger than {FILE_BYTES_MAX} bytes")
            return None
        return self._decoded(content, path)

    def content(self, path: Path, asked_in: Place) -> bytes | None:
        """The bytes of a file; None, with an error at *asked_in*, if it cannot be read.

        May return more than a config can contain: the caller checks the size.
        """
        if path not in self._contents:
            if len(self._contents) >= FILES_MAX:
                what = "files of configs, secrets and read-only binds"
                message = f"the app needs more than {FILES_MAX} {what}"
                self.problems.error(asked_in, message, "Put some of them into the image.")
                return None
            try:
                self._contents[path] = _content(path)
            except (OSError, ValueError) as error:
                why = getattr(error, "strerror", None) or str(error)
                message = f"cannot read {_shown(path)}: {why}"
                self.problems.error(asked_in, message, _example_of(path))
                self._contents[path] = None
        return self._contents[path]

    def _decoded(self, content: bytes, path: Path) -> str | None:
        try:
            return decoded(content)
        except UnicodeDecodeError as error:
            before = content[: error.start]
            place = Place(str(path), before.count(b"\n") + 1, len(before) - before.rfind(b"\n"))
            self.problems.error(place, "the file is not UTF-8 text", "Save it as UTF-8.")
            return None


def _example_of(path: Path) -> str:
    """The remedy for a missing file that exists as an example: `.env.example`."""
    beside = (path.with_name(f"{path.name}.{word}") for word in EXAMPLES if path.name)
    example = next((each for each in beside if is_file(each)), None)
    return f"Copy {example.name} to {path.name}, and fill it in." if example else ""


def _shown(path: Path) -> str:
    text = str(path)
    return text if len(text) <= PATH_SHOWN_MAX else excerpt(text)


def _content(path: Path) -> bytes:
    return _read(path) if path != STANDARD_INPUT and is_file(path) else read_once(path, _read)


def _read(path: Path) -> bytes:
    if path == STANDARD_INPUT:
        if sys.stdin is None:
            raise ValueError("the standard input is closed")
        return sys.stdin.buffer.read(FILE_BYTES_MAX + 1)
    if path == NOTHING:
        return b""
    if _is_broken_link(path):
        raise ValueError("it is a broken link")
    kind = path.stat().st_mode
    # `<(command)` in a shell is a pipe; other pipes may have no writer.
    if not stat.S_ISREG(kind) and not (stat.S_ISFIFO(kind) and is_stream(path)):
        raise ValueError("it is not a file")
    with path.open("rb") as file:
        return file.read(FILE_BYTES_MAX + 1)


def is_stream(path: Path) -> bool:
    """Whether the path stands for the output of a command, and so has no folder of its own."""
    return path == STANDARD_INPUT or any(map(path.is_relative_to, _STREAMS))


def is_file(path: Path) -> bool:
    """Whether the file exists; False for an invalid path."""
    try:
        return path.is_file()
    except OSError:
        return False


def _is_broken_link(path: Path) -> bool:
    """Whether it is a link whose target is missing or in a closed folder."""
    return os.path.islink(path) and not os.path.exists(path)  # noqa: PTH110, PTH114 - these never raise


def _warn_if_broken(path: Path, problems: Problems) -> None:
    if _is_broken_link(path):
        message = "this is a broken link: its settings do not apply"
        problems.warn(Place(str(path)), message, "Restore its target, or remove the link.")


def is_folder(path: Path) -> bool:
    """Whether the folder exists."""
    try:
        return path.is_dir()
    except OSError:
        return False


def is_current(folder: Path) -> bool:
    """Whether it is the current folder; True if unknown, because one of the two may be gone."""
    try:
        return folder.samefile(Path())
    except OSError:
        return True


def manifest_in(folder: Path) -> Path | None:
    """The manifest in a folder, if there is one. A broken link counts if there is no other:
    commands in that folder must not take another app for the one that is meant."""
    paths = [folder / name for name in NAMES]
    return next(filter(is_file, paths), None) or next(filter(_is_broken_link, paths), None)


def other_manifests(chosen: Path) -> tuple[Path, ...]:
    """The manifests that are ignored because the *chosen* one has precedence. An `orb.yaml` is
    meant to replace Compose files."""
    rivals = (name for name in NAMES if chosen.stem != "orb" or name.startswith("orb."))
    paths = (chosen.with_name(name) for name in rivals if name != chosen.name)
    return tuple(path for path in paths if is_file(path) and not path.samefile(chosen))


def overrides(
    first: Path, environment: str, *, found: bool, problems: Problems | None = None
) -> tuple[Path, ...]:
    """The override files next to the first file: `shop.prod.yaml` for `shop.yaml` in prod.

    For a manifest that was *found*, not named, Compose's own override file applies in the default
    environment: `compose.override.yaml`. Broken links get a warning in *problems*.
    """
    is_default = environment == DEFAULT_ENVIRONMENT
    if first == STANDARD_INPUT or (is_default and not found):
        return ()
    if problems is not None:
        for path in _override_paths(first) if is_default else _paths_beside(first, environment):
            _warn_if_broken(path, problems)
    return compose_overrides(first)[:1] if is_default else _beside(first, environment)


def overrides_of_others(first: Path, environment: str) -> tuple[Path, ...]:
    """The overrides for an environment that are named after another usual manifest than the first
    file: `compose.prod.yaml` next to `orb.yaml`. There are none if it has one of its own."""
    if first.name not in NAMES or environment == DEFAULT_ENVIRONMENT or _beside(first, environment):
        return ()
    others = (first.with_name(name) for name in NAMES if Path(name).stem != first.stem)
    return tuple(dict.fromkeys(path for other in others for path in _beside(other, environment)))


def called_default(first: Path) -> tuple[Path, ...]:
    """The files next to the first file that look like overrides of the default environment, which
    has none of its own name: projects keep templates under such names."""
    return () if first == STANDARD_INPUT else _beside(first, DEFAULT_ENVIRONMENT)


def compose_overrides(first: Path) -> tuple[Path, ...]:
    """Compose's override files next to a manifest; only the first one applies."""
    return tuple(filter(is_file, _override_paths(first)))


def _override_paths(first: Path) -> list[Path]:
    if first.stem == "orb":
        return _paths_beside(first, "override")
    return [first.with_name(name) for name in OVERRIDES]


def _beside(first: Path, kind: str) -> tuple[Path, ...]:
    return tuple(filter(is_file, _paths_beside(first, kind)))


def _paths_beside(first: Path, kind: str) -> list[Path]:
    suffixes = dict.fromkeys((first.suffix, ".yaml", ".yml"))
    return [first.with_name(f"{first.stem}.{kind}{suffix}") for suffix in suffixes]


def warn_of_left_override(first: Path, problems: Problems, *, found: bool) -> None:
    """Warn if Compose would merge an override, but the manifest that was found has none."""
    if not found or first.stem != "orb" or compose_overrides(first):
        return
    for path in compose_overrides(first.with_name("compose.yaml"))[:1]:
        problems.warn(
            Place(str(path)),
            f"this file is ignored, because the manifest is called {first.name}",
            "Copy it to orb.override.yaml. If it is only for Compose, create that file empty.",
        )


def warn_of_misnamed(found: Sequence[Path], target_environment: str, problems: Problems) -> None:
    """Warn of files with the settings of the environment that do not apply."""
    first, named = found[0], {path.absolute() for path in found}
    others = overrides_of_others(first, target_environment)
    if named.isdisjoint(path.absolute() for path in others):
        for path in others:
            message = f"this file is ignored, because the manifest is called {first.name}"
            remedy = f"Rename it to {first.stem}.{target_environment}{path.suffix}."
            problems.warn(Place(str(path)), message, remedy)
