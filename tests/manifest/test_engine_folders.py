"""A backup of the engine's folder of volumes lacks the data of stopped services."""

import pytest

from tests.manifest.loading import loaded


def warnings(folder, *sources):
    binds = [f"{source}:/to{number}:ro" for number, source in enumerate(sources)]
    text = f"name: shop\nservices:\n  backup: {{image: i, volumes: {binds}}}\n"
    return [one.message for one in loaded(folder, text).warnings]


@pytest.mark.parametrize("source", ["/var/lib/docker/volumes", "/var/lib/docker/volumes/"])
def test_a_bind_of_that_folder_is_warned_of(tmp_path, source):
    fact = "volumes that Orb has created look empty in /var/lib/docker/volumes"
    assert warnings(tmp_path, "/etc", source) == [f"{fact} while no container uses them"]


@pytest.mark.parametrize(
    "sources",
    [
        ["/var/lib/docker/volumes", "/var/lib/docker/orb-volumes"],
        ["/var/lib/docker/volumes", "/"],
        ["/var/lib/docker"],
        ["/var/lib/docker/volumes/shop_data/_data"],
    ],
)
def test_binds_that_reach_the_data_are_not(tmp_path, sources):
    assert warnings(tmp_path, *sources) == []
