"""Writes the words of a command so that `orb.passwords` can see where a password ends.

Servers store the result in the changes of a release: another result needs new rules.
"""

import re
from collections.abc import Sequence
from typing import Final

_NEEDS_QUOTES: Final = re.compile(r"""[\s,;&"']""")
_BEFORE_SCRIPT: Final = re.compile(r"-[eilux]*c[eilux]*|CMD-SHELL")
_NAME: Final = re.compile(r"[\w.-]+=(?:[A-Z_]+=)?|-[pPu](?!ass|wd)(?=\S)|(?!-)", re.ASCII)
"""What stays before the quotes. Other options get none."""


def quoted(words: Sequence[str]) -> list[str]:
    """The words, with quotes around values that have separators: `--password='a b'`. The script of
    a shell has its own quotes."""
    return [
        word if before is None or _BEFORE_SCRIPT.fullmatch(before) else _quoted(word)
        for before, word in zip((None, *words), words, strict=False)
    ]


def _quoted(word: str) -> str:
    name, quote = _NAME.match(word), '"' if "'" in word else "'"
    if name is None or quote in word or not _NEEDS_QUOTES.search(word):
        return word
    return f"{name[0]}{quote}{word[name.end() :]}{quote}"
