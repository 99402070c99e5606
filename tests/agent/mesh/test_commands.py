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
