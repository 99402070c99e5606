"""`app_protocol: grpc+ws`, from the manifest to the options of the proxy's servers."""

from pathlib import Path

import pytest

from agent.network.layout import Kind, Machine, layout_of
from agent.network.proxy.changes import told
from orb.manifest.render import render
from orb.spec import Port
from tests.agent.network.builders import a_table
from tests.factories import a_state_with
from tests.manifest.loading import loaded
from tests.routing.test_derive import serving, the_route, web


def proxied(port: Port) -> tuple[Kind, bool, str]:
    table = a_table(the_route(a_state_with(web(port), serving(1))))
    layout = layout_of(table, Machine(addresses=("192.0.2.1",)))
    (frontend,) = layout.frontends
    backend = layout.backends[frontend.http]
    (server,) = backend.servers.values()
    return frontend.kind, backend.has_calls, told(server, layout)


@pytest.mark.parametrize(
    ("word", "wanted"),
    [
        ("grpc+ws", (Kind.CALLS, True, " proto h2 ws h1")),
        ("H2C+WS", (Kind.CALLS, True, " proto h2 ws h1")),
        ("grpc", (Kind.CALLS, True, " proto h2")),
        ("ws", (Kind.HTTP, False, "")),
    ],
)
def test_a_port_chooses_how_websockets_arrive(tmp_path: Path, word: str, wanted: object) -> None:
    ports = f"[{{target: 80, published: 8080, app_protocol: {word}}}]"
    app = loaded(tmp_path, f"services: {{web: {{image: i, ports: {ports}}}}}").app
    assert proxied(*app.services[0].task.ports) == wanted
    assert loaded(tmp_path, render(app)).app == app


def test_a_port_is_for_http_after_an_older_client_has_turned_off_http2() -> None:
    """The server keeps `application`, which that client does not know."""
    assert proxied(Port(target=80, published=8080, application="ws")) == (Kind.HTTP, False, "")


@pytest.mark.parametrize(
    ("first", "second", "warns"),
    [
        ("grpc", "grpc+ws", True),
        ("http", "tcp", True),
        ("grpc", "h2c", False),
        ("tcp", "mysql", False),
        ("''", "grpc", False),
    ],
)
def test_two_protocols_for_one_port_get_a_warning(tmp_path: Path, first, second, warns) -> None:
    entry = "{{target: 80, published: {}, app_protocol: {}}}"
    ports = f"[{entry.format(8080, first)}, {entry.format(8081, second)}]"
    found = loaded(tmp_path, f"services: {{web: {{image: i, ports: {ports}}}}}")
    message = (
        "another entry gives the port 80 of the container another `app_protocol`: the proxy cannot "
        "use both"
    )
    assert [one.message for one in found.warnings] == [message] * warns
