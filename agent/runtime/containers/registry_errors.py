"""Reads the messages of engines about registries: an engine passes on no other reason."""

import re
from typing import Final

_PASSING: Final = re.compile(
    r"too ?many ?requests|(?:status|HTTP)\b.{0,300}?\s(?:429|5\d\d)\b"
    r"|(?<![\w/:@-])(?:time(?:d )?out|EOF)(?![\w/:@,-]|\.\w)"
    r"|deadline exceeded|connection (?:refused|reset)|broken pipe|request canceled"
    r"|no such host|server misbehaving|failure in name resolution|no route to host"
    r"|network is unreachable",
    re.IGNORECASE | re.DOTALL,
)
"""Messages of engines about registries that temporarily do not answer."""
_UNKNOWN: Final = re.compile(
    r"\b(?:manifest|blob) unknown\b|\bunknown blob\b|\bno matching manifest\b"
    r"|\bfailed to resolve reference .*: not found$",
    re.IGNORECASE | re.DOTALL,
)
"""Messages about registries that answer and do not have the image."""
_QUERY: Final = re.compile(r'(https?://[^\s"?]+)(?:\?[^\s"]*[^\s"\\:])?')
"""A URL and its query, without the punctuation that follows it in a message. One without a query
matches too, so that no text is searched twice."""


def without_queries(error: str) -> str:
    """The message without the queries of its URLs. A registry may redirect to a signed one, with
    which anybody can download the layer."""
    return _QUERY.sub(r"\1", error)


def is_passing(error: str) -> bool:
    """Whether the registry was temporarily unavailable or overloaded, which says nothing about the
    image."""
    return _PASSING.search(error) is not None


def is_about_image(error: str) -> bool:
    """Whether the registry serves this node, but does not have the image."""
    return _UNKNOWN.search(error) is not None
