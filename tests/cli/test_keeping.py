"""Services that no enabled profile selects, or that the manifest does not name any more."""

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from cli.apply_arguments import selected
from cli.apply_release import Seen, _merged_request, with_other_services
from cli.kept_services import with_kept
from orb.cluster import ServiceView
from orb.contents import FileKind, digest_of
from orb.errors import Conflict, InvalidInput
from orb.manifest import Loaded, load
from orb.spec import AppSpec
from orb.v1 import types_pb2
from orb.v1.control_pb2 import ApplyRequest
from orb.validate import check
from orb.wire import to_message
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_release_view, a_service_view

MANIFEST = """
name: shop
services:
  web: {image: "web:1", networks: [front], depends_on: {cache: {condition: service_started}}}
  cache: {image: cache}
  db:
    image: db:1
    profiles: [data]
    networks: [front]
    depends_on: [cache]
    volumes: ["d:/data"]
    configs: [settings]
volumes: {d: {}, old: {}}
networks: {front: {}}
configs: {settings: {content: a}}
"""


def loaded(folder: Path, text: str = MANIFEST, *profiles: str) -> Loaded:
    (folder / "compose.yaml").write_text(text)
    return load([folder], environment={}, profiles=profiles)


def test_a_service_that_no_profile_selects_stays_as_it_runs(tmp_path: Path) -> None:
    before = loaded(tmp_path, MANIFEST, "data").app
    after = loaded(tmp_path, MANIFEST.replace("db:1", "db:2").replace("web:1", "web:2"))
    whole = with_kept(after.app, before, after.unselected)
    assert after.unselected == ("db",)
    assert whole.services == (before.services[0], before.services[1], after.app.services[1])
    assert (whole.volumes, whole.configs) == (before.volumes, before.configs)


def test_what_config_prints_removes_nothing_that_no_profile_selects(
    orbctl: Orbctl, home: Path, tmp_path: Path
) -> None:
    before = loaded(home / "project", MANIFEST, "data").app
    printed = orbctl("config")
    told = "no enabled profile selects db: `apply` does not change it in the cluster\n"
    assert told in printed.stderr
    after = loaded(tmp_path, printed.stdout)
    assert (after.unselected, after.warnings) == (("db",), ())
    assert with_kept(after.app, before, after.unselected) == before
    declared = "services: {db: {image: db:2}}\nx-orb: {unselected: [db, old]}\n"
    assert loaded(tmp_path, declared).unselected == ("old",)


def test_what_config_prints_keeps_a_migration_that_only_an_unselected_service_awaits(
    orbctl: Orbctl, home: Path, tmp_path: Path
) -> None:
    text = """
name: shop
services:
  migrate: {image: i}
  web:
    image: i
    profiles: [front]
    depends_on: {migrate: {condition: service_completed_successfully}}
"""
    before = loaded(home / "project", text).app
    assert before.services[0].restart.ends_if_lost
    assert loaded(tmp_path, orbctl("config").stdout).app == before


def test_a_service_that_the_file_does_not_name_goes(tmp_path: Path) -> None:
    before = loaded(tmp_path, MANIFEST, "data").app
    after = loaded(
        tmp_path, "name: shop\nservices: {web: {image: i}, x: {image: i, profiles: [x]}}"
    )
    assert with_kept(after.app, before, after.unselected) == after.app


def test_what_stays_follows_changes_of_what_it_shares(tmp_path: Path) -> None:
    """The app would contradict itself otherwise, and be refused."""
    before = loaded(tmp_path, MANIFEST, "data").app
    changed = (
        MANIFEST.replace("d: {}", "d: {labels: {a: b}}")
        .replace("front: {}}\n", "front: {internal: true}}\n")
        .replace("  cache: {image: cache}\n", "")
        .replace(", depends_on: {cache: {condition: service_started}}", "")
        .replace("    depends_on: [cache]\n", "")
    )
    after = loaded(tmp_path, changed)
    whole = with_kept(after.app, before, after.unselected)
    check(whole)
    assert [one.name for one in whole.services] == ["db", "web"]
    assert whole.services == loaded(tmp_path, changed, "data").app.services


def test_apply_and_plan_say_what_they_leave_as_it_is(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    before = loaded(home / "project", MANIFEST, "data").app
    cluster.description.spec.CopyFrom(to_message(before, types_pb2.AppSpec))
    for verb in (("apply", "-d"), ("plan",)):
        told = orbctl(*verb).stderr
        assert "no enabled profile selects db: not changed in the cluster\n" in told
    [applied] = cluster.asked("Apply")
    assert [one.name for one in applied.spec.services] == ["cache", "db", "web"]


def test_a_config_of_what_stays_is_not_mistaken_for_a_secret_of_the_same_name(
    tmp_path: Path,
) -> None:
    text = """
services:
  web: {image: w, secrets: [app]}
  tool: {image: t, profiles: [tools], configs: [app]}
configs: {app: {content: settings}}
secrets: {app: {file: password}}
"""
    (tmp_path / "password").write_text("hunter2")
    before, after = loaded(tmp_path, text, "tools").app, loaded(tmp_path, text)
    assert with_kept(after.app, before, after.unselected) == before


ONCE = """
name: shop
services:
  web: {image: w, configs: [settings], secrets: [key]}
  wipe: {image: w, profiles: [tools], restart: "no", configs: [settings], secrets: [key]}
configs: {settings: {content: a}}
secrets: {key: {external: true}}
"""


def test_a_task_that_runs_once_does_not_run_again_because_of_what_it_shares(tmp_path: Path) -> None:
    """`wipe` empties the database: nobody has asked for that by changing a setting."""
    before = loaded(tmp_path, ONCE, "tools").app
    same, changed = (
        loaded(tmp_path, ONCE),
        loaded(tmp_path, ONCE.replace("content: a", "content: b")),
    )
    assert with_kept(same.app, before, same.unselected) == before
    assert with_kept(changed.app, before, changed.unselected) == changed.app


def test_an_external_secret_that_is_stored_changes_no_task_that_runs_once(tmp_path: Path) -> None:
    declared = loaded(tmp_path, ONCE, "tools").app
    digest = "sha256:" + "a" * 64
    before = with_secret(declared, digest)
    after = loaded(tmp_path, ONCE)
    whole = with_kept(after.app, before, after.unselected)
    assert [one.name for one in whole.services] == ["web", "wipe"]


def with_secret(app: AppSpec, digest: str) -> AppSpec:
    """The app as the servers keep it, with the content of its external secret."""
    secrets = tuple(replace(one, digest=digest) for one in app.secrets)
    services = []
    for service in app.services:
        container = service.task.container
        files = tuple(
            replace(one, digest=digest) if one.kind is FileKind.SECRET else one
            for one in container.files
        )
        task = replace(service.task, container=replace(container, files=files))
        services.append(replace(service, task=task))
    return replace(app, secrets=secrets, services=tuple(services))


def test_who_applies_is_told_of_a_task_that_is_taken_out(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    before = loaded(home / "project", ONCE, "tools").app
    cluster.description.spec.CopyFrom(to_message(before, types_pb2.AppSpec))
    loaded(home / "project", ONCE.replace("content: a", "content: b"))
    told = "wipe is left out: it runs once, and this change would run it again\n"
    assert told in orbctl("apply", "-d").stderr


def describe(cluster: FakeCluster, app: AppSpec, *views: ServiceView) -> None:
    cluster.services = list(views)
    cluster.description.spec.CopyFrom(to_message(app, types_pb2.AppSpec))
    cluster.description.services.extend(to_message(one, types_pb2.ServiceView) for one in views)


def ended(name: str) -> ServiceView:
    return a_service_view(name, desired=1, running=0, ready=1, completed=1)


def test_a_restart_of_an_app_runs_no_task_again_that_runs_once(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    describe(cluster, loaded(home / "project", ONCE, "tools").app, a_service_view(), ended("wipe"))
    told = "wipe runs once and is not started again; name it to run it again\n"
    assert told in orbctl("rollout", "restart", "shop", "-d").stderr
    for names in (["wipe"], ["shop", "wipe"]):
        assert orbctl("rollout", "restart", *names, "-d").exit_code == 0
    asked = [list(one.services) for one in cluster.asked("Restart")]
    assert asked == [["web"], ["wipe"], []]


def test_a_restart_of_an_app_and_its_service_warns_that_it_is_for_all(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    text = "name: shop\nservices: {db: {image: d}, web: {image: w}, wipe: {image: w, restart: no}}"
    views = (a_service_view("db"), a_service_view(), ended("wipe"))
    describe(cluster, loaded(home / "project", text).app, *views)
    told = "warning: this restarts all of shop; `orbctl restart shop.web` restarts only web\n"
    assert told in orbctl("restart", "shop", "web", "-d").stderr
    assert "all of shop" in orbctl("restart", "shop", "web", "wipe", "-d").stderr
    assert "all of shop" not in orbctl("restart", "shop", "wipe", "-d").stderr


def test_a_restart_of_an_app_names_all_tasks_that_it_leaves_out(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    text = """
name: shop
services:
  fill: {image: w, restart: "no"}
  web: {image: w}
  wipe: {image: w, restart: "no"}
"""
    views = (ended("fill"), a_service_view(), ended("wipe"))
    describe(cluster, loaded(home / "project", text).app, *views)
    told = "fill, wipe run once and are not started again; name them to run them again\n"
    assert told in orbctl("rollout", "restart", "shop", "-d").stderr


@pytest.mark.parametrize("policy", ['"no"', "on-failure"])
def test_a_restart_of_an_app_is_for_all_that_run_whatever_their_policy(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, policy: str
) -> None:
    text = ONCE.replace("{image: w, configs", f"{{image: w, restart: {policy}, configs")
    views = (a_service_view(), a_service_view("wipe"))
    describe(cluster, loaded(home / "project", text, "tools").app, *views)
    assert orbctl("rollout", "restart", "shop", "-d").exit_code == 0
    assert [list(one.services) for one in cluster.asked("Restart")] == [[]]


def test_a_restart_of_an_app_of_one_time_tasks_runs_them_again(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    text = 'name: shop\nservices: {report: {image: r, restart: "no"}}\n'
    describe(cluster, loaded(home / "project", text).app, ended("report"))
    assert orbctl("rollout", "restart", "shop", "-d").exit_code == 0
    assert [list(one.services) for one in cluster.asked("Restart")] == [[]]


def test_a_server_of_another_profile_stays_when_what_it_shares_changes(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    """`restart: on-failure` does not say that it ends."""
    text = ONCE.replace('restart: "no"', "restart: on-failure")
    before = loaded(home / "project", text, "tools").app
    describe(cluster, before, a_service_view(), a_service_view("wipe"))
    loaded(home / "project", text.replace("content: a", "content: b"))
    assert orbctl("apply", "-d").exit_code == 0
    (request,) = cluster.asked("Apply")
    assert [one.name for one in request.spec.services] == ["web", "wipe"]


def test_files_with_the_same_name_do_not_change_places(tmp_path: Path) -> None:
    """Each of three services binds an `app.conf` of its own. They are numbered as they are read."""
    for name in "abc":
        (tmp_path / name).mkdir()
        (tmp_path / name / "app.conf").write_text(name)

    def seen(*profiles: str, without: str = "") -> Loaded:
        services = "".join(
            f"  {name}: {{image: i, profiles: [{name}], volumes: ['./{name}/app.conf:/c:ro']}}\n"
            for name in "abc"
            if name not in without
        )
        return loaded(tmp_path, f"name: shop\nservices:\n{services}", *profiles)

    def applied(now: AppSpec, new: Loaded, *, only: bool = False) -> AppSpec:
        whole = with_other_services(Seen(1, now), new.app, new, keep=False, only=only)
        check(whole)
        return whole

    every = seen("a", "b", "c").app
    assert {one.name for one in every.configs} == {"app.conf", "app.conf-2", "app.conf-3"}
    assert applied(every, seen("b")) == every
    assert applied(every, seen("c"), only=True) == every
    assert applied(every, seen("b", "c", without="a")).services == every.services[1:]
    later = seen("b", "c").app
    assert applied(later, seen("a"), only=True).services[1:] == later.services
    (tmp_path / "b" / "app.conf").write_text("c")
    changed = applied(every, seen("b"), only=True)
    assert (changed.services[0], changed.services[2]) == (every.services[0], every.services[2])
    assert changed.services[1].task.container.files[0].digest == digest_of(b"c")


LINKED = """
name: shop
services:
  admin: {image: admin, profiles: [debug], links: ["db:mysql"]}
  db: {image: db}
  web: {image: web, links: ["db:store"]}
"""


def test_a_service_keeps_the_name_by_which_an_unselected_one_reaches_it(tmp_path: Path) -> None:
    """Otherwise the database would be replaced, and the other service would lose it."""
    before, after = loaded(tmp_path, LINKED, "debug").app, loaded(tmp_path, LINKED)
    assert with_other_services(Seen(1, before), after.app, after, keep=False) == before


def test_a_link_of_a_service_that_does_not_run_gives_no_name(tmp_path: Path) -> None:
    found = loaded(tmp_path, LINKED)
    assert with_other_services(Seen(1, found.app), found.app, found, keep=False) == found.app


def test_what_config_prints_keeps_the_names_that_an_unselected_service_links_to(
    orbctl: Orbctl, home: Path, tmp_path: Path
) -> None:
    before = loaded(home / "project", LINKED, "debug").app
    after = loaded(tmp_path, orbctl("config").stdout)
    assert with_other_services(Seen(1, before), after.app, after, keep=False) == before


TOOLS = """
name: shop
services:
  web: {image: w, configs: [settings]}
  db: {image: "db:1"}
  wipe: {image: w, profiles: [tools], restart: "no", WIPE}
  seed:
    image: w
    profiles: [tools]
    restart: "no"
    depends_on: {wipe: {condition: service_completed_successfully}}
configs: {settings: {content: a}}
"""
FOLLOWS = TOOLS.replace("WIPE", "depends_on: {db: {condition: service_started, restart: true}}")
SHARES = TOOLS.replace("WIPE", "configs: [settings]")


@pytest.mark.parametrize("keep", [False, True])
@pytest.mark.parametrize(
    ("text", "old", "new", "stay"),
    [
        (FOLLOWS, "db:1", "db:2", []),
        (FOLLOWS, "content: a", "content: b", ["seed", "wipe"]),
        (FOLLOWS, '"db:1"', '"db:1", scale: 2', ["seed", "wipe"]),
        (SHARES, "content: a", "content: b", []),
        (SHARES, "db:1", "db:2", ["seed", "wipe"]),
    ],
    ids=["dependency", "other service", "scaled", "shared config", "no restart"],
)
def test_tools_of_another_profile_are_left_out_if_one_would_run_again(
    tmp_path: Path, text: str, old: str, new: str, stay: list[str], *, keep: bool
) -> None:
    before, after = loaded(tmp_path, text, "tools").app, loaded(tmp_path, text.replace(old, new))
    seen = Seen(1, before, services=(ended("wipe"), ended("seed")))
    whole = with_other_services(seen, after.app, after, keep=keep)
    assert [one.name for one in whole.services] == sorted(["db", "web", *stay])


def test_a_step_that_a_running_service_needs_stays(tmp_path: Path) -> None:
    text = SHARES.replace('    restart: "no"\n', "    restart: always\n")
    before = loaded(tmp_path, text, "tools").app
    after = loaded(tmp_path, text.replace("content: a", "content: b"))
    whole = with_other_services(Seen(1, before), after.app, after, keep=False)
    assert [one.name for one in whole.services] == ["db", "seed", "web", "wipe"]


def test_a_restart_names_the_one_time_tasks_that_follow_it(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    describe(cluster, loaded(home / "project", FOLLOWS, "tools").app, ended("wipe"), ended("seed"))
    assert orbctl("rollout", "restart", "shop", "-d").stderr.splitlines()[:2] == [
        "wipe runs again, because its `depends_on` has `restart: true`",
        "seed runs once and is not started again; name it to run it again",
    ]


def names_sent(
    before: AppSpec, after: Loaded, *views: ServiceView, only: bool = False
) -> list[str]:
    seen = Seen(1, before, services=views or (ended("wipe"), ended("seed")))
    whole = with_other_services(seen, after.app, after, keep=False, only=only)
    return [one.name for one in whole.services]


def test_an_apply_of_one_service_runs_no_tool_again(tmp_path: Path) -> None:
    before = loaded(tmp_path, FOLLOWS, "tools").app
    after = selected(loaded(tmp_path, FOLLOWS.replace("db:1", "db:2")), ["db"], with_needs=True)
    assert names_sent(before, after, only=True) == ["db", "web"]


@pytest.mark.parametrize(("running", "done"), [("wipe", "seed"), ("seed", "wipe")])
def test_a_tool_that_runs_stays_with_what_it_needs(tmp_path: Path, running, done) -> None:
    before = loaded(tmp_path, FOLLOWS, "tools").app
    after = loaded(tmp_path, FOLLOWS.replace("db:1", "db:2"))
    views = a_service_view(running, desired=1, running=1), ended(done)
    assert names_sent(before, after, *views) == ["db", "seed", "web", "wipe"]


def failed(name: str) -> ServiceView:
    return a_service_view(name, desired=1, running=0, ready=0, failed=1)


def waiting(name: str, desired: int = 1) -> ServiceView:
    return a_service_view(name, desired=desired, running=0, ready=0)


@pytest.mark.parametrize(
    ("views", "image", "stay"),
    [
        ((ended("wipe"), failed("seed")), "db:1", ["wipe"]),
        ((ended("wipe"), failed("seed")), "db:2", []),
        ((failed("wipe"), waiting("seed")), "db:1", []),
        ((failed("wipe"), ended("seed")), "db:1", []),
        ((ended("wipe"), waiting("seed", desired=0)), "db:2", ["seed"]),
        ((ended("wipe"), waiting("seed", desired=0)), "db:1", ["seed", "wipe"]),
        ((failed("wipe"), waiting("seed", desired=0)), "db:1", []),
    ],
)
def test_a_tool_that_has_failed_or_has_no_replicas_runs_nothing_again(
    tmp_path: Path, views: tuple[ServiceView, ...], image: str, stay: list[str]
) -> None:
    before = loaded(tmp_path, FOLLOWS, "tools").app
    after = loaded(tmp_path, FOLLOWS.replace("db:1", image))
    assert names_sent(before, after, *views) == sorted(["db", "web", *stay])


@pytest.mark.parametrize("server", ["restart: on-failure:3", 'restart: "no"\n    ports: [80]'])
@pytest.mark.parametrize(
    "views",
    [
        (ended("wipe"), failed("seed")),
        (failed("wipe"), waiting("seed")),
        (failed("wipe"), waiting("seed", desired=0)),
    ],
)
def test_a_server_of_another_profile_stays_if_it_or_its_step_has_failed(
    tmp_path: Path, server: str, views: tuple[ServiceView, ...]
) -> None:
    text = FOLLOWS.replace('    restart: "no"\n', f"    {server}\n")
    before, after = loaded(tmp_path, text, "tools").app, loaded(tmp_path, text)
    assert names_sent(before, after, *views) == ["db", "seed", "web", "wipe"]


@pytest.mark.parametrize(
    "sign", ["volumes: [/srv/pg:/var/lib/postgresql/data]", "healthcheck: {test: x}"]
)
def test_a_crashed_database_without_restarts_or_ports_is_no_tool(tmp_path: Path, sign: str) -> None:
    text = FOLLOWS.replace('    restart: "no"\n', f'    restart: "no"\n    {sign}\n')
    before, after = loaded(tmp_path, text, "tools").app, loaded(tmp_path, text)
    assert names_sent(before, after, ended("wipe"), failed("seed")) == ["db", "seed", "web", "wipe"]


def test_a_service_without_replicas_is_told_to_lose_its_tool(tmp_path: Path, capsys) -> None:
    before = loaded(tmp_path, FOLLOWS, "tools").app
    after = loaded(tmp_path, FOLLOWS.replace("db:1", "db:2"))
    names_sent(before, after, ended("wipe"), waiting("seed", desired=0))
    assert "seed stays, but no longer waits for wipe\n" in capsys.readouterr().err


def test_the_link_of_a_tool_is_no_change_of_its_dependency(tmp_path: Path) -> None:
    text = FOLLOWS.replace("depends_on: {db:", "links: ['db:store'], depends_on: {db:")
    before = loaded(tmp_path, text, "tools").app
    assert names_sent(before, loaded(tmp_path, text)) == ["db", "seed", "web", "wipe"]


def test_a_service_keeps_the_name_that_a_tool_which_is_left_out_gave_it(tmp_path: Path) -> None:
    """Else the database was replaced, and the tools that follow it ran again."""
    follows = "depends_on: {web: {condition: service_started, restart: true}}"
    smoke = f"  smoke: {{image: w, profiles: [tools], restart: 'no', links: ['db:d'], {follows}}}\n"
    text = FOLLOWS.replace("  seed:\n", f"{smoke}  seed:\n")
    before = loaded(tmp_path, text, "tools").app
    after = loaded(tmp_path, text.replace("content: a", "content: b"))
    seen = Seen(1, before, services=tuple(map(ended, ("seed", "smoke", "wipe"))))
    whole = with_other_services(seen, after.app, after, keep=False)
    assert whole.services[:2] == before.services[:2]
    assert [one.name for one in whole.services] == ["db", "seed", "web", "wipe"]
    assert with_other_services(Seen(2, whole), after.app, after, keep=False) == whole


def test_a_service_that_waits_for_its_node_is_no_finished_tool(tmp_path: Path) -> None:
    before = loaded(tmp_path, FOLLOWS, "tools").app
    after = loaded(tmp_path, FOLLOWS.replace("db:1", "db:2"))
    views = (a_service_view(name, desired=1, running=0, ready=0) for name in ("seed", "wipe"))
    assert names_sent(before, after, *views) == ["db", "seed", "web", "wipe"]


MOVES = """
services:
  dump: {image: w, profiles: [tools], links: ["old:database"]}
  new: {image: db}
  old: {image: db}
  web: {image: w, links: ["TO:database"]}
"""


def test_the_name_that_a_kept_tool_links_does_not_move_without_it(tmp_path: Path) -> None:
    before = loaded(tmp_path, MOVES.replace("TO", "old"), "tools").app
    seen, after = Seen(1, before, (ended("dump"),)), loaded(tmp_path, MOVES.replace("TO", "new"))
    with pytest.raises(InvalidInput, match="would lead to new, but dump of a disabled profile"):
        with_other_services(seen, after.app, after, keep=False)
    after = selected(after, ["web"], with_needs=True)
    with pytest.raises(InvalidInput, match="would lead to new, but dump of a disabled profile"):
        with_other_services(seen, after.app, after, keep=False, only=True)
    after = loaded(tmp_path, MOVES.replace("TO", "new").replace("old:", "new:", 1))
    assert (
        with_other_services(seen, after.app, after, keep=False).services[1:] == after.app.services
    )


def test_an_apply_of_one_service_warns_if_another_keeps_a_moved_name(tmp_path, capsys) -> None:
    before = loaded(tmp_path, MOVES.replace("TO", "old")).app
    after = selected(loaded(tmp_path, MOVES.replace("TO", "new")), ["web"], with_needs=True)
    both = with_other_services(Seen(1, before), after.app, after, keep=False, only=True)
    warning = "warning: the name database leads to new and still to old: apply that too"
    assert warning in capsys.readouterr().err.splitlines()
    after = loaded(tmp_path, MOVES.replace("TO", "new"))
    assert with_other_services(Seen(2, both), after.app, after, keep=False) == after.app


def test_a_kept_service_with_a_moved_name_gets_a_warning_once(tmp_path, capsys) -> None:
    before = loaded(tmp_path, MOVES.replace("TO", "old")).app
    text = MOVES.replace("TO", "new").replace("old: {", "old: {profiles: [former], ")
    after = loaded(tmp_path, text)
    for _ in range(2):
        before = with_other_services(Seen(1, before), after.app, after, keep=False)
    assert capsys.readouterr().err.count("leads to new and still to old") == 1


def test_an_undo_of_one_service_names_the_finished_tasks_that_follow_it(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    describe(cluster, loaded(home / "project", FOLLOWS, "tools").app, ended("wipe"), ended("seed"))
    cluster.releases, cluster.services = [a_release_view()], [a_service_view("db")]
    warning = "warning: this also runs wipe again, because of `restart: true` in `depends_on`"
    assert warning in orbctl("undo", "shop", "db", "-d").stderr.splitlines()


def test_the_link_of_a_tool_that_never_ran_keeps_no_name_on_its_former_service(
    tmp_path: Path,
) -> None:
    before = loaded(tmp_path, MOVES.replace("TO", "old")).app
    after = loaded(tmp_path, MOVES.replace("TO", "new"))
    assert with_other_services(Seen(1, before), after.app, after, keep=False) == after.app


@pytest.mark.parametrize(
    ("old", "new", "is_refused"), [("db:1", "db:2", True), ("content: a", "content: b", False)]
)
def test_a_saved_plan_does_not_run_a_tool_again_that_was_added_after_it(
    home: Path, old: str, new: str, *, is_refused: bool
) -> None:
    base, mine = (loaded(home, text).app for text in (FOLLOWS, FOLLOWS.replace(old, new)))
    now = Seen(2, loaded(home, FOLLOWS, "tools").app, (ended("wipe"), ended("seed")))
    request = ApplyRequest(spec=to_message(mine, types_pb2.AppSpec), expected_release=1)
    refusal = pytest.raises(Conflict, match="this one would now run wipe again")
    with refusal if is_refused else nullcontext():
        assert _merged_request(request, Seen(1, base), now, Conflict("old")).expected_release == 2


@pytest.mark.parametrize(("restores", "is_refused"), [(1, True), (0, False)])
def test_a_saved_plan_does_not_bring_back_a_secret_that_was_reverted_after_it(
    home: Path, restores: int, *, is_refused: bool
) -> None:
    text = "services: {web: {image: 'web:1', secrets: [pw]}}\nsecrets: {pw: {external: true}}\n"
    base, mine = (loaded(home, one).app for one in (text, text.replace("web:1", "web:2")))
    now = Seen(3, base, releases=(a_release_view(3, restores=restores, parts=("secret pw",)),))
    request = ApplyRequest(spec=to_message(mine, types_pb2.AppSpec), expected_release=2)
    refusal = pytest.raises(Conflict, match="both change secret pw")
    with refusal if is_refused else nullcontext():
        assert _merged_request(request, Seen(2, base), now, Conflict("old")).expected_release == 3


@pytest.mark.parametrize(("oldest", "is_refused"), [(3, False), (4, True)])
def test_a_saved_plan_needs_all_releases_after_it(
    home: Path, oldest: int, *, is_refused: bool
) -> None:
    base, mine = (loaded(home, f"services: {{web: {{image: 'web:{tag}'}}}}").app for tag in "12")
    views = (a_release_view(number, parts=("other",)) for number in range(22, oldest - 1, -1))
    now = Seen(22, base, releases=tuple(views))
    request = ApplyRequest(spec=to_message(mine, types_pb2.AppSpec), expected_release=2)
    refusal = pytest.raises(Conflict, match="at release 22, too far from 2 to compare them")
    with refusal if is_refused else nullcontext():
        assert _merged_request(request, Seen(2, base), now, Conflict("old")).expected_release == 22


def test_a_name_that_a_tool_has_shared_from_the_start_stays(tmp_path: Path, capsys) -> None:
    shares = "new: {networks: {default: {aliases: [database]}}, "
    text = MOVES.replace(', links: ["TO:database"]', "").replace("new: {", shares)
    before, after = loaded(tmp_path, text, "tools").app, loaded(tmp_path, text)
    assert with_other_services(Seen(1, before), after.app, after, keep=False) == before
    assert capsys.readouterr().err.splitlines()[0] == (
        "warning: the name database leads to new, and also to old because dump links it: names "
        "apply to all services of a network"
    )


@pytest.mark.parametrize(("status", "is_refused"), [("failed", True), ("done", False)])
def test_a_saved_plan_does_not_run_a_tool_again_that_has_failed_after_it(
    home: Path, status: str, *, is_refused: bool
) -> None:
    texts = FOLLOWS, FOLLOWS.replace("content: a", "content: b")
    base, mine = (loaded(home, text).app for text in texts)
    newest = a_release_view(number=2, status=status, current=True, parts=("seed", "wipe"))
    now = Seen(2, loaded(home, FOLLOWS, "tools").app, (ended("wipe"), failed("seed")), (newest,))
    request = ApplyRequest(spec=to_message(mine, types_pb2.AppSpec), expected_release=1)
    refusal = pytest.raises(Conflict, match="this one would now run seed again")
    with refusal if is_refused else nullcontext():
        assert _merged_request(request, Seen(1, base), now, Conflict("old")).expected_release == 2
