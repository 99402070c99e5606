"""Keeps saved plans out of images: they contain the secrets and variables of an environment."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cli.build_context_search import find
from cli.image_exclusions import exclude_file
from orb.saved_plans import begins_as_plan


def exclude_plans(context: Path, dockerfile: str = "") -> None:
    """Add the plans in the folder *context* to its ignore files. Raises Failed."""
    root = context.resolve()
    for plan in sorted(set(_plans_in(root))):
        exclude_file(root, dockerfile, plan.relative_to(root), "the secrets in that saved plan")


def _plans_in(root: Path) -> Iterator[Path]:
    """Those at its top and in the current folder under any name, and `*.plan` elsewhere."""
    with suppress(OSError):  # then the builder cannot read it either
        here = Path.cwd()
        nearby = here.iterdir() if here.is_relative_to(root) else ()
        for path in (*root.iterdir(), *nearby, *find(root, lambda name: name.endswith(".plan"))):
            with suppress(OSError):
                if not path.is_symlink() and begins_as_plan(path):
                    yield path
