"""Where a container asks for names, and which domains it tries for short ones."""

from dataclasses import replace
from pathlib import Path

import pytest

from agent.runtime.containers.attachments import Attachment
from agent.runtime.containers.body import LABEL_DNS, Owner, container_body
from agent.runtime.containers.callers import Callers, asking
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.engine_dns import inherited_dns
from agent.runtime.containers.images import Images
from agent.runtime.names import Caller, MachineDns, Resolver, machine_dns
from orb.container import Endpoint, Ipam, IpamPool, Networking, NetworkSpec, Security
from tests.agent.builders import an_assignment

OWN = ("shop.default.orb", "default.orb")


@pytest.mark.parametrize(
    ("networking", "domains"),
    [
        (Networking(), ()),  # the engine then takes those of the machine, as for Compose
        (Networking(dns_search=("corp.example",)), ("corp.example",)),
        (Networking(dns_opt=("ndots:2",)), OWN),
        (Networking(mode="bridge", dns_search=("corp.example",)), (*OWN, "corp.example")),
        (Networking(mode="host"), OWN),
    ],
)
def test_domains_of_the_cluster_are_tried_only_where_a_short_name_is_not_enough(
    networking: Networking, domains: tuple[str, ...]
) -> None:
    task = an_assignment()
    container = replace(task.spec.container, networking=networking)
    task = replace(task, spec=replace(task.spec, container=container))
    told = asking(task, Resolver("10.210.0.1", ())).spec.container.networking
    assert told.dns_search == domains


@pytest.mark.parametrize(
    ("text", "networking", "options", "domains"),
    [
        ("", Networking(), (), ()),
        ("search corp\noptions edns0 trust-ad # ndots:2", Networking(), (), ()),
        ("search corp\noptions ndots:0", Networking(), ("attempts:2",), ()),
        ("options ndots:0\noptions rotate", Networking(), ("rotate",), ()),
        ("options ndots:0", Networking(mode="bridge"), ("attempts:2",), OWN),
        ("", Networking(dns_opt=("ndots:0",)), ("attempts:2",), ()),
        ("domain old\nsearch a b\noptions ndots:5", Networking(), ("ndots:5",), (*OWN, "a", "b")),
        ("search a", Networking(mode="bridge"), (), (*OWN, "a")),
        ("search .\noptions ndots:5", Networking(), ("ndots:5",), OWN),
        ("search a\noptions ndots:5", Networking(dns_search=("b",)), ("ndots:5",), (*OWN, "b")),
        ("search a\noptions ndots:5", Networking(dns_opt=("use-vc",)), ("use-vc",), ()),
    ],
)
def test_short_names_are_found_whatever_the_machine_says_of_ndots(
    tmp_path: Path,
    text: str,
    networking: Networking,
    options: tuple[str, ...],
    domains: tuple[str, ...],
) -> None:
    path, task = tmp_path / "resolv.conf", an_assignment()
    path.write_text(text)
    container = replace(task.spec.container, networking=networking)
    task = replace(task, spec=replace(task.spec, container=container))
    told = asking(task, Resolver("10.210.0.1"), machine_dns(path)).spec.container.networking
    assert (told.dns_opt, told.dns_search) == (options, domains)


@pytest.mark.parametrize(
    ("networking", "asked"),
    [
        (Networking(), None),
        (Networking(dns=("192.0.2.1", "192.0.2.2")), ("192.0.2.1", "192.0.2.2")),
        (Networking(dns=("127.0.0.1", "192.0.2.2")), ("127.0.0.1",)),
        (Networking(dns=("127.0.0.53",)), ("127.0.0.53",)),
        (Networking(dns=("192.0.2.1", "::1", "192.0.2.2")), ("192.0.2.1", "::1")),
        (Networking(dns=("127.0.0.11", "192.0.2.2")), ("192.0.2.2",)),
        (Networking(dns=("127.0.0.11",)), None),
        (Networking(mode="bridge", dns=("127.0.0.1", "192.0.2.2")), ("127.0.0.1", "192.0.2.2")),
    ],
)
def test_the_node_asks_no_dns_server_after_one_that_may_be_in_the_container(
    networking: Networking, asked: tuple[str, ...] | None
) -> None:
    owner, engine, task = Owner("cluster", "n1"), Engine("unix:///nowhere"), an_assignment()
    container = replace(task.spec.container, networking=networking)
    task = asking(replace(task, spec=replace(task.spec, container=container)), Resolver("10.9.0.1"))
    body = container_body("1.41", owner, task, "127.0.0.1", ())
    callers = Callers(engine, owner, Images(engine))
    networks = {"a": {"NetworkID": "a", "IPAddress": "10.8.0.2"}}
    callers.take([{**body, "NetworkSettings": {"Networks": networks}}])
    assert callers.known == {"10.8.0.2": Caller(task.replica.owner, asked)}


@pytest.mark.parametrize(
    ("dns", "fallbacks"),
    [
        (("2001:db8::1", "192.0.2.1"), ("192.0.2.1",)),
        (("192.0.2.1", "::1"), ("192.0.2.1", "::1")),
        (("2001:db8::1",), ("2001:db8::1",)),
        (("127.0.0.1", "2001:db8::1"), ("127.0.0.1", "2001:db8::1")),
        (("127.0.0.11", "192.0.2.1", "192.0.2.2"), ("192.0.2.1", "192.0.2.2")),
    ],
)
def test_ipv6_servers_are_left_to_the_node_if_the_container_has_another_fallback(
    dns: tuple[str, ...], fallbacks: tuple[str, ...]
) -> None:
    task = an_assignment()
    container = replace(task.spec.container, networking=Networking(dns=dns))
    task = replace(task, spec=replace(task.spec, container=container))
    told = asking(task, Resolver("10.9.0.1")).spec.container
    assert (told.networking.dns, told.labels[LABEL_DNS]) == (
        ("10.9.0.1", *fallbacks),
        ",".join(dns),
    )


MACHINE = MachineDns(("edns0",), ("home",))
NDOTS = '{"dns-opts": ["ndots:2"]}'


@pytest.mark.parametrize(
    ("config", "command", "inherited"),
    [
        (NDOTS, "", MachineDns(("ndots:2",), ("home",))),
        ('{"dns-opts": ["use-vc"], "dns-search": ["corp"]}', "", MachineDns(("edns0",), ("corp",))),
        ('{"dns-search": ["."]}', "", MachineDns(("edns0",), ())),
        ("", "--dns-opt ndots:3 --dns-opt=rotate", MachineDns(("ndots:3", "rotate"), ("home",))),
        (NDOTS, "--config-file=/etc/other.json", MACHINE),
        ('{"dns-opts": "ndots:2", "dns-search": [1]}', "", MACHINE),
        ("[", "", MACHINE),
    ],
)
def test_the_settings_of_the_engine_come_before_those_of_the_machine(
    tmp_path: Path, config: str, command: str, inherited: MachineDns
) -> None:
    files = {
        "etc/resolv.conf": "search home\noptions edns0",
        "etc/docker/daemon.json": config,
        "proc/5/comm": "dockerd\n",  # an engine in a container
        "proc/5/cmdline": "dockerd\0--dns-opt=ndots:9",
        "proc/5/ns/net": "",
        "proc/7/comm": "dockerd\n",
        "proc/7/cmdline": "\0".join(["dockerd", *command.split(), ""]),
        "proc/7/ns/net": "",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "proc/self").symlink_to("7")
    assert inherited_dns(tmp_path) == inherited


CLOSED = (
    NetworkSpec(name="back", internal=True),
    NetworkSpec(name="lan", internal=True, ipam=Ipam(pools=(IpamPool(subnet="192.0.2.0/24"),))),
    NetworkSpec(name="shared", internal=True, external=True),
)
NODE, MACHINES, NAMED = "10.9.0.1", "192.0.2.9", "192.0.2.1"


@pytest.mark.parametrize(
    ("case", "by_node", "by_itself"),
    [
        ("back", (), ()),
        ("back dns", (), ()),
        ("lan dns", (), (NAMED,)),
        ("back NET_ADMIN", (), ()),
        ("back dns NET_ADMIN", (), (NAMED,)),
        ("back shared", None, (MACHINES,)),
        ("back default", None, (MACHINES,)),
        ("back differs", None, (MACHINES,)),
        ("default dns NET_ADMIN", (), (NAMED,)),
        ("default dns privileged", (), (NAMED,)),
        ("default NET_ADMIN", None, (MACHINES,)),
        ("default dns", (NAMED,), (NAMED,)),
        ("bridge dns NET_ADMIN", (NAMED,), ()),
    ],
)
def test_the_node_carries_no_query_out_of_internal_networks_or_past_a_tunnel(
    case, by_node, by_itself
):
    words, task = set(case.split()), an_assignment()
    mode, dns = "bridge" * ("bridge" in words), (NAMED,) * ("dns" in words)
    container = replace(
        task.spec.container,
        networks=tuple(sorted(words & {"back", "default", "lan", "shared"})),
        networking=Networking(
            mode=mode, dns=dns, networks=tuple(one for one in CLOSED if one.name in words)
        ),
        security=Security(privileged="privileged" in words, cap_add=tuple(words & {"NET_ADMIN"})),
    )
    attached = [Attachment("a", "a", Endpoint(network="back"), (), "open" * ("differs" in words))]
    task = replace(task, spec=replace(task.spec, container=container))
    task = asking(task, Resolver(NODE, (MACHINES,)), MachineDns(), attached)
    owner, engine = Owner("cluster", "n1"), Engine("unix:///nowhere")
    body = container_body("1.41", owner, task, "127.0.0.1", ())
    callers = Callers(engine, owner, Images(engine))
    networks = {"a": {"NetworkID": "a", "IPAddress": "10.8.0.2"}}
    callers.take([{**body, "NetworkSettings": {"Networks": networks}}])
    assert (callers.known, task.spec.container.networking.dns) == (
        {"10.8.0.2": Caller(task.replica.owner, by_node)},
        (NODE, *by_itself),
    )
