"""The work on the event loop grows no faster than the number of hosts and certificates."""

import cProfile
import pstats
from collections.abc import Callable
from dataclasses import replace

from controlplane.api.certificates import CHAINS_MAX, is_missing, problems
from controlplane.api.kept_settings import with_newer_keys
from controlplane.routing.derive import route_of
from controlplane.state.commands import ApplyApp
from controlplane.state.tables import State
from orb import pem
from orb.contents import SecretSpec, digest_of
from orb.traffic import Ingress
from tests.api.looks import a_look
from tests.api.test_certificates import HOST, PAIR, WEB, a_state, do, shop


def calls_of(work: Callable[[], object]) -> dict[tuple[str, int, str], int]:
    """How often *work* calls each function."""
    profile = cProfile.Profile()
    profile.runcall(work)
    return {function: row[1] for function, row in pstats.Stats(profile).stats.items()}


def rules(hosts: int) -> list[Ingress]:
    return [Ingress(host=f"{number}.example.com", port=80) for number in range(hosts)]


def test_the_hosts_of_an_older_client_are_not_compared_with_each_other():
    def calls(hosts: int) -> int:
        state = a_state(shop(*rules(hosts)))
        command = ApplyApp(environment="default", spec=shop(*reversed(rules(hosts))))
        return sum(calls_of(lambda: with_newer_keys(state, command)).values())

    assert calls(100) < 5 * calls(25)


def test_a_host_is_looked_up_without_reading_the_other_hosts_of_its_service():
    class Counted(Ingress):
        def __getattribute__(self, name):
            read.append(name)
            return super().__getattribute__(name)

    def reads(hosts: int) -> int:
        state = a_state(shop(*(Counted(host=one.host, port=80) for one in rules(hosts))))
        read.clear()
        route_of(state, WEB)
        assert not any(is_missing(a_look(state), host) for host in state.hosted)
        return len(read)

    read: list[str] = []
    assert reads(100) < 5 * reads(25)


def test_status_reads_each_certificate_once_however_many_there_are():
    state = State()
    for app in range(CHAINS_MAX // 100 + 1):
        contents = {f"s{at:02}": PAIR + f"{app}.{at}\n".encode() for at in range(100)}
        secrets = tuple(SecretSpec(name=x, digest=digest_of(contents[x])) for x in contents)
        named = (Ingress(host=HOST, path=f"/{app}/{x}", port=80, tls=x) for x in contents)
        spec = replace(shop(*named, secrets=secrets), name=f"app{app}")
        do(state, ApplyApp(environment="default", spec=spec, contents=tuple(contents.values())))
    assert list(problems(a_look(state))) == []
    called = calls_of(lambda: list(problems(a_look(state))))
    assert [name for file, _, name in called if (file, name) == (pem.__file__, "read")] == []
