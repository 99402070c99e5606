"""The reason that a failed network program gives."""

import pytest

from agent.mesh.commands import MeshFailure, SystemCommands


@pytest.mark.parametrize(
    ("complaint", "why"),
    [
        ("┌──┐\n│ advice │\n└──┘\n", "socket in use"),
        ("no such device", "no such device"),
        ("", "1"),
    ],
)
async def test_a_box_with_advice_does_not_hide_the_error(complaint: str, why: str) -> None:
    script = "echo socket in use; cat >&2; exit 1"

    with pytest.raises(MeshFailure) as caught:
        await SystemCommands().run("sh", "-c", script, text=complaint)

    assert str(caught.value) == f"`sh -c {script}` failed: {why}"


async def test_programs_do_not_get_a_log_level_of_the_agents_environment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With one, the daemon of `wireguard-go` keeps the agent's pipes, and the agent waits."""
    monkeypatch.setenv("LOG_LEVEL", "info")
    assert await SystemCommands().run("sh", "-c", "echo $LOG_LEVEL") == "\n"
