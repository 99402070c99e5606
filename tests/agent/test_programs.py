"""Running and ending programs of the machine."""

import asyncio

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.processes.terminal import run_piped
from agent.runtime.programs import kill_program, run_program


def test_a_program_may_end_by_itself_before_it_is_killed() -> None:
    """Its end may be noticed together with its time limit."""

    async def main() -> int | None:
        program = await asyncio.create_subprocess_exec("true")
        await program.wait()
        await kill_program(program)
        return program.returncode

    assert asyncio.run(main()) == 0


async def test_a_program_gets_its_input_and_gives_its_code_and_all_output() -> None:
    words = ("sh", "-c", "cat; echo b >&2; exit 3")
    assert await run_program(words, 60, "a\n") == (3, "a\nb")


async def test_a_missing_program_is_named() -> None:
    with pytest.raises(RuntimeFailure, match=r"^`/nowhere/ip` cannot be run: "):
        await run_program(("/nowhere/ip",), 60)


async def test_a_program_that_does_not_end_in_time_is_named() -> None:
    with pytest.raises(RuntimeFailure, match=r"^`tail` did not end within 0 s$"):
        await run_program(("tail", "-f", "/dev/null"), 0)


@pytest.mark.slow
async def test_the_pipes_of_a_killed_program_are_closed(monkeypatch):
    monkeypatch.setattr("agent.runtime.programs.PIPES_SECONDS", 60)
    pipe = asyncio.subprocess.PIPE
    program = await asyncio.create_subprocess_exec("yes", stdin=pipe, stdout=pipe, stderr=pipe)
    await program.stdout.read(1)  # the rest stays unread
    await kill_program(program)
    assert (program.stdout.at_eof(), program.stderr.at_eof()) == (True, True)
    assert program.stdin.is_closing()


@pytest.mark.slow
async def test_the_pipes_of_an_ended_command_are_closed(monkeypatch):
    async def end(process):  # it returns before the pipes have closed
        process.kill()

    monkeypatch.setattr("agent.runtime.processes.terminal.end", end)
    monkeypatch.setattr("agent.runtime.processes.terminal.DRAIN_SECONDS", 60)
    command = await run_piped(("cat",), stdin=True)
    await command.close()
    assert command._transport.is_closing()
