"""The free space for images is measured where the engine keeps them."""

from pathlib import Path

import pytest

from agent.runtime.containers.image_folder import image_folder

SNAPSHOTS = "containerd/io.containerd.snapshotter.v1.overlayfs"


@pytest.mark.parametrize(
    ("folders", "text", "expected"),
    [
        pytest.param(["docker", SNAPSHOTS], 'root = "{}"', "containerd", id="the machine's"),
        pytest.param(["docker/containerd/daemon", SNAPSHOTS], 'root = "{}"', "docker", id="own"),
        pytest.param([SNAPSHOTS], 'root = "{}"', "docker", id="remote"),
        pytest.param(["docker", "containerd"], 'root = "{}"', "docker", id="unused"),
        pytest.param(["docker", SNAPSHOTS], "root = {}", "docker", id="unreadable"),
    ],
)
def test_images_are_in_the_folder_of_the_containerd_that_the_engine_uses(
    tmp_path: Path, folders: list[str], text: str, expected: str
) -> None:
    for folder in folders:
        (tmp_path / folder).mkdir(parents=True)
    configuration = tmp_path / "config.toml"
    configuration.write_text(text.format(tmp_path / "containerd"))
    found = image_folder(str(tmp_path / "docker"), "overlayfs", configuration)
    assert found == str(tmp_path / expected)
