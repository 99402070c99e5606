"""`close-task-ports` closes the ports that the engine or the agent has chosen, and no others."""

import asyncio
import re
import shutil

import pytest

from agent.config import read_config
from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner, container_body
from agent.runtime.containers.taken_ports import with_free_ports
from agent.runtime.task_ports import (
    FILE,
    NO_CONTAINERS,
    OLD_SERVERS,
    TaskPorts,
    chosen_ports,
)
from orb.concurrency import run_until_set
from orb.errors import InvalidInput
from orb.spec import Port, PublishMode
from orb.v1 import agent_pb2 as pb
from orb.work import BoundPort
from tests.docker.test_docker_runtime import assignment

NODES = pb.NodeAddresses(full=True, add=["10.0.0.1", "10.0.0.3", "2001:db8::3"])
PORTS = (
    BoundPort(container=80, host=32768, address="10.0.0.1"),
    BoundPort(container=53, host=40000, address="10.0.0.1", protocol="udp"),
    BoundPort(container=81, host=40000, address="10.0.0.1"),
)
ALL = "0.0.0.0"  # noqa: S104 - nothing is bound
CLOSED = "10.0.0.1 . tcp . 32768, 10.0.0.1 . udp . 40000"


def container(mode="orb-shop", *, is_running=True):
    """One that an older agent has created."""
    numbers = {"80/tcp": "", "81/tcp": "40000"}
    asked = {key: [{"HostIp": "10.0.0.1", "HostPort": number}] for key, number in numbers.items()}
    settings = {"NetworkMode": mode, "PortBindings": asked}
    return {"Id": "c1", "State": {"Running": is_running}, "HostConfig": settings, "Config": {}}


class NoWait:
    async def sleep(self, _):
        await asyncio.sleep(0)


class Kernel:
    def __init__(self):
        self.table, self.refusal, self.has_table = "", "", asyncio.Event()

    async def __call__(self, commands):
        if self.refusal:
            raise RuntimeFailure(self.refusal)
        if not commands.startswith("list "):
            self.table = "" if commands.startswith("delete ") else commands
            self.has_table.set()
        return self.table

    @property
    def sets(self):
        return dict(re.findall(r"set (\w+) .* elements = \{ (.*?) \}", self.table))


def agent(folder, kernel, clients=()):
    ports = TaskPorts("n1", folder, clients, kernel)
    ports.has_containers = True
    return ports


async def closed(folder, kernel, inspected=None, clients=()):
    ports = agent(folder, kernel, clients)
    ports.take(NODES)
    ports.note(inspected or container(), PORTS)
    await ports.close()
    return ports


async def test_nodes_and_clients_pass_and_a_port_in_host_mode_stays_open(tmp_path):
    await closed(tmp_path, kernel := Kernel(), clients=("10.0.0.2/31",))
    assert kernel.sets == {
        "clients4": "10.0.0.1/32, 10.0.0.2/31",
        "clients6": "2001:db8::3/128",
        "ports4": CLOSED,
    }


@pytest.mark.parametrize(
    "inspected", [container("host"), container("container:c2"), container(is_running=False)]
)
async def test_a_container_without_ports_of_its_own_closes_none(tmp_path, inspected):
    await closed(tmp_path, kernel := Kernel(), inspected)
    assert sorted(kernel.sets) == ["clients4", "clients6"]


def in_host_mode(published, host_ip=""):
    return Port(target=80, published=published, host_ip=host_ip, mode=PublishMode.HOST)


@pytest.mark.parametrize("adjust", [dict, with_free_ports])
@pytest.mark.parametrize(
    ("port", "expected"),
    [
        (Port(target=80), ["127.0.0.1"]),
        (Port(target=80, published=40000), ["127.0.0.1"]),
        (in_host_mode(40000), []),
        (in_host_mode(40000, ALL), []),
        (in_host_mode(0), []),
        (in_host_mode(0, "127.0.0.2"), ["127.0.0.1"]),
        (in_host_mode(40000, "127.0.0.2"), ["127.0.0.1"]),
    ],
)
def test_the_manifest_decides_what_is_closed_whoever_has_chosen_the_number(port, expected, adjust):
    task = assignment(ports=(port,))
    body = adjust(container_body("1.41", Owner("cluster", "n1"), task, "127.0.0.1", ()))
    bound = [
        BoundPort(
            container=80,
            host=int(one["HostPort"] or 40000),
            address=one["HostIp"].replace(ALL, "127.0.0.1"),
        )
        for one in body["HostConfig"]["PortBindings"]["80/tcp"]
    ]
    inspected = {"State": {"Running": True}, "HostConfig": body["HostConfig"], "Config": body}
    assert [one.address for one in chosen_ports(inspected, bound)] == expected


async def test_the_ports_of_an_ended_container_are_released(tmp_path):
    ports = await closed(tmp_path, kernel := Kernel())
    ports.note(container(is_running=False), PORTS)
    await ports.close()
    assert sorted(kernel.sets) == ["clients4", "clients6"]


async def test_nothing_is_closed_before_the_nodes_are_known(tmp_path):
    (tmp_path / FILE).write_bytes(b'{"nodes": ["10.0.0.1", \xff')
    ports = agent(tmp_path, kernel := Kernel())
    ports.note(container(), PORTS)
    ports.begin()
    ports.note_assignments()
    await ports.close()
    assert (kernel.table, ports.trouble) == ("", OLD_SERVERS)
    ports.take(NODES)
    ports.note_assignments()
    await ports.close()
    assert (kernel.sets["ports4"], ports.trouble) == (CLOSED, "")


async def test_the_next_agent_needs_neither_servers_nor_engine(tmp_path):
    await closed(tmp_path, first := Kernel())
    await agent(tmp_path, second := Kernel()).close()
    assert second.table == first.table


async def test_an_agent_without_the_option_removes_the_table(tmp_path):
    await closed(tmp_path, kernel := Kernel())
    ports = agent(tmp_path, kernel, clients=None)
    await ports.run(NoWait())
    assert (kernel.table, list(tmp_path.iterdir()), ports.begin()) == ("", [], None)


class Machine:
    """A kernel with several tables. A command that begins with a word of `failing` fails once."""

    def __init__(self):
        self.tables, self.failing = {}, []

    async def __call__(self, commands):
        words = commands.split()
        if words[0] in self.failing:
            self.failing.remove(words[0])
            raise RuntimeFailure("no answer")
        if words[0] == "table":
            self.tables[words[2]] = commands
        elif words[0] == "delete":
            del self.tables[words[3]]
        return "".join(self.tables.values())


async def troubles_in_checks(ports, checks=3):
    """Run the agent, and return its trouble before each pause."""
    seen, is_done = [], asyncio.Event()

    class Clock:
        async def sleep(self, _):
            seen.append(ports.trouble)
            if len(seen) == checks:
                is_done.set()
                await asyncio.Event().wait()

    await run_until_set(is_done, ports.run(Clock()))
    return seen


@pytest.mark.parametrize("clients", [(), None])
@pytest.mark.parametrize("failing", ["", "list", "delete"])
@pytest.mark.parametrize("is_file_empty", [False, True])
async def test_only_the_table_of_this_folders_former_cluster_is_removed(
    tmp_path, clients, failing, is_file_empty
):
    machine = Machine()
    for owner in ("neighbour", "former"):
        others = set(machine.tables)
        (tmp_path / owner).mkdir()
        ports = TaskPorts(owner, tmp_path / owner, (), machine)
        ports.has_containers = True
        ports.take(NODES)
        await ports.close()
    (former,) = set(machine.tables) - others
    if is_file_empty:
        (tmp_path / "former" / FILE).write_bytes(b"")
    machine.failing = [failing]
    ports = TaskPorts("of-another-ca", tmp_path / "former", clients, machine)
    ports.has_containers = True
    told = "".join(await troubles_in_checks(ports))
    assert (set(machine.tables), ports.trouble) == (others, "")
    assert (f"`nft delete table inet {former}`" in told) == (failing == "delete")


async def test_a_copy_of_the_folder_does_not_own_the_table(tmp_path):
    (tmp_path / "first").mkdir()
    await closed(tmp_path / "first", machine := Machine())
    tables, copy = dict(machine.tables), shutil.copytree(tmp_path / "first", tmp_path / "copy")
    await troubles_in_checks(TaskPorts("n2", copy, (), machine))
    assert machine.tables == tables


@pytest.mark.parametrize("refusal", ["", "Operation not permitted"])
async def test_a_missing_table_is_put_again(tmp_path, refusal):
    kernel = Kernel()
    kernel.refusal = refusal
    ports = await closed(tmp_path, kernel)
    assert ports.trouble.endswith(f"or closed to new nodes: {refusal}") == bool(refusal)
    kernel.table = kernel.refusal = ""
    kernel.has_table.clear()
    await run_until_set(kernel.has_table, ports.run(NoWait()))
    assert (kernel.sets["ports4"], ports.trouble) == (CLOSED, "")


def test_the_option_says_that_it_does_not_close_ports_of_processes():
    assert (TaskPorts(clients=()).trouble, TaskPorts().trouble) == (NO_CONTAINERS, "")


def test_text_from_a_server_does_not_reach_the_firewall():
    with pytest.raises(InvalidInput, match="as the IP address of a node"):
        TaskPorts(clients=()).take(pb.NodeAddresses(add=["fe80::1%}"]))


def test_clients_need_the_option():
    with pytest.raises(InvalidInput, match="`task-clients` has no effect"):
        read_config(["--name=n1", "--servers=s1", "--task-clients=10.0.0.9"], {})


def test_a_client_with_the_name_of_an_interface_is_refused():
    arguments = ["--name=n1", "--servers=s1", "--task-clients=fe80::%eth0/64"]
    with pytest.raises(InvalidInput, match="is no IP address or network"):
        read_config(arguments, {"ORB_AGENT_CLOSE_TASK_PORTS": "true"})


async def test_an_older_copy_of_the_table_is_replaced(tmp_path):
    ports = await closed(tmp_path, kernel := Kernel())
    older = kernel.table
    ports.take(pb.NodeAddresses(add=["10.0.0.9"]))
    await ports.close()
    current, kernel.table = kernel.table, older
    kernel.has_table.clear()
    await run_until_set(kernel.has_table, ports.run(NoWait()))
    assert kernel.table == current


async def test_a_list_that_cannot_be_saved_leaves_no_outdated_one_and_is_saved_later(tmp_path):
    ports = await closed(tmp_path, kernel := Kernel())
    (tmp_path / FILE).with_suffix(".partial").mkdir()
    ports.take(pb.NodeAddresses(add=["10.0.0.9"]))
    await ports.close()
    assert kernel.sets["clients4"] == "10.0.0.1/32, 10.0.0.3/32, 10.0.0.9/32"
    assert not (tmp_path / FILE).exists()
    (tmp_path / FILE).with_suffix(".partial").rmdir()
    await troubles_in_checks(ports)
    await agent(tmp_path, second := Kernel()).close()
    assert second.table == kernel.table
