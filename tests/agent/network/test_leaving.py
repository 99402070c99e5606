"""What an agent that is gone for good leaves on its machine."""

import os
import shutil
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.kept_port import KeptPort
from agent.network.service_network import drop_route
from agent.network.setup import PROXY_FOLDER, ROUTES_FILE, leave
from agent.network.store import DiskRoutes
from tests.agent.network.builders import a_network, a_table, has_route

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or shutil.which("ip") is None, reason="routes need root, and `ip`"
)


def test_the_addresses_of_services_go_unless_another_agent_has_them(tmp_path: Path) -> None:
    network = a_network()
    (tmp_path / PROXY_FOLDER).mkdir()
    DiskRoutes(tmp_path / PROXY_FOLDER / ROUTES_FILE).keep(replace(a_table(), network=network))
    subprocess.run(["ip", "route", "add", "local", network, "dev", "lo"], check=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as another:
        another.bind(f"\0orb-services-mark-{network}")
        leave(tmp_path)
        assert has_route(network)
    leave(tmp_path)
    assert not has_route(network)


def test_an_agent_of_another_cluster_may_answer_for_names_at_once(tmp_path: Path) -> None:
    network = a_network()
    address = network.replace("0/24", "1")
    (tmp_path / PROXY_FOLDER).mkdir()
    DiskRoutes(tmp_path / PROXY_FOLDER / ROUTES_FILE).keep(replace(a_table(), network=network))
    subprocess.run(["ip", "route", "add", "local", network, "dev", "lo"], check=True)
    kept = KeptPort("old", address, 53)
    for one in kept.sockets:
        one.close()  # as if that agent had ended

    leave(tmp_path)

    subprocess.run(["ip", "route", "add", "local", network, "dev", "lo"], check=True)
    KeptPort("new", address, 53).end()
    kept.end()
    drop_route(network)


def test_builds_of_python_without_pidfd_open_are_enough() -> None:
    program = """
import os, signal
vars(os).pop("pidfd_open", None), vars(signal).pop("pidfd_send_signal", None)
from agent.network.kept_port import KeptPort, let_go
from agent.runtime.containers.observed import end_orphans
first = KeptPort("test", "127.0.0.9", 0)
place = first.sockets[0].getsockname()
first.end()
first = KeptPort("test", *place)
for one in first.sockets:
    one.close()
KeptPort("test", *place)
let_go("127.0.0.9")
end_orphans("0" * 64)
"""
    subprocess.run([sys.executable, "-c", program], check=True)
