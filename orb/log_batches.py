"""Packs log lines into one: gRPC needs far more time for a message than for its bytes."""

from collections.abc import Sequence
from typing import Final

import msgspec

from orb.cluster import LogLine
from orb.errors import InvalidInput
from orb.ids import Millis

BATCH: Final = "batch"
"""The stream name of such a line; see `LogsRequest.with_batches`."""


def packed(lines: Sequence[LogLine]) -> LogLine:
    """One line that stands for these."""
    if len(lines) == 1:
        return lines[0]
    text = msgspec.json.encode(lines).decode()
    return LogLine(replica="", task="", node="", time=Millis(0), stream=BATCH, text=text)


def unpacked(line: LogLine) -> Sequence[LogLine]:
    """The lines that this one stands for. Raises InvalidInput."""
    if line.stream != BATCH:
        return [line]
    try:
        return msgspec.json.decode(line.text, type=list[LogLine])
    except msgspec.DecodeError as error:
        raise InvalidInput(f"this is not a valid batch of log lines: {error}") from error
