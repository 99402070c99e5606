"""Finds the folder of an engine's images. With the containerd image store it is not below the
engine's own folder, and the engine does not name it."""

import tomllib
from contextlib import suppress
from pathlib import Path
from typing import Final

CONFIGURATION: Final = Path("/etc/containerd/config.toml")
USUAL: Final = "/var/lib/containerd"


def image_folder(root: str, driver: str, configuration: Path = CONFIGURATION) -> str:
    """The folder of the machine's containerd, if the engine with the folder *root* keeps images
    there with the snapshotter *driver*. In case of doubt it is *root*."""
    with suppress(OSError, ValueError):
        # A remote engine has no folder here, and one that starts its own containerd has that in it.
        if Path(root).is_dir() and not Path(root, "containerd", "daemon").is_dir():
            text = configuration.read_text() if configuration.exists() else ""
            folder = str(tomllib.loads(text).get("root") or USUAL)
            if Path(folder, f"io.containerd.snapshotter.v1.{driver}").is_dir():
                return folder
    return root
