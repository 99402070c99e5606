"""What a server logs about its state and its addresses."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from controlplane.announcements import tell_status, warn_of_loopback
from controlplane.config import read_config
from controlplane.raft.log import LogStatus
from orb.systemd import ServiceManager
from tests.api.looks import a_member, an_agreement
from tests.virtual_time import run


class Growing:
    """A log whose cluster grows from one server to two."""

    def status(self) -> LogStatus:
        return an_agreement([a_member("s1")])

    async def changes(self) -> AsyncIterator[LogStatus]:
        yield self.status()
        for _ in range(2):
            yield an_agreement([a_member("s1"), a_member("s2")])


@pytest.mark.parametrize(
    ("options", "times"),
    [
        (["--servers=s1=10.0.0.1"], 1),
        (["--servers=s1=10.0.0.1,s2=10.0.0.2"], 0),
        (["--servers=s1=10.0.0.1", "--join"], 0),
    ],
)
def test_a_server_warns_if_it_would_start_a_second_cluster_without_its_data(
    caplog: pytest.LogCaptureFixture, options: list[str], times: int
) -> None:
    agreement: Any = Growing()
    run(tell_status(read_config(["--name=s1", *options], {}), agreement, ServiceManager({})))
    told = (
        "`servers` lacks members of the cluster: if this server loses its data folder, it may "
        "start a second, empty cluster"
    )
    assert [one.getMessage() for one in caplog.records if one.levelname == "WARNING"] == (
        [told] * times
    )


@pytest.mark.parametrize(
    ("arguments", "count"),
    [
        (["--servers=s1=127.0.1.1,s2=10.0.0.2"], 2),
        (["--servers=s1=127.0.1.1,s2=10.0.0.2", "--listen=0.0.0.0:7400"], 1),
        (["--servers=s1=10.0.0.1,s2=10.0.0.2"], 0),
        (["--servers=s1=127.0.0.1,s2=127.0.0.2"], 0),
        (["--servers=s1=127.0.1.1"], 2),
        (["--servers=s1=127.0.1.1", "--join"], 2),
        (["--servers=s1=localhost"], 0),
        ([], 0),
    ],
)
def test_each_port_that_the_other_servers_cannot_reach_is_a_warning(
    arguments: list[str], count: int, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level("WARNING"):
        warn_of_loopback(read_config(["--name=s1", *arguments], {}))
    assert caplog.text.count("other machines cannot reach this server") == count
