"""The creation of a container succeeds also if the owner of its volume cannot be kept."""

from pathlib import Path

import pytest

from agent.runtime.containers.volume_owners import keeping_access


async def test_a_folder_that_is_lost_meanwhile_is_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (folder := tmp_path / "data").mkdir()
    async with keeping_access([str(folder), str(tmp_path / "unseen")], "1000"):
        folder.rmdir()
    assert caplog.messages == ["an empty volume may have lost its owner"]
