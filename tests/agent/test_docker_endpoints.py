import pytest

from agent.runtime.containers.observed import addresses_of


@pytest.mark.parametrize("settings", [None, {}, {"Networks": None}, {"Networks": {}}])
def test_a_container_without_networks_has_no_address(settings):
    listed = {"HostConfig": {"NetworkMode": "none"}, "NetworkSettings": settings}
    assert addresses_of(listed) == []
