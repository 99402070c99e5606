"""Hides passwords in commands, connection strings and variables before they are shown or logged."""

import re
from typing import Final

_SECRET_NAME: Final = re.compile(
    r"pass(w(or)?d|phrase)|pgpass|masterauth|secret|credential|(^|_)(pass|pwd|pw|token|jwt|auth|(api|private|access)?_?key|salt)(_|$)",
    re.IGNORECASE,
)
_INNER_WORD: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")
# Each pattern must take linear time: servers apply them to commands of any length. So an attempt
# begins only once in each word, address or program.
_PASSWORD_OF_URL: Final = re.compile(
    r"(?<![^\s@])(?=[^\s@]++@)([^\s@]*?://[^\s/:@]*):[^\s@]++@",
)
_SO_NAMED: Final = (
    r"[\w.-]*(?:pass(?:w(?:or)?d|phrase)?|pwd|secret|token|credentials?|masterauth|api[-_]?key)"
)
_VALUE: Final = r"""(?:\\?"[^"]*"|'[^']*'|[^\s;&,"']+)"""
"""Errors of the Docker Engine repeat a command with `\\` before its quotes."""
_USER: Final = r" (?:-\w{0,9}[uU] ?|--(?:proxy-)?user[ =])"
"""The option of curl before `user:password`."""


def _after(program: str, option: str, value: str = _VALUE) -> re.Pattern[str]:
    """The *value* after the first such *option* of a *program*."""
    return re.compile(rf"(\b{program}(?:(?!\b{program})[^;&|])*?{option}){value}")


_BEFORE_PASSWORDS: Final = (
    re.compile(rf"((?<![\w.-])--?{_SO_NAMED}[ =]){_VALUE}", re.IGNORECASE),
    re.compile(rf"((?<![\w.-]){_SO_NAMED} ?= ?){_VALUE}", re.IGNORECASE),
    _after(r"(?:mysql|mariadb)", " -p"),
    _after(r"redis-cli\b", " -a "),
    _after(r"(?:mongo(?:sh|dump|restore)?|cqlsh)\b", " -p "),
    re.compile(rf"(\bsshpass -p ?){_VALUE}"),
    re.compile(rf"(\b(?:x-api-key: ?|(?:account|sharedaccess)key=)){_VALUE}", re.IGNORECASE),
    _after(r"sqlcmd\b", " -P ?"),
    _after(r"ldap(?:search|whoami)\b", " -w "),
    _after(r"curl\b", rf"{_USER}[^\s:\"']*:", r"[^\s;&,\"']+"),
    _after(r"curl\b", rf"{_USER}'[^:']*:", r"[^']+"),
    _after(r"curl\b", rf"{_USER}\"[^:\"]*:", r"[^\"]+"),
    re.compile(rf"(\b(?:password|identified by) )(?=[\"']){_VALUE}", re.IGNORECASE),
    re.compile(rf"(\bauthorization: ?(?:\w+ )?){_VALUE}", re.IGNORECASE),
    re.compile(r"(://[^\s/:]*+:)[^\s/?,\"']+(?=@)"),  # with `@` in the user or the password
    re.compile(r"(?<!\S)([^\s:]*+:)(?!//)\S+(?=@(?:tcp[46]?|unix)?\()"),  # MySQL's driver for Go
    re.compile(rf'("{_SO_NAMED}" ?: ?")(?:[^"\\]|\\.)++', re.IGNORECASE),
)
"""Text before a password in commands, connection strings, SQL, JSON and HTTP headers."""


def hidden(name: str, value: str) -> str:
    """The value of a variable for display: `***` if it may be a password."""
    parted = _INNER_WORD.sub("_", name)  # apiToken becomes api_Token
    return "***" if _SECRET_NAME.search(parted) else discreet(value)


def discreet(text: str) -> str:
    """*text* with `***` for the passwords in its URLs, options and `password=…`."""
    text = _PASSWORD_OF_URL.sub(r"\1:***@", text)
    for words in _BEFORE_PASSWORDS:
        text = words.sub(r"\1***", text)
    return text
