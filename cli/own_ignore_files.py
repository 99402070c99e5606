"""Keeps Docker's old builder from copying what only the ignore file of a Dockerfile excludes."""

import os
import re
from collections.abc import Iterator, Sequence
from itertools import accumulate
from pathlib import Path
from posixpath import normpath
from typing import Final, NamedTuple

from cli.formatting import plain
from cli.image_exclusions import IGNORE_FILE
from cli.screen import note
from orb.errors import InvalidInput
from orb.manifest.build_spec import BuildSpec

_PART: Final = re.compile(r"\*\*/?|\[(?:\\.|[^\]\\])+\]|\\.|.", re.DOTALL)
_WILDCARDS: Final = {"**/": "(?:.*/)?", "**": "(?:.*/)?", "*": "[^/]*", "?": "[^/]"}


class _Rule(NamedTuple):
    """One line of an ignore file."""

    text: str
    pattern: re.Pattern[str]
    excludes: bool


def check_own_ignore_file(build: BuildSpec) -> None:
    """Only BuildKit reads `Dockerfile.dockerignore`. Raises InvalidInput if it excludes a file that
    `.dockerignore` does not; only warns if the user has asked for the old builder."""
    if build.dockerfile_inline or not build.context.startswith("/"):
        return
    root, dockerfile = Path(build.context), build.dockerfile or "Dockerfile"
    main, own = root / IGNORE_FILE, root / f"{dockerfile}{IGNORE_FILE}"
    if not (rules := _rules(own)):
        return
    harmless = {main, own, root / dockerfile}
    copied = (one for one in _copied(root, _rules(main)) if root / one not in harmless)
    if (first := next((one for one in copied if _is_excluded(rules, one)), None)) is None:
        return
    problem = (
        f"{build.place}: {own} needs BuildKit, and this machine has no `docker buildx`: "
        f"the image can get what it excludes, such as `{plain(first)}`"
    )
    if os.environ.get("DOCKER_BUILDKIT") == "0":
        note(f"warning: {problem}")
        return
    raise InvalidInput(
        problem,
        remedy=f"install Docker's buildx plugin, or replace {main} with that file; with "
        "DOCKER_BUILDKIT=0, it is built anyway",
    )


def _copied(root: Path, rules: Sequence[_Rule]) -> Iterator[str]:
    """The files and links that the old builder gets, relative to *root*. It enters an excluded
    folder only for an exception that names it."""
    exceptions = [f"{one.text}/" for one in rules if not one.excludes]

    def is_entered(folder: str) -> bool:
        is_named = any(one.startswith(f"{folder}/") for one in exceptions)
        return is_named or not _is_excluded(rules, folder)

    for folder, folders, files in root.walk():
        above = folder.relative_to(root)
        folders[:] = sorted(one for one in folders if is_entered(str(above / one)))
        paths = (str(above / one) for one in sorted(files))
        yield from (one for one in paths if not _is_excluded(rules, one))


def _is_excluded(rules: Sequence[_Rule], path: str) -> bool:
    """The last rule that matches decides, and one that has matched a folder also holds below it.
    But Docker does not try a rule that would not change the result so far."""
    inherited: set[int] = set()
    is_excluded = False
    for place in accumulate(path.split("/"), lambda above, name: f"{above}/{name}"):
        is_excluded = False
        for number, rule in enumerate(rules):
            if rule.excludes != is_excluded and rule.pattern.fullmatch(place):
                inherited.add(number)
            if number in inherited:
                is_excluded = rule.excludes
    return is_excluded


def _rules(file: Path) -> list[_Rule]:
    """The lines as Docker reads them. The builder reports a file that cannot be read."""
    try:
        text = file.read_bytes().decode("utf-8-sig", errors="replace") if file.is_file() else ""
    except OSError:
        return []
    lines = (line.strip() for line in text.splitlines() if not line.startswith("#"))
    signed = ((line.removeprefix("!").strip(), not line.startswith("!")) for line in lines)
    clean = ((normpath(path).lstrip("/"), sign) for path, sign in signed if path.strip("/"))
    return [_Rule(text, _pattern(text), excludes) for text, excludes in clean]


def _pattern(line: str) -> re.Pattern[str]:
    """`**` stands for folders; at the end, or at the start of a plain name, for any text."""
    parts = _PART.findall(line)
    expressions = [*map(_expression, parts)]
    if parts[:1] == ["**"] and not re.search(r"[*?\[\]\\]", line[2:]):
        expressions[0] = ".*"
    if parts[-1:] == ["**"]:
        expressions[-1] = ".*"
    return re.compile("".join(expressions), re.DOTALL)


def _expression(part: str) -> str:
    if not (part.startswith("[") and part.endswith("]")):
        return _WILDCARDS.get(part) or re.escape(part[-1])
    is_negated = part.startswith("[^")
    spans = re.findall(r"\\?(.)(?:-\\?(.))?", part[1 + is_negated : -1], re.DOTALL)
    valid = ((low, high or low) for low, high in spans if low <= (high or low))
    choice = "|".join(f"[{re.escape(low)}-{re.escape(high)}]" for low, high in valid) or "(?!)"
    return f"(?!{choice})[^/]" if is_negated else f"(?:{choice})"
