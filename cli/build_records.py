"""Remembers for which environment, and with which settings, this machine has built its images.

The record is not a label of the image: a label would change its ID, and so replace all tasks.
"""

import contextlib
import fcntl
import hashlib
import json
import os
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from cli.contexts import home
from cli.read_notes import write_json
from orb.errors import InvalidInput
from orb.manifest.assemble import folder_of
from orb.manifest.build_spec import BuildSpec, is_fetched

if TYPE_CHECKING:
    from orb.manifest import Loaded

FILE: Final = "builds.json"
LOCK: Final = "builds.lock"
RECORDS_MAX: Final = 1_000
"""Builds that are remembered; the oldest are forgotten."""
OF_SHELL: Final = ""
"""Stands for a value from the shell. A date or a commit differs between commands, not between
environments."""


class Purpose(NamedTuple):
    """What an image is built for."""

    cluster: str
    """The mark of its CA."""
    environment: str
    app: str


class BuildRecord(NamedTuple):
    """The last build that resulted in an image."""

    purpose: Purpose
    context: str
    """The name of the cluster at that time."""
    settings: Mapping[str, str]

    def differences(self, settings: Mapping[str, str]) -> list[str]:
        """The names of the *settings* that it was not built with."""
        keys = {*self.settings, *settings}
        pairs = {key: {self.settings.get(key), settings.get(key)} for key in keys}
        return sorted(key for key, both in pairs.items() if len(both) > 1 and OF_SHELL not in both)


Records = Mapping[tuple[str, str], BuildRecord]
"""By the full name and the ID of the image, the oldest first."""


def settings_of(build: BuildSpec, loaded: "Loaded") -> dict[str, str]:
    """Hashes of the settings that decide what the image contains; arguments may be passwords. They
    are the same in every checkout."""
    folder = folder_of(loaded.files[0]).absolute()

    def relative(path: str) -> str:
        return path if is_fetched(path) else os.path.relpath(path, folder)

    dockerfile = build.dockerfile or "Dockerfile"
    dockerfile = (
        relative(dockerfile) if dockerfile.startswith("/") else os.path.normpath(dockerfile)
    )
    values = {
        "context": relative(build.context),
        "dockerfile": build.dockerfile_inline or dockerfile,
        "target": build.target,
        **{f"args.{name}": value for name, value in build.args.items()},
        **{
            f"additional_contexts.{name}": relative(path)
            for name, path in build.additional_contexts.items()
        },
    }
    hashes = {
        key: hashlib.sha256(value.encode(errors="replace")).hexdigest()[:16]
        for key, value in values.items()
    }
    of_shell = (name for name, used in build.arg_variables.items() if used & os.environ.keys())
    return hashes | {f"args.{name}": OF_SHELL for name in of_shell}


def read_records() -> Records:
    """All records; none if the file is missing or damaged."""
    try:
        rows = json.loads((home() / FILE).read_text(encoding="utf-8"))
        return {
            (name, identity): BuildRecord(Purpose(*purpose), context, dict(settings))
            for name, identity, purpose, context, settings in rows
        }
    except (OSError, ValueError, TypeError, InvalidInput):
        return {}


def remember(names: Iterable[str], identity: str, record: BuildRecord) -> None:
    """Store the record of a build, if that is possible."""
    new = {(name, identity): record for name in names}
    with contextlib.suppress(OSError, InvalidInput), _locked():
        older = {key: one for key, one in read_records().items() if key not in new}
        rows = [(*key, *one) for key, one in (older | new).items()]
        write_json(home() / FILE, rows[-RECORDS_MAX:])


@contextlib.contextmanager
def _locked() -> Iterator[None]:
    """Makes parallel commands take turns, where files can be locked. Raises InvalidInput."""
    with contextlib.ExitStack() as held:
        with contextlib.suppress(OSError):
            home().mkdir(mode=0o700, parents=True, exist_ok=True)
            fcntl.flock(held.enter_context((home() / LOCK).open("a")), fcntl.LOCK_EX)
        yield
