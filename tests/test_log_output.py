"""A server does not wait for the reader of its log."""

import os
import subprocess
import sys

import pytest

from orb.log_output import WAITING_LINES_MAX, LogOutput


@pytest.mark.parametrize("is_blocking", [True, False])
def test_lines_wait_for_a_reader_up_to_a_limit(is_blocking):
    reading, writing = os.pipe()
    os.set_blocking(writing, is_blocking)
    output, lines = LogOutput(writing), [f"{number}\n" for number in range(WAITING_LINES_MAX)]
    with os.fdopen(reading) as reader, os.fdopen(writing, "w"):
        output.write("x" * 2**21 + "\n")
        reader.read(1)  # the thread is now stuck in that line
        for line in (*lines, "dropped\n"):
            output.write(line)
        assert len(reader.readline()) == 2**21
        assert [reader.readline() for _ in lines] == lines
        output.write("last\n")
        output.close()
        assert reader.readline() == "last\n"


FLOOD = """
from orb import log_output, logs
with log_output.in_background(logs.LogLevel.ERROR, logs.LogFormat.TEXT):
    for _ in range(15_000):
        logs.Logger("test").error("a line")
    print(flush=True)
"""


@pytest.mark.slow
def test_dropped_lines_are_counted_at_the_end_and_at_any_level():
    command = [sys.executable, "-c", FLOOD]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        process.stdout.readline()
        *lines, last = process.stderr.read().decode().splitlines()
    told = f"this log was read too slowly: lines are missing lines={15_000 - len(lines)}"
    assert last.partition(": ")[2] == told
