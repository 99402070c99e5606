"""`restart` and `ps -q` do not pretend to do what those of Compose do."""

import pytest

from orb import manifest
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.fake_control import a_release_view, a_replica_view, a_service_view

MANIFEST = """name: shop
services:
  web: {image: web, volumes: ['./conf:/etc/web:ro'], secrets: [key]}
  db: {image: db, deploy: {replicas: 0}}
  restore: {image: db, deploy: {replicas: 0, mode: replicated-job}}
  seed: {image: db, restart: 'no', deploy: {replicas: 0}}
secrets: {key: {external: true}}
"""
OFF = "warning: a restart does not start what has 0 replicas: db; `orbctl scale shop.db=1` does"
EDITED = (
    "warning: the files of web in this folder differ from those in the cluster, and a restart does "
    "not send them; if you have edited them, repeat your last `apply`, with the same options and "
    "variables"
)


@pytest.mark.parametrize(
    ("name", "change", "warnings"),
    [
        ("web", {}, []),
        ("db", {"conf/site": "new"}, [OFF]),
        ("web", {"conf/site": "new"}, [EDITED]),
        ("web", {"conf/other": "new"}, [EDITED]),
        ("web", {"conf/extra": None}, [EDITED]),
        ("shop", {"conf/site": "new"}, [OFF, EDITED]),
        ("shop.web", {"conf/site": "new", "compose.yaml": MANIFEST.replace("shop", "blog")}, []),
        ("shop.web", {"compose.yaml": "services: ["}, []),
    ],
)
def test_a_restart_says_what_it_leaves(orbctl, cluster, home, *, name, change, warnings):
    (home / "conf").mkdir()
    (home / "conf/site").write_text("old")
    (home / "conf/extra").write_text("more")
    (home / "compose.yaml").write_text(MANIFEST)
    spec = manifest.load((), environment={}).app
    cluster.description.spec.CopyFrom(to_message(spec, types_pb2.AppSpec))
    cluster.services = [a_service_view(), a_service_view("db")]
    cluster.releases = [a_release_view(1)]
    for file, text in change.items():
        if text is None:
            (home / file).unlink()
        else:
            (home / file).write_text(text)
    result = orbctl("restart", "-d", name)
    said = [line for line in result.stderr.splitlines() if line.startswith("warning")]
    assert (result.exit_code, said) == (0, warnings)


@pytest.mark.parametrize(
    ("options", "numbers"), [(["-q"], [1]), (["-q", "-a"], [1, 2, 3]), (["-o", "name"], [1, 2, 3])]
)
def test_quiet_lists_no_ended_replicas(orbctl, cluster, options, numbers):
    states = enumerate(("running", "stopped", "failed"), 1)
    cluster.services = [a_service_view()]
    cluster.replicas = [a_replica_view(number, state=state) for number, state in states]
    assert orbctl("ps", *options, "web").stdout.split() == [f"shop.web/{one}" for one in numbers]
