"""Recorded answers of HAProxy 3.0.11, which has replaced a running 2.6.12."""

from pathlib import Path

from agent.network.base import Attempts
from agent.network.layout import Place
from agent.network.proxy.busy_servers import Row, read_rows
from agent.network.proxy.changes import Known
from agent.network.proxy.endless_streams import read_streams
from agent.network.proxy.open_requests import read_attempts, read_waiting
from agent.network.proxy.socket import Processes, read_processes, read_servers, read_sessions

WEB = "default.shop.web.80"


def answer_to(command: str) -> str:
    return (Path(__file__).parent / "haproxy-3.0" / f"{command.replace(' ', '-')}.txt").read_text()


def test_its_workers_are_told_from_those_of_the_former_version() -> None:
    assert read_processes(answer_to("show proc")) == Processes(130, 0, (158,), (132,))


def test_its_servers_have_their_weights_and_states() -> None:
    assert read_servers(answer_to("show servers state")) == {
        (WEB, "t3"): Known(Place("127.0.0.1", 43559), 1),
        (WEB, "t4"): Known(Place("127.0.0.1", 33503), 90, is_draining=True),
        (WEB, "t5"): Known(Place("127.0.0.1", 36735), 99),
    }


def test_its_statistics_are_read_despite_further_columns() -> None:
    servers = [(WEB, name) for name in ("t3", "t4", "t5")]
    idle = Row(waiting=0, sessions=0, retries=0, check="L4OK", chances=3)
    assert read_rows(answer_to("show stat")) == dict.fromkeys(servers, idle)
    assert read_sessions(answer_to("show stat")) == dict.fromkeys(servers, 0)


def test_its_statistics_tell_new_connections_from_reused_ones() -> None:
    assert read_attempts(answer_to("show stat"), [WEB]) == {
        (WEB, "t3"): Attempts(fresh=323, reused=182, answered=505),
        (WEB, "t4"): Attempts(fresh=322, reused=180, answered=502),
        (WEB, "t5"): Attempts(fresh=73, reused=435, answered=508),
    }


def test_only_its_whole_requests_without_an_answer_wait() -> None:
    """A GET, a POST, two uploads, a download, a gRPC call and a stream of gRPC messages."""
    assert list(read_waiting(answer_to("show sess"), 158, [WEB])) == [
        (WEB, "t1", "158/0x7f797fe56800/0"),
        (WEB, "t2", "158/0x7f797f14d000/0x1"),
        (WEB, "t4", "158/0x7f06ec9bc000/0x1"),
    ]


def test_none_of_its_requests_is_taken_for_a_tunnel() -> None:
    servers = ("t1", "t2", "t1", "t1", "t2", "t4", "t3")
    assert list(read_streams(answer_to("show sess"))) == [((WEB, one), False) for one in servers]
