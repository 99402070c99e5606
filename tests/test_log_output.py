"""A server does not wait for the reader of its log, and logs a lack of file descriptors."""

import asyncio
import errno
import os

import pytest

from controlplane.announcements import tell_open_files
from controlplane.log_output import WAITING_LINES_MAX, LogOutput
from tests.virtual_time import LoopClock, run


def test_lines_wait_for_a_reader_up_to_a_limit():
    reading, writing = os.pipe()
    output, lines = LogOutput(writing), [f"{number}\n" for number in range(WAITING_LINES_MAX)]
    with os.fdopen(reading) as reader, os.fdopen(writing, "w"):
        output.write("x" * 2**21 + "\n")
        reader.read(1)  # the thread is now stuck in that line
        for line in (*lines, "dropped\n"):
            output.write(line)
        reader.readline()
        assert [reader.readline() for _ in lines] == lines
        output.write("last\n")
        output.close()
        assert reader.readline() == "last\n"


def test_a_lack_of_file_descriptors_is_logged_each_minute_while_it_lasts(caplog):
    clock = LoopClock()

    def probe():
        if 10 < clock.monotonic() < 100:
            raise OSError(errno.EMFILE, "Too many open files")

    async def main():
        await asyncio.wait_for(tell_open_files(clock, probe), 300)

    with pytest.raises(TimeoutError):
        run(main())
    told = "this server has too many open files: agents and orbctl cannot connect"
    assert caplog.messages == [told] * 2
