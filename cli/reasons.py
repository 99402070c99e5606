"""The option that gives a release its reason."""

import click

from cli.screen import note
from orb.cluster import REASON_CHARACTERS_MAX


def shortened(_context: click.Context, _option: click.Parameter, text: str) -> str:
    """As much of the text as the servers store. A long commit message must not fail a release."""
    if len(text) <= REASON_CHARACTERS_MAX:
        return text
    note(f"the message is cut to {REASON_CHARACTERS_MAX:,} characters")
    return f"{text[: REASON_CHARACTERS_MAX - 1]}…"


reason_option = click.option(
    "-m",
    "--message",
    "reason",
    default="",
    callback=shortened,
    help="The reason, stored with the release.",
)
