"""A long commit message does not fail the release that it describes."""

import pytest

from orb.cluster import REASON_CHARACTERS_MAX
from tests.cli.fake_control import a_service_view


@pytest.mark.parametrize(("more", "end"), [(0, "ä"), (1, "…")])
def test_a_message_is_cut_to_what_the_servers_store(orbctl, cluster, more, end):
    cluster.services = [a_service_view()]
    orbctl("scale", "-d", "web=2", "-m", "ä" * (REASON_CHARACTERS_MAX + more))
    sent = [request.reason for request in cluster.asked("Scale")]
    assert sent == ["ä" * (REASON_CHARACTERS_MAX - 1) + end]
