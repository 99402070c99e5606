"""Creates the folders that hold the data of volumes."""

from contextlib import suppress
from pathlib import Path

from agent.runtime.base import not_written
from agent.runtime.strict_paths import is_dir


def is_seen(mountpoint: str) -> bool:
    """Whether this process sees the volume that the engine has just created: otherwise the engine
    would not see our folders either."""
    return is_dir(Path(mountpoint))


def is_made(folder: Path) -> bool:
    """Create the folder of a volume; return whether it was missing. Raises RuntimeFailure."""
    try:
        folder.parent.mkdir(mode=0o711, exist_ok=True)
        is_new = not folder.is_dir()
        folder.mkdir(exist_ok=True)
    except OSError as error:
        raise not_written("the folder of a volume", error) from error
    if is_new:
        with suppress(OSError):  # some file systems have no modes
            folder.chmod(folder.stat().st_mode | 0o755)  # as Docker's volumes, whatever the umask
    return is_new
