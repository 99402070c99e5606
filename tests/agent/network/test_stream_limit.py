"""HAProxy 2.6 has one limit of HTTP/2 streams for clients and replicas, so it keeps its default."""

from dataclasses import replace

import pytest

from agent.network.layout import Machine, layout_of
from agent.network.proxy.config import Setting, config_text
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target

RAISED = [".if version_atleast(2.8)", "tune.h2.fe.max-concurrent-streams 1000", ".endif"]


@pytest.mark.parametrize(("application", "lines"), [("http2", RAISED), ("", [])])
def test_only_clients_of_newer_versions_get_more_streams_for_calls(application, lines):
    port = Listen(target=80, published=8080, application=application)
    route = a_route("web", replace(a_target(1, 20_000), http2=(80,)), listens=[port])
    layout = layout_of(a_table(route), Machine(addresses=("127.0.0.1",)))
    text = config_text(layout, Setting(connections_max=100))
    written = map(str.strip, text.splitlines())
    assert [one for one in written if one.startswith(".") or "concurrent-streams" in one] == lines
