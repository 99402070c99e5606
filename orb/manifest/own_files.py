"""Files of Orb itself that must not be sent with a folder: they would reach a web root."""

from pathlib import Path

from orb.certificate_files import is_in_own_folder, is_of_init
from orb.saved_plans import begins_as_plan


def is_own(file: Path, sent: Path) -> bool:
    """Whether it is a saved plan or a key of `orbctl init`. The folder of a single certificate can
    be *sent* on purpose, as for a program that calls the cluster."""
    if file.name == "key.pem":
        return file.parent != sent and is_in_own_folder(file.with_name("cert.pem"))
    if file.name == "ca-key.pem":
        return is_of_init(file.parent.parent)
    return begins_as_plan(file)
