"""A service that is to stay as it runs keeps its own files, and keeps running."""

from dataclasses import replace

import pytest
import yaml

from cli.apply_arguments import selected
from cli.apply_release import Seen, with_other_services
from cli.attached_files import refuse_taken_names, with_known_names
from cli.kept_services import notes_on_others, with_kept
from orb.contents import FileKind
from orb.errors import InvalidInput
from tests.cli.fake_control import a_service_view
from tests.cli.test_keeping import loaded, with_secret

CHECKED = {"healthcheck": {"test": "pg_isready"}}
JOB = {"deploy": {"mode": "replicated-job"}}


def app(folder, content, name="ca", **services):
    services = {key: {"image": "app", **one} for key, one in services.items()}
    configs = {name: {"content": content}}
    return loaded(
        folder, yaml.safe_dump({"name": "shop", "services": services, "configs": configs})
    )


def only_web(before, after, running=1, **counts):
    views = [a_service_view(one.name, running=running, **counts) for one in before.services]
    chosen = selected(after, ("web",), with_needs=False)
    return with_other_services(
        Seen(1, before, tuple(views)), chosen.app, chosen, keep=False, only=True
    )


def sharing(folder, content, more):
    return app(folder, content, web={"configs": ["ca"]}, db={"configs": ["ca"], **more})


@pytest.mark.parametrize("running", [0, 1], ids=["without replicas", "running"])
def test_a_database_that_is_never_restarted_is_no_tool(tmp_path, running):
    before, after = (sharing(tmp_path, one, {"restart": "no", **CHECKED}) for one in "ab")
    assert [one.name for one in only_web(before.app, after, running, desired=running).services] == [
        "db",
        "web",
    ]


@pytest.mark.parametrize("work", [{"restart": "no"}, JOB])
def test_work_that_runs_is_not_cut_short(tmp_path, work):
    before, after = (sharing(tmp_path, one, work) for one in "ab")
    with pytest.raises(InvalidInput, match="db still runs"):
        only_web(before.app, after)


def test_nor_is_a_migration_that_another_service_waits_for(tmp_path):
    both = {"web": {"configs": ["ca"]}, "db": {"configs": ["ca"], **JOB}}
    before, after = (app(tmp_path, one, api={"depends_on": ["db"]}, **both) for one in "ab")
    with pytest.raises(InvalidInput, match="db still runs"):
        only_web(before.app, after)


def at(name, target="/etc/own"):
    return {"configs": [{"source": name, "target": target}]}


def test_a_new_config_does_not_replace_a_file_of_its_name(tmp_path):
    before = app(tmp_path, "a", db=at("ca")).app
    with pytest.raises(InvalidInput, match="db already has a different config named ca"):
        only_web(before, app(tmp_path, "b", web=at("ca"), db={}))
    assert only_web(before, app(tmp_path, "b", web=at("ca"), db=at("ca"))).configs != before.configs


def test_a_sent_file_does_not_take_the_former_name_of_another(tmp_path):
    before = app(tmp_path, "a", web=at("ca"), db={}).app
    db, web = app(tmp_path, "b", db=at("ca")).app, app(tmp_path, "c", "ca-2", web=at("ca-2")).app
    both = replace(db, services=db.services + web.services, configs=db.configs + web.configs)
    named = with_known_names(both, before, {(FileKind.CONFIG, "ca"), (FileKind.CONFIG, "ca-2")})
    assert [one.task.container.files[0].name for one in named.services] == ["ca-2", "ca"]


def test_nor_that_of_a_file_which_is_gone(tmp_path):
    before = app(tmp_path, "a", web=at("ca"), db={}).app
    after = app(tmp_path, "b", web={}, db=at("ca")).app
    named = with_known_names(after, before, {(FileKind.CONFIG, "ca")})
    assert [one.name for one in named.configs] == ["ca-2"]


@pytest.mark.parametrize(
    ("content", "told"),
    [
        ("a", ": not changed in the cluster"),
        ("b", ", but it is replaced: it shares a volume, network, config or secret that changes"),
    ],
)
def test_the_note_on_an_unselected_service_says_whether_it_is_replaced(tmp_path, content, told):
    before, after = (sharing(tmp_path, one, {"restart": "always"}).app for one in ("a", content))
    notes = notes_on_others(before, after, {"db"}, keep=False)
    assert list(notes) == [f"no enabled profile selects db{told}"]


def test_running_work_that_the_manifest_removes_is_no_obstacle(tmp_path):
    before = sharing(tmp_path, "a", JOB).app
    after = app(tmp_path, "b", web={"configs": ["ca"]}, tool={"profiles": ["tools"]})
    seen = Seen(1, before, (a_service_view("db", running=1),))
    whole = with_other_services(seen, after.app, after, keep=False)
    assert [one.name for one in whole.services] == ["web"]


def test_a_name_that_both_had_is_refused_if_the_manifest_gives_the_other_its_own(tmp_path):
    before = app(tmp_path, "a", web=at("ca"), db=at("ca")).app
    after = app(tmp_path, "b", web=at("ca")).app
    declared = app(tmp_path, "a", "ca-2", db=at("ca-2")).app
    with pytest.raises(InvalidInput, match="db already has a different config named ca"):
        refuse_taken_names(before, after, with_kept(after, before), declared)


@pytest.mark.parametrize(
    ("db", "counts", "why"),
    [
        ({"restart": "no", **CHECKED}, {"desired": 1}, "db is starting or has failed"),
        (JOB, {"desired": 10, "completed": 4}, "db still runs"),
    ],
)
def test_nothing_is_guessed_while_no_replica_runs(tmp_path, db, counts, why):
    before, after = (sharing(tmp_path, one, db) for one in "ab")
    with pytest.raises(InvalidInput, match=why):
        only_web(before.app, after, 0, **counts)


def test_a_service_may_begin_to_share_a_stored_secret(tmp_path):
    def using(name):
        services = {name: {"image": "app", "secrets": ["token"]}}
        secrets = {"token": {"external": True}}
        text = yaml.safe_dump({"name": "shop", "services": services, "secrets": secrets})
        return loaded(tmp_path, text)

    before, after = with_secret(using("admin").app, "sha256:" + "a" * 64), using("web")
    whole = with_other_services(Seen(1, before), after.app, after, keep=True)
    assert [one.name for one in whole.services] == ["admin", "web"]


@pytest.mark.parametrize("more", [at("ca"), {}], ids=["changed too", "unchanged"])
def test_a_finished_tool_does_not_run_again_for_another_finished_one(tmp_path, more):
    waits = {"depends_on": {"restore": {"condition": "service_completed_successfully"}}}
    tools = {"restore": {**JOB, **at("ca")}, "analyze": {**JOB, **waits, **more}}
    before, after = app(tmp_path, "a", web=at("ca"), **tools), app(tmp_path, "b", web=at("ca"))
    whole = only_web(before.app, after, 0, desired=1, completed=1)
    assert [one.name for one in whole.services] == ["web"]


def test_a_failed_tool_does_not_run_again_for_one_that_is_left_out(tmp_path):
    tools = {
        "restore": {**JOB, **at("ca")},
        "analyze": {**JOB, "depends_on": ["restore"], **at("ca")},
    }
    before, after = app(tmp_path, "a", web=at("ca"), **tools), app(tmp_path, "b", web=at("ca"))
    whole = only_web(before.app, after, 0, desired=1, failed=1)
    assert [one.name for one in whole.services] == ["web"]


FOLLOWS = {"depends_on": {"web": {"condition": "service_started", "restart": True}}}


def test_an_unnamed_step_that_restarts_with_the_named_service_stays(tmp_path):
    before, after = (app(tmp_path, one, web=at("ca"), warm={**JOB, **FOLLOWS}) for one in "ab")
    whole = only_web(before.app, after, 0, desired=1, completed=1)
    assert [one.name for one in whole.services] == ["warm", "web"]


def test_the_note_names_an_unselected_service_that_restarts_with_a_dependency(tmp_path):
    before, after = (app(tmp_path, one, web=at("ca"), db=FOLLOWS).app for one in "ab")
    why = "it starts again: it has `restart: true` for a dependency that changes"
    notes = notes_on_others(before, after, {"db"}, keep=False)
    assert list(notes) == [f"no enabled profile selects db, but {why}"]


def stored(folder, name, **db):
    services = {"web": {"image": "app", "secrets": ["token"]}}
    services["db"] = {"image": "app", "secrets": ["token"], **db}
    secrets = {"token": {"external": True, "name": name}, "old": {"external": True, "name": "v1"}}
    text = yaml.safe_dump({"name": "shop", "services": services, "secrets": secrets})
    return loaded(folder, text)


def as_on_servers(folder, **db):
    return with_secret(stored(folder, "v1", **db).app, "sha256:" + "a" * 64)


def test_another_stored_secret_does_not_cut_a_job_short(tmp_path):
    before = as_on_servers(tmp_path, **JOB)
    with pytest.raises(InvalidInput, match="db still runs"):
        only_web(before, stored(tmp_path, "v2", **JOB))
    assert len(only_web(before, stored(tmp_path, "v1", **JOB)).services) == 2


def test_the_note_names_an_unselected_service_that_gets_another_stored_secret(tmp_path):
    notes = notes_on_others(as_on_servers(tmp_path), stored(tmp_path, "v2").app, {"db"}, keep=False)
    assert list(notes) == ["no enabled profile selects db, but it gets another stored secret"]


def test_a_service_that_the_manifest_leaves_at_a_stored_secret_gets_no_other(tmp_path):
    before, pinned = as_on_servers(tmp_path), [{"source": "old", "target": "token"}]
    with pytest.raises(InvalidInput, match="db already has a different secret named token"):
        only_web(before, stored(tmp_path, "v2", secrets=pinned))
    assert len(only_web(before, stored(tmp_path, "v2")).services) == 2


def test_a_finished_tool_does_not_run_again_for_one_that_has_failed(tmp_path):
    tools = {"restore": {**JOB, **at("ca")}, "verify": {**JOB, "depends_on": ["restore"]}}
    before, after = app(tmp_path, "a", web=at("ca"), **tools), app(tmp_path, "b", web=at("ca"))
    views = (
        a_service_view("restore", running=0, desired=1, completed=1),
        a_service_view("verify", running=0, desired=1, failed=1),
    )
    whole = with_other_services(Seen(1, before.app, views), after.app, after, keep=True)
    assert [one.name for one in whole.services] == ["web"]


def test_an_unchanged_seed_of_the_manifest_stays_or_the_next_apply_would_run_it(tmp_path):
    tools = {"migrate": {**JOB, **at("ca")}, "seed": {**JOB, "depends_on": ["migrate"]}}
    before, after = (app(tmp_path, one, web=at("ca"), **tools) for one in "ab")
    whole = only_web(before.app, after, 0, desired=1, completed=1)
    assert [one.name for one in whole.services] == ["migrate", "seed", "web"]


def test_a_kept_step_that_restarts_with_the_named_service_stays_without_its_manifest(tmp_path):
    before = app(tmp_path, "a", web=at("ca"), warm={**JOB, **FOLLOWS}).app
    whole = only_web(before, app(tmp_path, "b", web=at("ca")), 0, desired=1, completed=1)
    assert [one.name for one in whole.services] == ["warm", "web"]


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_note_names_an_unnamed_service_that_is_replaced(tmp_path, capsys, is_shared):
    db = at("ca") if is_shared else {}
    before, after = (app(tmp_path, one, web=at("ca"), db=db) for one in "ab")
    only_web(before.app, after)
    why = "it is replaced: it shares a volume, network, config or secret that changes"
    assert capsys.readouterr().err == f"db was not applied, but {why}\n" * is_shared
