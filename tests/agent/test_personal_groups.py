"""Configs below a folder that was created with the umask 002."""

import errno
import grp
import os
import pwd

import pytest

from agent.runtime.personal_groups import ACCESS_LIST, group_is_only_owner
from agent.runtime.task_files import own_folder

UID, GID = os.geteuid(), os.getegid() or 4321


def user(name="me", uid=UID, gid=GID):
    return pwd.struct_passwd((name, "x", uid, gid, "", "/", "/bin/sh"))


@pytest.fixture
def project(tmp_path, monkeypatch):
    def create(*, mode=0o775, gid=GID, group="me", members=(), users=None, attributes=()):
        users = [user(gid=gid)] if users is None else users
        monkeypatch.setattr(pwd, "getpwall", lambda: users)
        monkeypatch.setattr(pwd, "getpwuid", {one.pw_uid: one for one in users}.__getitem__)
        monkeypatch.setattr(grp, "getgrgid", lambda _: grp.struct_group((group, "x", gid, members)))
        monkeypatch.setattr(os, "listxattr", lambda _: list(attributes))
        monkeypatch.setattr("agent.runtime.personal_groups.USERS", tmp_path / "passwd")
        (tmp_path / "passwd").touch()
        folder = tmp_path / "project"
        folder.mkdir()
        os.chown(folder, UID, gid)
        folder.chmod(mode)
        return folder

    return create


@pytest.mark.parametrize(
    "machine",
    [
        {},
        {"members": ["me"]},
        {"users": [user(), user("other", UID + 1, GID + 1)]},
        {"attributes": ["security.selinux"]},
    ],
)
def test_a_group_of_only_the_owner_may_write(project, machine):
    folder = project(**machine) / "configs" / "1"
    own_folder(folder)
    assert folder.stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize(
    "machine",
    [
        {"mode": 0o777},
        {"group": "users"},
        {"members": ["www-data"]},
        {"users": [user(), user("other", UID + 1)]},
        {"users": [user(gid=GID + 1)]},
        {"users": []},
        {"attributes": [ACCESS_LIST]},
        pytest.param({"gid": 0}, marks=pytest.mark.skipif(UID != 0, reason="needs root")),
    ],
)
def test_a_folder_that_anybody_else_may_write_to_is_refused(project, machine):
    folder = project(**machine)
    with pytest.raises(PermissionError, match=f"other users can change {folder};"):
        own_folder(folder / "configs" / "1")


def test_users_are_listed_again_only_after_a_change(project, tmp_path, monkeypatch):
    folder, users, calls = project() / "configs" / "1", [user()], []
    monkeypatch.setattr(pwd, "getpwall", lambda: calls.append(1) or users)
    own_folder(folder)
    own_folder(folder)
    assert len(calls) == 1

    users.append(user("other", UID + 1))
    os.utime(tmp_path / "passwd", (1, 1))
    with pytest.raises(PermissionError):
        own_folder(folder)


@pytest.mark.parametrize(("code", "expected"), [(errno.ENOTSUP, True), (errno.EIO, False)])
def test_an_access_list_that_cannot_be_read_may_name_others(project, monkeypatch, code, expected):
    def fail(_):
        raise OSError(code, os.strerror(code))

    folder = project()
    monkeypatch.setattr(os, "listxattr", fail)
    assert group_is_only_owner(folder) is expected
