"""The kernel's mount table is read whatever its paths contain."""

from orb.mount_table import MountEntry, mount_entries, mount_table


def test_a_path_may_end_with_a_carriage_return(tmp_path):
    """A script with the line ends of Windows mounts such a folder."""
    (tmp_path / "self").mkdir()
    (tmp_path / "self" / "mountinfo").write_bytes(b"9 1 0:5 / /a\\040\xff\r rw - tmpfs none rw\n")

    entry = MountEntry("/a \udcff\r", "0:5", "tmpfs", "none", "rw", "rw")
    assert [*mount_entries(mount_table(tmp_path))] == [entry]
