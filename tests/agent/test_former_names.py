"""A renamed node continues with the data of its volumes, or its tasks wait."""

from dataclasses import replace
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner, volume_labels
from agent.runtime.containers.volume_places import NOT_PRUNED
from tests.agent.test_volume_options import PLAIN, Kept, nfs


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
