"""Recognizes a group that has only one user.

Ubuntu and others give each user such a group and the umask 002. The group may then write to every
project folder, although no other user can.
"""

import errno
import grp
import os
import pwd
from functools import lru_cache
from pathlib import Path
from typing import Final

ACCESS_LIST: Final = "system.posix_acl_access"
USERS: Final = Path("/etc/passwd")


def group_is_only_owner(folder: Path) -> bool:
    """Whether the group's rights to a folder apply to nobody but its owner. Raises OSError."""
    there = folder.stat()
    return _is_personal(there.st_gid, there.st_uid) and not _may_have_access_list(folder)


def _is_personal(gid: int, uid: int) -> bool:
    if gid == 0:
        return False  # a task whose `user` is a plain number may run in root's group
    try:
        user, group = pwd.getpwuid(uid), grp.getgrgid(gid)
    except KeyError:
        return False
    return (
        # The name counts too, because directory services often do not list their users.
        (user.pw_gid, user.pw_name) == (gid, group.gr_name)
        and set(group.gr_mem) <= {user.pw_name}
        and _users_of(gid, (USERS, USERS.exists() and USERS.stat().st_mtime_ns)) <= {uid}
    )


@lru_cache(maxsize=8)
def _users_of(gid: int, _version: object) -> frozenset[int]:
    """The users with this primary group, listed once for each version of the local users. A
    directory service may need seconds, during which no other thread runs."""
    return frozenset(user.pw_uid for user in pwd.getpwall() if user.pw_gid == gid)


def _may_have_access_list(folder: Path) -> bool:
    """With an access control list, the group's bits also stand for the users in that list."""
    if not hasattr(os, "listxattr"):
        return True
    try:
        return ACCESS_LIST in os.listxattr(folder)
    except OSError as error:
        return error.errno != errno.ENOTSUP
