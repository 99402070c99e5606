"""The cluster keeps the first key of a volume with a `name`; the manifest may have another."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from cli.apply_release import Seen, merge_later_releases
from cli.merging import clashes
from orb.errors import Outdated
from orb.manifest import load
from orb.spec import AppSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from tests.cli.fake_control import a_release_view

MANIFEST = """
name: shop
services:
  db: {{image: "db:{db}", volumes: ["{db_key}:/db"], profiles: {profiles}}}
  cache: {{image: "cache:{cache}", volumes: ["{cache_key}:/cache"]}}
volumes:
  {db_key}: {{name: pg}}
  {cache_key}: {{name: rd}}
"""


def manifest(db_key, cache_key, *, db=1, cache=1, profiles="[]"):
    text = MANIFEST.format(
        db_key=db_key, cache_key=cache_key, db=db, cache=cache, profiles=profiles
    )
    Path("compose.yaml").write_text(text)
    return load([Path("compose.yaml")], environment={}).app


def volumes(spec):
    return {one.name: one.task.container.mounts[0].own_name for one in spec.services}


def hold(cluster, spec, release):
    cluster.description.Clear()
    cluster.description.spec.CopyFrom(to_message(spec, types_pb2.AppSpec))
    cluster.description.releases.append(to_message(a_release_view(release), types_pb2.ReleaseView))


@pytest.fixture(autouse=True)
def project(home, monkeypatch):
    monkeypatch.chdir(home / "project")


@pytest.mark.parametrize(("words", "profiles"), [(["cache"], "[]"), ([], "[tools]")])
def test_a_service_that_stays_keeps_its_volume_if_another_one_has_its_key(
    orbctl, cluster, words, profiles
):
    hold(cluster, manifest("data", "rd"), 2)
    manifest("pgdata", "data", cache=2, profiles=profiles)
    result = orbctl("apply", "-d", *words)
    (request,) = cluster.asked("Apply")
    assert volumes(to_record(request.spec, AppSpec, "spec")) == {"cache": "rd", "db": "pg"}
    assert "replaced" not in result.stderr


async def test_other_keys_are_no_conflict_with_the_release_of_a_colleague():
    base, theirs = manifest("data", "rd"), manifest("data", "rd", db=2)
    mine = to_message(manifest("pgdata", "data", cache=2), types_pb2.AppSpec)

    async def describe(*_):
        return SimpleNamespace(spec=theirs, services=(), releases=(a_release_view(3),))

    async def do(request, seen):
        if seen.release == 2:
            raise Outdated("shop is at release 3")
        return to_record(request.spec, AppSpec, "spec")

    client, request = SimpleNamespace(describe=describe), pb.ApplyRequest(spec=mine)
    merged = await merge_later_releases(client, request, Seen(2, base), do)
    assert merged == manifest("pgdata", "data", db=2, cache=2)


def from_text(text):
    Path("compose.yaml").write_text(f"name: shop\n{text}")
    return load([Path("compose.yaml")], environment={}).app


DB = "db: {image: db, volumes: ['data:/db']}"
CACHE = "cache: {image: cache, volumes: ['data:/cache']}"


@pytest.mark.parametrize(
    ("before", "expected"),
    [(DB, {"cache": "rd", "db": "pg"}), (f"{DB}, {CACHE}", {"cache": "rd", "db": "rd"})],
    ids=["another volume", "a shared one"],
)
def test_a_kept_service_follows_a_new_name_only_with_one_that_shared_the_volume(
    orbctl, cluster, before, expected
):
    hold(cluster, from_text(f"services: {{{before}}}\nvolumes: {{data: {{name: pg}}}}"), 2)
    from_text(f"services: {{{CACHE}}}\nvolumes: {{data: {{name: rd}}}}")
    orbctl("apply", "-d", "--keep")
    (request,) = cluster.asked("Apply")
    assert volumes(to_record(request.spec, AppSpec, "spec")) == expected


def test_a_merge_gives_no_service_a_volume_that_nobody_chose_for_it():
    base, mine, theirs = (
        from_text(f"services: {{{services}}}\nvolumes: {{data: {{name: {name}}}}}")
        for services, name in ((DB, "pg"), (f"{DB}, {CACHE}", "pg"), (DB, "restored"))
    )
    assert clashes(base, mine, theirs) == ["the volume at /cache of cache"]


def test_the_key_of_a_kept_volume_without_a_name_is_not_given_to_another(orbctl, cluster):
    hold(cluster, from_text(f"services: {{{DB}}}\nvolumes: {{data: }}"), 2)
    from_text(f"services: {{{CACHE}}}\nvolumes: {{data: {{name: rd}}}}")
    result = orbctl("apply", "-d", "--keep")
    error = (
        "error: db would get another service's volume: it still uses the key data, which the "
        "manifest has given to another volume"
    )
    assert (result.exit_code, result.stderr.splitlines()[-2]) == (2, error)
    assert cluster.asked("Apply") == []


def test_a_kept_backup_follows_a_database_to_a_new_name_and_path(orbctl, cluster):
    backup = "backup: {image: backup, volumes: ['data:/from']}"
    hold(cluster, from_text(f"services: {{{DB}, {backup}}}\nvolumes: {{data: {{name: pg17}}}}"), 2)
    from_text(f"services: {{{DB.replace('/db', '/18')}}}\nvolumes: {{data: {{name: pg18}}}}")
    orbctl("apply", "-d", "--keep")
    (request,) = cluster.asked("Apply")
    assert volumes(to_record(request.spec, AppSpec, "spec")) == {"backup": "pg18", "db": "pg18"}


@pytest.mark.parametrize("paths", ["'{0}:/db', '{1}:/cache'", "'{0}:/from/{0}', '{1}:/from/{1}'"])
def test_a_backup_of_both_volumes_does_not_make_them_shared(orbctl, cluster, paths):
    def app(db, cache, name):
        mounts = {"db": f"'{db}:/db'", "cache": f"'{cache}:/cache'"}
        mounts["tool"] = paths.format(db, cache)
        services = ", ".join(f"{k}: {{image: {k}, volumes: [{v}]}}" for k, v in mounts.items())
        declared = f"{db}: {{name: {name}}}, {cache}: {{name: rd}}"
        return from_text(f"services: {{{services}}}\nvolumes: {{{declared}}}")

    hold(cluster, app("data", "rd", "pg"), 2)
    app("pgdata", "data", "pg2")
    orbctl("apply", "-d", "cache")
    (request,) = cluster.asked("Apply")
    sent = to_record(request.spec, AppSpec, "spec")
    assert volumes(sent) | {"tool": ""} == {"cache": "rd", "db": "pg", "tool": ""}


@pytest.mark.parametrize("words", [["db"], []], ids=["named", "profile"])
def test_a_backup_follows_an_upgrade_that_keeps_the_former_volume(orbctl, cluster, words):
    backup = "backup: {image: backup, volumes: ['data:/from']}"
    hold(cluster, from_text(f"services: {{{DB}, {backup}}}\nvolumes: {{data: {{name: pg17}}}}"), 2)
    backup = backup if words else backup.replace("image:", "profiles: [tools], image:")
    from_text(
        f"services: {{{DB}, {backup}}}\nvolumes: {{data: {{name: pg18}}, old: {{name: pg17}}}}"
    )
    orbctl("apply", "-d", *words)
    (request,) = cluster.asked("Apply")
    assert volumes(to_record(request.spec, AppSpec, "spec")) == {"backup": "pg18", "db": "pg18"}


def test_a_kept_database_does_not_follow_a_backup_to_the_volume_of_a_cache(orbctl, cluster):
    db = "db: {image: postgres, volumes: ['data:/var/lib/postgresql/data']}"
    backup = "backup: {image: backup, volumes: ['data:/from']}"
    hold(cluster, from_text(f"services: {{{db}, {backup}}}\nvolumes: {{data: {{name: pg}}}}"), 2)
    from_text(f"services: {{{CACHE}, {backup}}}\nvolumes: {{data: {{name: rd}}}}")
    result = orbctl("apply", "-d", "--keep")
    assert (result.exit_code, "db would get another service's volume" in result.stderr) == (2, True)
