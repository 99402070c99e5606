"""Remembers for which environment, and with which settings, this machine has built its images.

The record is not a label of the image: a label would change its ID, and so replace all tasks.
"""

import contextlib
import fcntl
import hashlib
import json
import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from cli.contexts import home
from cli.origin import checkout_of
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
        return sorted(key for key in keys if _differ(self.settings.get(key), settings.get(key)))


def _differ(one: str | None, other: str | None) -> bool:
    if OF_SHELL in {one, other}:
        return False
    return one is None or other is None or set(one.split()).isdisjoint(other.split())


Records = Mapping[tuple[str, str], BuildRecord]
"""By the full name and the ID of the image, the oldest first."""


def settings_of(build: BuildSpec, loaded: Loaded) -> dict[str, str]:
    """Hashes of the settings that decide what the image contains; arguments may be passwords.

    A path has two hashes, of which one must match: relative to the checkout, or without one to
    the manifest, it is the same in every checkout; absolute, it is the same for manifests in
    different folders.
    """
    folder = folder_of(loaded.files[0]).absolute()
    real = Path(os.path.realpath(os.path.normpath(folder)))  # a link may lead into a checkout
    top = checkout_of(real) or real

    def of_path(path: str) -> str:
        if is_fetched(path):
            return _hash(path)
        inside = os.path.relpath(real / os.path.relpath(path, folder), top)
        return f"{_hash(inside)} {_hash(path)}"

    dockerfile = build.dockerfile or "Dockerfile"
    if build.dockerfile_inline or not dockerfile.startswith("/"):
        of_dockerfile = _hash(build.dockerfile_inline or os.path.normpath(dockerfile))
    else:
        of_dockerfile = of_path(dockerfile)
    hashes = {
        "context": of_path(build.context),
        "dockerfile": of_dockerfile,
        "target": _hash(build.target),
        **{f"args.{name}": _hash(value) for name, value in build.args.items()},
        **{
            f"additional_contexts.{name}": of_path(path)
            for name, path in build.additional_contexts.items()
        },
    }
    of_shell = (name for name, used in build.arg_variables.items() if used & os.environ.keys())
    return hashes | {f"args.{name}": OF_SHELL for name in of_shell}


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:16]


def read_records() -> Records:
    """All records; none if the file is missing or damaged."""
    try:
        rows = json.loads((home() / FILE).read_text(encoding="utf-8"))
        return {
            (name, identity): BuildRecord(Purpose(*purpose), context, dict(settings))
            for name, identity, purpose, context, settings in rows
        }
    except OSError, ValueError, TypeError, InvalidInput:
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
