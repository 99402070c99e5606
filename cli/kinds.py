"""Reads the kind that may stand before a name, as in `node/db`."""

from cli.naming import is_number


def split_kind(word: str, kinds: tuple[str, ...]) -> tuple[str, str]:
    """The kind and the name. Other words, such as the replica `node/1`, have no kind."""
    kind, slash, name = word.partition("/")
    return (kind, name) if slash and kind in kinds and not is_number(name) else ("", word)
