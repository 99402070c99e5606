"""A renamed node continues with the data of its volumes, or its tasks wait."""

from asyncio import run
from dataclasses import replace
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner, volume_labels
from agent.runtime.containers.volume_places import NOT_PRUNED
from agent.runtime.containers.volumes import Volumes
from orb.ids import ReplicaKey
from orb.volumes import VOLUMES_FOLDER
from tests.agent.builders import an_assignment
from tests.agent.test_volume_options import PLAIN, Kept, nfs
from tests.factories import a_task_spec, a_volume

ALIKE = (("shop", "db-data"), ("shop-db", "data"))
"""Two apps and their volumes, which have the same usual name."""


def with_older_volume(root: Path, driver: str = "local", options: object = None) -> Kept:
    """An engine with a volume of n1 that has no folder of ours."""
    engine, owner = Kept(root), Owner("cluster", "n1")
    name = owner.volume("default", "shop", "data")
    engine._keep(name, driver, options, volume_labels(owner, "default", "shop", "data"))
    (root / "volumes.json").write_text(f'{{"{name}":"default.shop.data"}}')
    return engine


def written(engine: Kept, node: str) -> Path:
    folder = Path(engine.start(PLAIN, node)["Options"]["device"])
    (folder / "rows").touch()
    return folder


@pytest.mark.parametrize(("driver", "options"), [("", None), ("", NOT_PRUNED), ("cloud", None)])
def test_a_volume_without_a_folder_keeps_its_name(tmp_path: Path, driver, options) -> None:
    engine = with_older_volume(tmp_path, driver or "local", options)
    (older,) = engine.there.values()
    for node in ("db1", "db2", "n1"):
        assert engine.start(replace(PLAIN, driver=driver), node) == older


def test_no_empty_volume_replaces_one_that_was_pruned_meanwhile(tmp_path: Path) -> None:
    engine = with_older_volume(tmp_path)
    engine.there.clear()
    with pytest.raises(RuntimeFailure, match="was called orb-cluste-n1-default-shop-data before"):
        engine.start(PLAIN, "db1")


def test_a_task_waits_while_its_folder_has_a_wrong_name(tmp_path: Path) -> None:
    engine = Kept(tmp_path)
    folder = written(engine, "n1")
    wrong = folder.rename(folder.with_name("typo"))
    with pytest.raises(RuntimeFailure, match="it has got a wrong one") as caught:
        engine.start(PLAIN, "db1")
    assert caught.value.temporary
    right = wrong.rename(folder.with_name(folder.name.replace("n1", "db1")))
    assert written(engine, "db1") == right


def test_a_node_that_gets_its_name_back_says_where_the_data_is(tmp_path: Path) -> None:
    engine = Kept(tmp_path)
    first = written(engine, "n1")
    first.rename(first.with_name(first.name.replace("n1", "db1")))
    second = written(engine, "db1")
    with pytest.raises(RuntimeFailure, match=f"mv -T {second} {first}"):
        engine.start(PLAIN, "n1")


@pytest.mark.parametrize("name", ["", "shared"])
def test_new_options_take_effect_after_a_rename(tmp_path: Path, name: str) -> None:
    engine = with_older_volume(tmp_path, options=nfs("10.0.0.5").driver_opts)
    for node, address in (("n1", "10.0.0.5"), ("db1", "10.0.0.6")):
        volume = replace(nfs(address), outside_name=name)
        assert engine.start(volume, node)["Options"] == volume.driver_opts


def used(engine: Kept, node: str, app: str, volume: str) -> str:
    """Prepare a task of the app; returns the engine's name of its volume."""
    volumes = Volumes(engine, Owner("cluster", node), engine.root / "volumes.json")
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(volume),)))
    task = run(volumes.have(replace(task, replica=ReplicaKey("default", app, "db", 1))))
    return volumes.of(task.replica.owner.owner).name(volume)


def writers(engine: Kept, node: str, app: str, volume: str) -> list[str]:
    """Let the app write to its volume; returns the apps that have done so before."""
    folder = engine.root / VOLUMES_FOLDER / used(engine, node, app, volume)
    before = [one.name for one in folder.iterdir()]
    (folder / app).touch()
    return before


def rename_folders(engine: Kept, old: str, new: str) -> list[Path]:
    """As docs/install.md says."""
    folders = list((engine.root / VOLUMES_FOLDER).glob(f"orb-??????-{old}-*"))
    return [one.rename(one.with_name(one.name.replace(old, new, 1))) for one in folders]


@pytest.mark.parametrize("is_pruned", [False, True])
@pytest.mark.parametrize("order", [ALIKE, ALIKE[::-1]])
def test_apps_with_one_usual_name_keep_their_own_data(tmp_path: Path, order, is_pruned) -> None:
    engine = Kept(tmp_path)
    assert [writers(engine, "n1", *one) for one in ALIKE] == [[], []]
    for old, new in (("n1", "db1"), ("db1", "db2"), ("db2", "n1")):
        rename_folders(engine, old, new)
        if is_pruned:
            engine.there.clear()
        assert [writers(engine, new, *one) for one in order] == [[app] for app, _ in order]


def test_a_new_app_does_not_get_the_renamed_folder_of_another(tmp_path: Path) -> None:
    engine = Kept(tmp_path)
    writers(engine, "n1", *ALIKE[0])
    rename_folders(engine, "n1", "db1")
    assert [writers(engine, "db1", *one) for one in ALIKE[::-1]] == [[], ["shop"]]


@pytest.mark.parametrize("order", [ALIKE, ALIKE[::-1]])
def test_apps_that_an_older_agent_let_share_a_volume_both_keep_it(tmp_path: Path, order) -> None:
    engine, owner = Kept(tmp_path), Owner("cluster", "n1")
    name = owner.volume("default", *ALIKE[0])
    engine._keep(name, "local", None, volume_labels(owner, "default", *ALIKE[0]))
    book = f'{{"{name}":"default.shop.db-data","shared by default.shop-db.data":"{name}"}}'
    (tmp_path / "volumes.json").write_text(book)
    assert [used(engine, "db1", *one) for one in order] == [name, name]


@pytest.mark.parametrize(("apps", "is_pruned"), [(ALIKE, False), (ALIKE[:1], True)])
def test_the_name_of_a_node_may_look_like_a_digest(tmp_path: Path, apps, is_pruned) -> None:
    engine, node = Kept(tmp_path), "abcdef0123456789"
    for one in apps:
        writers(engine, node, *one)
    for old, new in ((node, "db1"), ("db1", "db2")):
        rename_folders(engine, old, new)
        if is_pruned:
            engine.there.clear()
        assert [writers(engine, new, *one) for one in apps] == [[app] for app, _ in apps]


def test_a_task_waits_for_the_folder_of_a_shortened_name(tmp_path: Path) -> None:
    engine, volume = Kept(tmp_path), "v" * 240
    writers(engine, "n-1", "shop", volume)
    (wrong,) = rename_folders(engine, "n-1", "db1")
    right = Owner("cluster", "db1").volume("default", "shop", volume)
    with pytest.raises(RuntimeFailure, match=f"{right} was called .* it has got a wrong one"):
        used(engine, "db1", "shop", volume)
    wrong.rename(wrong.with_name(right))
    assert writers(engine, "db1", "shop", volume) == ["shop"]


def test_a_digest_of_another_app_is_no_former_name_of_the_node(tmp_path: Path) -> None:
    """Without a rename: the book is lost, and the volume of the stopped app was pruned."""
    engine = Kept(tmp_path)
    assert [writers(engine, "n1", *one) for one in ALIKE] == [[], []]
    usual, apart = (used(engine, "n1", *one) for one in ALIKE)
    del engine.there[usual]
    (tmp_path / "volumes.json").write_text(f'{{"{apart}":"default.shop-db.data"}}')
    assert [writers(engine, "n1", *one) for one in ALIKE] == [[app] for app, _ in ALIKE]
