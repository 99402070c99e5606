"""Writes the words of a command so that `orb.passwords` can see where a password ends.

Servers store the result in the changes of a release: another result needs new rules.
"""

import re
from collections.abc import Sequence
from typing import Final

_NEEDS_QUOTES: Final = re.compile(r"""[\s,;&|"']""")
_BEFORE_SCRIPT: Final = re.compile(
    r"(?:^| )(?:CMD-SHELL|-[eilux]*c[eilux]*(?: -[eilux]*|o [a-z]+)*(?: --)?)$"
)
_SHELL_OPTIONS_MAX: Final = 5
"""After more words since `-c`, a script counts as a value."""
_LONG_OPTION: Final = r"ass|wd|[\w.-]*(?i:pass[a-z]{0,6}|pwd|secret|token|credentials?|api.?key) "
"""After `-p` or `-u`, this is the rest of an option's name, as in `-proxy-password`."""
_NAME: Final = re.compile(rf"[\w.-]+=(?:[A-Z_]+=)?|-[pPu](?!{_LONG_OPTION})(?=\S)|(?!-)", re.ASCII)
"""What stays before the quotes. Other options get none."""


def quoted(words: Sequence[str]) -> list[str]:
    """The words, with quotes around values that have separators: `--password='a b'`. The script of
    a shell has its own quotes."""
    return [word if _may_be_script(words, at) else _quoted(word) for at, word in enumerate(words)]


def _may_be_script(words: Sequence[str], at: int) -> bool:
    """The first word may be one, because `sh -c` may be the entrypoint."""
    before = " ".join(one.replace(" ", "_") for one in words[max(0, at - _SHELL_OPTIONS_MAX) : at])
    return not words[at].startswith("-") and (at == 0 or bool(_BEFORE_SCRIPT.search(before)))


def _quoted(word: str) -> str:
    name, quote = _NAME.match(word), '"' if "'" in word else "'"
    if name is None or quote in word or not _NEEDS_QUOTES.search(word):
        return word
    return f"{name[0]}{quote}{word[name.end() :]}{quote}"
