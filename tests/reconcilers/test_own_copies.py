"""Replicas return to their own copies of a volume that a single replica shares."""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from controlplane.scheduler import schedule
from controlplane.state import indexes, last_uses
from controlplane.state.commands import ApplyApp, DeleteApp
from controlplane.state.last_uses import LAST_USES_RULES
from controlplane.state.own_commands import SetRules
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import Availability
from tests.manifest.loading import loaded
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.test_renamed_and_shared import APART, DONE, FILES, ROWS, Shop
from tests.reconcilers.unnamed_volumes import service

NEW = "new:/new"
DB, WEB = service(volumes=[ROWS, FILES]), service(replicas=3, volumes=[FILES])
GLOBAL = service(volumes=[FILES], deploy={"mode": "global"})


@pytest.fixture
def shop(tmp_path: Path) -> Shop:
    shop = Shop(tmp_path)
    shop.release_of(db=DB, web=WEB)
    return shop


def delete(shop: Shop) -> None:
    shop.do(DeleteApp(app=SHOP))
    shop.wait()


def test_after_the_undo_of_a_new_volume_key(shop: Shop) -> None:
    shop.change("web", [NEW], [ROWS, NEW])
    assert shop.users("web") == [["n1"]] * 3
    shop.undo()
    assert (shop.users("web"), shop.release()) == (APART, (4, DONE, ""))


@pytest.mark.parametrize(("image", "name"), [("crash:1", "web"), ("plain:1", "site")])
def test_after_scaling_down_and_a_rename(shop: Shop, image: str, name: str) -> None:
    shop.release_of(db=DB, web=service(volumes=[FILES]))
    shop.release_of(db=DB, site=service(image, volumes=[FILES]))
    shop.wait()
    shop.change(name, [FILES], [ROWS, FILES])
    assert (shop.users(name), shop.release()[1]) == (APART, DONE)


def test_after_a_deletion_with_the_data_of_their_sidecars(shop: Shop) -> None:
    side = service(replicas=3, volumes=["logs:/logs"], network_mode="service:web")
    shop.release_of(db=DB, web=WEB, side=side)
    delete(shop)
    shop.release_of(db=DB, web=WEB, side=side)
    assert (shop.users("web"), shop.users("side"), shop.release()[1]) == (APART, APART, DONE)


def test_after_a_deletion_that_is_the_first_change_since_an_upgrade(tmp_path: Path) -> None:
    shop = Shop(tmp_path, rules=LAST_USES_RULES - 1)
    shop.release_of(db=DB, web=WEB)
    shop.do(SetRules(rules=LAST_USES_RULES))
    delete(shop)
    shop.release_of(db=DB, web=WEB)
    assert (shop.users("web"), shop.release()[1]) == (APART, DONE)


def test_though_replicas_with_their_numbers_have_used_the_shared_copy(shop: Shop) -> None:
    shop.release_of(db=DB, web=WEB, backup=WEB)
    shop.release_of(db=DB, web=service("plain:2", 3, volumes=[FILES]), backup=WEB)
    delete(shop)
    shop.release_of(db=DB, web=WEB, backup=WEB)
    assert (shop.users("web"), shop.release()[1]) == (APART, DONE)


def test_they_do_not_return_with_an_empty_copy_of_another_shared_volume(shop: Shop) -> None:
    delete(shop)
    shop.change("web", [FILES, ROWS], [ROWS, FILES])
    why = sorted(schedule(shop.state, shop.now).pending.values())
    assert [each.partition(". ")[0] for each in why] == [
        "its volume rows would be empty on n2: that data is on n1",
        "its volume rows would be empty on n3: that data is on n1",
    ]


def test_a_service_that_is_added_later_does_not_get_them(shop: Shop) -> None:
    shop.release_of(db=DB)
    shop.release_of(db=DB, site=WEB)
    assert shop.users("site") == [["n1"]] * 3


def test_a_release_warns_once_of_a_volume_that_only_some_replicas_share(tmp_path: Path) -> None:
    shop, db = Shop(tmp_path), service(volumes=[ROWS, NEW])
    told = [
        shop.release_of(db=db, web=service(image, 3, volumes=[FILES, f"{NEW}:ro"]))
        for image in ("plain:1", "plain:2")
    ]
    warning = (
        "warning: the replicas of web stay with their data on 3 nodes, so only those beside db "
        "share new with it: the others have their own. Use a volume that all nodes reach, such as "
        "NFS"
    )
    assert (told, shop.users("web"), shop.release()[1]) == ([[warning], []], APART, DONE)


def test_no_warning_if_each_replica_has_a_counterpart(tmp_path: Path) -> None:
    assert Shop(tmp_path).release_of(db=service(volumes=[ROWS]), web=WEB, backup=WEB) == []


def test_though_a_service_after_them_has_used_the_shared_copy_last(shop: Shop) -> None:
    shop.release_of(db=DB, web=WEB, worker=WEB)
    shop.release_of(db=DB, web=service(replicas=3, volumes=[NEW]), worker=WEB)
    shop.undo()
    assert (shop.users("web"), shop.release()[1]) == (APART, DONE)
    delete(shop)
    shop.release_of(db=DB, web=WEB, worker=WEB)
    assert (shop.users("web"), shop.release()[1]) == (APART, DONE)


def test_after_their_counterparts_were_scaled_away_and_a_deletion(tmp_path: Path) -> None:
    shop, worker = Shop(tmp_path), service(volumes=[FILES])
    shop.release_of(web=WEB, worker=WEB)
    shop.release_of(web=WEB, worker=worker)
    delete(shop)
    shop.release_of(web=WEB, worker=worker)
    assert (shop.users("web"), shop.release()[1]) == (APART, DONE)


@pytest.mark.parametrize(("own", "shared"), [([FILES], FILES), ([FILES, NEW], NEW)])
def test_if_the_sharing_begins_after_a_deletion(
    tmp_path: Path, own: list[str], shared: str
) -> None:
    shop = Shop(tmp_path)
    delete(shop)
    web = service(replicas=3, volumes=own, depends_on=["db"])
    told = shop.release_of(db=service(volumes=[ROWS, shared]), web=web)
    assert [line.partition(",")[0] for line in told] == [
        "warning: the replicas of web stay with their data on 3 nodes"
    ]
    assert (shop.users("web"), shop.release()[1]) == (APART, DONE)


def test_replicas_stay_with_their_sidecars_if_they_get_only_a_shared_volume(tmp_path: Path) -> None:
    shop, db = Shop(tmp_path), service(volumes=[ROWS])
    side = service(replicas=3, volumes=["logs:/logs"], network_mode="service:web")
    shop.release_of(db=db, web=WEB, side=side)
    shop.release_of(db=db, web=service(replicas=3, volumes=[ROWS]), side=side)
    assert [[shop.where(f"{name}/{n}") for n in (1, 2, 3)] for name in ("web", "side")] == [
        APART,
        APART,
    ]


def test_a_single_replica_does_not_take_the_copy_of_another_number(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.release_of(web=WEB, db=service(volumes=[FILES]))
    shop.set_availability("n1", Availability.CORDONED)
    shop.change("web", [NEW], [NEW])
    shop.set_availability("n1", Availability.ACTIVE)
    before = shop.living()
    shop.change("web", [FILES], [FILES, NEW])
    assert [one for one in shop.living() if one.startswith("db")] == before[:1]


def test_replicas_on_one_node_return_there_though_their_counterparts_are_apart(shop: Shop) -> None:
    db, new = service(volumes=[ROWS]), service(replicas=3, volumes=[NEW])
    shop.release_of(db=DB, web=WEB, worker=WEB)
    shop.release_of(db=db, web=WEB, worker=WEB)
    shop.release_of(db=db, web=new, worker=new)
    shop.undo()
    assert (shop.users("web"), shop.users("worker")) == (APART, [["n1"]] * 3)


def test_the_copies_of_another_app_do_not_push_out_the_records_of_last_uses(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(last_uses, "USES_MAX", 6)
    delete(shop)
    for image in ("plain:1", "plain:2"):
        services = {"many": service(image, 9, volumes=[FILES])}
        text = yaml.safe_dump({"name": "big", "services": services, "volumes": {"files": {}}})
        shop.do(ApplyApp(environment="default", spec=loaded(shop.folder, text).app))
        shop.wait()
    assert last_uses.node_with(shop.state, "default.shop.rows/1") == "n1"
    shop.release_of(db=DB, web=WEB)
    assert (shop.users("web"), shop.release()[1]) == (APART, DONE)


@pytest.mark.parametrize(("own", "of_db"), [([FILES], [ROWS, FILES]), ([ROWS, FILES], [ROWS])])
def test_a_rename_to_a_former_name_keeps_the_newer_data(
    tmp_path: Path, own: list[str], of_db: list[str]
) -> None:
    shop = Shop(tmp_path)
    shop.change("web", [ROWS], [ROWS])
    shop.release_of(db=service(volumes=[ROWS]))
    shop.change("site", own, of_db)
    assert shop.users("site") == [["n1"]] * 3
    shop.change("web", own, of_db)
    assert (shop.users("web"), shop.release()[1]) == ([["n1"]] * 3, DONE)


def waiting(shop: Shop) -> list[str]:
    return sorted(why.partition(". ")[0] for why in schedule(shop.state, shop.now).pending.values())


@pytest.fixture
def short(tmp_path: Path) -> Shop:
    """`web` got the rows of `db` while it had one replica, and has three again."""
    shop = Shop(tmp_path)
    shop.release_of(db=service(volumes=[ROWS]), web=service(volumes=[FILES]))
    shop.release_of(db=service(volumes=[ROWS]), web=service(volumes=[FILES, ROWS]))
    shop.change("web", [FILES, ROWS], [ROWS])
    return shop


def test_nor_if_their_service_got_that_volume_while_they_were_scaled_away(short: Shop) -> None:
    assert waiting(short) == [
        "its volume rows would be empty on n2: that data is on n1",
        "its volume rows would be empty on n3: that data is on n1",
    ]


def test_nor_in_the_rollback_of_a_release_that_adds_both(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.release_of(db=service(volumes=[ROWS]), web=service(volumes=[FILES]))
    shop.change("web", [FILES, ROWS], [ROWS])
    shop.run(800, 100_000)
    nodes = shop.state.nodes.values()
    holders = [node.name for node in nodes if "default.shop.rows" in node.facts.volumes]
    assert (holders, shop.release()) == (["n1"], (4, DONE, ""))


@pytest.mark.parametrize("after_deletion", [False, True])
def test_another_key_for_their_own_volume_lets_them_share_it(
    short: Shop, *, after_deletion: bool
) -> None:
    if after_deletion:
        short.change("web", [FILES], [ROWS])
        delete(short)
        short.change("web", [FILES, ROWS], [ROWS])
    short.change("web", [NEW, ROWS], [ROWS])
    assert (short.users("web"), short.release()[1]) == ([["n1"]] * 3, DONE)
    short.change("web", [FILES], [ROWS])
    assert (short.users("web"), short.release()[1]) == (APART, DONE)


def test_scaling_up_warns_that_they_get_own_copies_of_a_new_shared_volume(tmp_path: Path) -> None:
    shop, db = Shop(tmp_path), service(volumes=[ROWS, NEW])
    shop.release_of(db=service(volumes=[ROWS]), web=service(volumes=[FILES]))
    shop.release_of(db=db, web=service(volumes=[FILES, NEW]))
    warnings = shop.release_of(db=db, web=service(replicas=3, volumes=[FILES, NEW]))
    assert shop.users("web") == APART
    assert (
        "warning: the replicas of web stay with their data on 3 nodes, so only those beside db "
        "share new with it: the others have their own. Use a volume that all nodes reach, such as "
        "NFS"
    ) in warnings


def test_none_creates_a_volume_that_those_beside_it_have_on_another_node(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.release_of(db=service(volumes=[FILES]), web=WEB)
    shop.set_availability("n1", Availability.CORDONED)
    shop.change("web", [NEW], [NEW], "crash:1")
    shop.set_availability("n1", Availability.ACTIVE)
    shop.change("web", [NEW], [NEW, FILES])
    shop.run(800, 100_000)
    nodes = shop.state.nodes.values()
    holders = [node.name for node in nodes if "default.shop.new" in node.facts.volumes]
    assert (holders, shop.users("web")) == (["n2"], APART)


@pytest.mark.parametrize("image", ["plain:1", "crash:1"], ids=["undo", "rollback"])
def test_they_keep_their_own_copies_if_that_key_is_taken_back(short: Shop, image: str) -> None:
    short.change("web", [NEW, ROWS], [ROWS], image)
    if image == "plain:1":
        short.undo()
    short.run(800, 100_000)
    short.change("web", [FILES], [ROWS])
    assert (short.users("web"), short.release()[1]) == (APART, DONE)


def test_though_the_shared_copy_was_used_last_before_they_got_another_key(shop: Shop) -> None:
    db, new = service(volumes=[ROWS]), service(replicas=3, volumes=[NEW])
    shop.release_of(db=DB, web=WEB, worker=WEB)
    shop.release_of(db=DB, web=service(volumes=[FILES]), worker=WEB)
    shop.release_of(db=db, web=service(volumes=[FILES]), worker=WEB)
    shop.release_of(db=db, web=service(volumes=[NEW]), worker=new)
    shop.release_of(db=db, web=new, worker=new)
    shop.release_of(db=db, web=WEB, worker=new)
    assert (shop.users("web"), shop.release()) == (APART, (8, DONE, ""))


def test_after_their_service_was_global(shop: Shop) -> None:
    shop.release_of(db=DB, web=GLOBAL)
    shop.undo()
    shop.change("web", [FILES], [ROWS, FILES], "plain:2")
    assert (shop.users("web"), shop.release()) == (APART, (5, DONE, ""))


def test_a_drained_node_keeps_its_number_if_the_service_returns_as_global(shop: Shop) -> None:
    delete(shop)
    shop.set_availability("n1", Availability.DRAINING)
    shop.release_of(web=GLOBAL)
    shop.set_availability("n1", Availability.ACTIVE)
    shop.wait()
    assert shop.users("web") == APART


def test_they_go_on_with_the_copies_that_they_had_while_it_was_global(shop: Shop) -> None:
    delete(shop)
    without_n1 = {"mode": "global", "placement": {"constraints": ["node.hostname != n1"]}}
    shop.release_of(web=service(deploy=without_n1))
    shop.release_of(web=GLOBAL)
    before = shop.users("web")
    shop.release_of(web=service("plain:2", 3, volumes=[FILES]))
    assert (before, shop.users("web")) == ([["n2"], ["n3"], ["n1"]],) * 2
    assert shop.release() == (3, DONE, "")


def test_an_old_task_stays_if_its_successor_would_wait_for_its_own_copy(
    shop: Shop, tmp_path: Path
) -> None:
    shop.change("web", [NEW], [ROWS, NEW])
    services = {"db": service(volumes=[ROWS]), "web": WEB}
    text = yaml.safe_dump(
        {"name": "shop", "services": services, "volumes": {"files": {}, "rows": {}}}
    )
    shop.do(ApplyApp(environment="default", spec=loaded(tmp_path, text).app))
    third = shop.state.replicas[ReplicaKey(*SHOP, "web", 3)]
    indexes.put_replica(shop.state, replace(third, home=NodeName("n1")))  # a wrong home
    shop.wait()
    shop.wait()
    assert shop.living()[1:] == [
        "web/1@n1 r4 RUNNING",
        "web/2@n2 r4 RUNNING",
        "web/3@n1 r3 RUNNING",
    ]


def test_after_they_have_only_waited_beside_a_user_of_their_external_volume(shop: Shop) -> None:
    archive, logs = "archive:/archive", "logs:/logs"
    db, web = service(volumes=[archive]), service(replicas=3, volumes=[archive, FILES])
    apart = {"replicas": 3, "placement": {"constraints": ["node.hostname != n1"]}}
    shop.release_of(web=web, worker=service(volumes=[logs], deploy=apart))
    delete(shop)
    shop.release_of(db=db, web=service(replicas=3, volumes=[archive, logs]))
    assert shop.users("web") == [["-"]] * 3
    shop.release_of(db=db, web=web)
    assert (shop.users("web"), shop.release()) == (APART, (2, DONE, ""))


def test_an_older_task_does_not_return_to_a_former_copy_of_an_external_volume(shop: Shop) -> None:
    archive = "archive:/archive"
    db = service(volumes=[archive])
    shop.release_of(web=service(replicas=3, volumes=[archive, FILES]))
    delete(shop)
    shop.release_of(db=db, web=service(replicas=3, volumes=[archive]))
    shop.release_of(db=db, web=service(volumes=[archive]))
    shop.release_of(db=db, web=service(replicas=3, volumes=[archive, FILES]))
    shop.release_of(db=db, web=service("plain:2", 3, volumes=[archive, FILES]))
    assert shop.users("web") == [["n1"], ["-"], ["-"]]
    shop.release_of(db=db, web=service("plain:2", 3, volumes=[archive, NEW]))
    assert (shop.users("web"), shop.release()) == ([["n1"]] * 3, (5, DONE, ""))
