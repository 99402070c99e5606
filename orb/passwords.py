"""Hides passwords in commands, connection strings and variables before they are shown or logged."""

import re
from typing import Final

_SECRET_NAME: Final = re.compile(
    r"pass(w(or)?d|phrase)|pgpass|masterauth|secret|credential|erlang_cookie"
    r"|(^|[_.-])(pass|pwd|pw|token|jwt|auth(?!0)|(api|private|access|master)?_?key|salt)"
    r"\d*([_.-]|$)"
    r"|(^|[_.-])(api|private|access|auth)_?(key|token)s$|^tokens$"
    r"|(db|smtp|mail|admin|root|user)pass$|auth(token|key)$",
    re.IGNORECASE,
)
_INNER_WORD: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")
_SO_NAMED: Final = (
    r"[\w.-]*(?:pass(?:w(?:or)?d|phrase)?|pwd|secret|token|credentials?|masterauth|api[-_]?key)"
)
_OF_VARIABLES: Final = (
    r"[A-Z0-9_]*(?:_AUTH|(?:SECRET|ACCESS|PRIVATE|MASTER|ENCRYPTION|APP)_?KEY(?:_BASE)?)"
)
"""Further names. As options, these words more often have a method or a path."""
_IN_NAMES: Final = "pass pwd secret token credent masterauth key"
_CUT: Final = r"(?=…(?: -> |; |[ ;>-]{1,3}…$|$))"
"""Where the changes of a release cut a long command."""
_QUOTED: Final = rf"""(?:\\?"[^"]*?(?:"|{_CUT})|'[^']*?(?:'|{_CUT}))"""
"""Errors of the Docker Engine repeat a command with `\\` before its quotes."""
_BARE: Final = r"""(?:\\[ ;&]|[^\s;&,"']|,(?![\s"']|$|--|[\w.-]++(?: ?=|: )))+"""
"""A comma ends it only in a sentence, or before the next option or header."""
_OPENED: Final = rf"(?:(?=.\S){_QUOTED}|{_QUOTED}(?![^\s;,]))"
"""Quoted text, but not the text between two quoted words."""
_VALUE: Final = rf"(?:(?:-[pPu])?{_QUOTED}|{_BARE}(?:(?<==){_OPENED})?)"
"""`orb.command_words` may put the first quote after what looks like a name or an option."""
_SENTENCE: Final = (
    r"(?-i:(?:(?:is|are|was) (?:required|missing|empty|invalid|deprecated|not)"
    r"|(?:must|cannot) (?:be|not)|(?:requires|needs|expects) an?|(?:option|flag) (?:is|requires))"
    r"(?![^\s.,;:]))"
)
"""How errors go on after the name of an option. Always two words: one could be a password."""
_DENIED: Final = r"(?: server message:| authorization failed\b)"
"""How the error of a refused pull goes on after `may require authorization:`."""
_DIGEST: Final = r"\d{1,5}/[\w./:-]*+@sha256:[0-9a-f]{64}"
"""The rest of the URL of an image, from its port on."""
_LABEL: Final = (
    r"((?<![\w.])(?:labels|annotations)\.\S{0,300}?"
    r"(?:pass(?:w(?:or)?d|phrase)?|pwd|secret|token|credentials?|key|auth(?:orization)?"
    r"|basic_?auth[\w.-]{1,99}) )"
)
"""A label with a password among the changes of a release, before its old and new value."""
_USER: Final = r" (?:-\w{0,9}[uU] ?|--(?:proxy-)?user[ =])"
"""The option of curl before `user:password`."""


def _after(words: str, program: str, option: str, value: str = _VALUE) -> list[tuple[str, str]]:
    """The forms of the *value* after the first such *option* of a *program*. One ignores quotes,
    which may be unpaired. The other skips quoted text, where `;` does not end the command."""
    steps = {"[^;&|]": "", r"""(?:[^;&|"']|"[^"]*+"|'[^']*+')""": r"(?!\*\*\*)"}
    return [
        (words, rf"(\b{program}(?:(?!\b{program}){step})*?{option}){unless_hidden}{value}")
        for step, unless_hidden in steps.items()
    ]


# Each pattern must take linear time: servers apply them to commands of any length. So an attempt
# begins only once in each word, address or program.
_FORMS: Final = (
    ("@", rf"(?<![^\s@])(?=[^\s@]++@)([^\s@]*?://[^\s/:@]*:)(?!{_DIGEST})[^\s@]++(?=@)"),
    (_IN_NAMES, rf"(?i)((?<![\w.-])--?{_SO_NAMED}(?:=| (?!{_SENTENCE}))){_VALUE}"),
    (_IN_NAMES, rf"(?i)((?<![\w.-])(?=[\w.-]++ ?=){_SO_NAMED} ?= ?){_VALUE}"),
    ("_auth= key= key_base=", rf"((?<![\w.-])(?=\w++=){_OF_VARIABLES}=){_VALUE}"),
    *_after("mysql mariadb", r"(?:mysql|mariadb)", " -p"),
    *_after("redis-cli", r"redis-cli\b", " -a "),
    *_after("mongo cqlsh", r"(?:mongo(?:sh|dump|restore)?|cqlsh)\b", " -p "),
    ("labels. annotations.", rf"(?i){_LABEL}(?!(?:added|removed|changed)\b)(?:[^;\n]|;(?! ))+"),
    ("sshpass", rf"(\bsshpass -p ?){_VALUE}"),
    ("key", rf"(?i)(\b(?:x-api-key: ?|(?:account|sharedaccess)key=)){_VALUE}"),
    *_after("sqlcmd", r"sqlcmd\b", " -P ?"),
    *_after("ldap", r"ldap(?:search|whoami)\b", " -w "),
    *_after("curl", r"curl\b", rf"{_USER}[^\s:\"']*:", _BARE),
    *_after("curl", r"curl\b", rf"{_USER}'[^:']*:", rf"(?:(?!{_CUT})[^'])+"),
    *_after("curl", r"curl\b", rf"{_USER}\"[^:\"]*:", rf"(?:(?!{_CUT})[^\"])+"),
    ("password dent", rf"(?i)(\b(?:password|identified by) )(?=[\"']){_VALUE}"),
    ("author", rf"(?i)(\bauthorization:(?!{_DENIED}) ?(?:\w+ )?){_VALUE}"),
    ("@", r"(://[^\s/:]*+:)[^\s/?\"']+(?=@)"),  # with `@` in the user or the password
    ("@", r"(?<!\S)([^\s:]*+:)(?!//)\S+(?=@(?:tcp[46]?|unix)?\()"),  # MySQL's driver for Go
    (_IN_NAMES, rf'(?i)("{_SO_NAMED}" ?: ?")(?:(?!{_CUT})[^"\\]|\\.)++'),
    ("…", rf"(://[^\s/:\[]*+:)[^\s/…]++{_CUT}"),  # without its last `@`; it may be a port or host
    ("…", rf"(://[^\s/:\[@]*+:)(?!\d+[/,;?])[^\s@…]{{1,200}}+{_CUT}"),  # with `/`
)
"""Text before a password in commands, connection strings, SQL, JSON and HTTP headers. A pattern is
tried only if the text has one of the words before it: looking for those is much faster."""
_BEFORE_PASSWORDS: Final = tuple((set(words.split()), re.compile(form)) for words, form in _FORMS)
_WORDS: Final = frozenset(word for words, _ in _BEFORE_PASSWORDS for word in words)


def hidden(name: str, value: str) -> str:
    """The value of a variable for display: `***` if it may be a password."""
    parted = _INNER_WORD.sub("_", name)  # apiToken becomes api_Token
    is_secret = _SECRET_NAME.search(parted) or "PRIVATE KEY" in value
    return "***" if is_secret else discreet(value)


def discreet(text: str) -> str:
    """*text* with `***` for the passwords in its URLs, options and `password=…`."""
    folded = text.casefold()
    found = {word for word in _WORDS if word in folded}
    for words, form in _BEFORE_PASSWORDS:
        if not found.isdisjoint(words):
            text = form.sub(r"\1***", text)
    return text
