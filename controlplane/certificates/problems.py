"""Reads the problem documents of an ACME directory."""

from collections.abc import Mapping
from typing import Final

DETAIL_CHARACTERS_MAX: Final = 300
"""Characters of a directory's message that are shown to people."""


def why_invalid(found: Mapping[str, object]) -> str:
    """Why an authorization or an order is invalid."""
    challenges = found.get("challenges")
    parts = [found, *(challenges if isinstance(challenges, list) else [])]
    errors = [part.get("error") for part in parts if isinstance(part, dict)]
    return next((detail_of(error) for error in errors if isinstance(error, dict)), "")


def detail_of(problem: Mapping[str, object]) -> str:
    """The message of a problem document, as one line without terminal control characters."""
    said = str(problem.get("detail", ""))
    if len(said) > DETAIL_CHARACTERS_MAX:  # the cause often follows long URLs
        end = DETAIL_CHARACTERS_MAX // 3
        said = f"{said[: DETAIL_CHARACTERS_MAX - end - 1]}…{said[-end:]}"
    return "".join(letter if letter.isprintable() else " " for letter in said)
