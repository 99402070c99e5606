"""Agents that close the ports of their tasks learn the addresses of all nodes."""

from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest

from agent.runtime.task_ports import TaskPorts
from controlplane.dispatcher.checks import checked_facts
from controlplane.dispatcher.node_addresses import AddressesTold, NodeAddresses
from orb.checksums import checksum_of
from orb.errors import InvalidInput
from orb.spec import Resources
from orb.v1 import agent_pb2 as pb
from orb.work import NodeFacts
from tests.serving import Agent, serve, until

FACTS = NodeFacts(name="n1", address="n1.lan", os="linux", arch="amd64", capacity=Resources(1, 1))


class Leader:
    def __init__(self):
        self.nodes, self._seconds = {}, 0
        self.addresses = NodeAddresses(self, self)

    def monotonic(self):
        return self._seconds

    def register(self, name, address, *ips):
        self.nodes[name] = SimpleNamespace(facts=replace(FACTS, address=address, ips=ips))

    def tell(self, told):
        self._seconds += 1
        found = self.addresses.messages(told)
        return [pb.ServerMessage.FromString(one).node_addresses for one in found]


def test_an_agent_gets_all_addresses_and_then_the_changes():
    leader, told = Leader(), AddressesTold(checksum_of(()))
    leader.register("n1", "n1.lan", "10.0.0.1", "2001:db8::1")
    leader.register("older", "10.0.0.2")
    leader.register("older-by-name", "n3.lan")
    whole = pb.NodeAddresses(full=True, add=["10.0.0.1", "10.0.0.2", "2001:db8::1"])
    assert (leader.tell(told), leader.tell(told)) == ([whole], [])
    leader.register("older", "10.0.0.4")
    assert leader.tell(told) == [pb.NodeAddresses(add=["10.0.0.4"], remove=["10.0.0.2"])]


def test_an_agent_that_has_them_gets_an_empty_message_and_others_get_none():
    leader = Leader()
    leader.register("n1", "10.0.0.1")
    assert leader.tell(AddressesTold(checksum_of(["10.0.0.1"]))) == [pb.NodeAddresses()]
    assert leader.tell(AddressesTold()) == []


def test_agents_that_reconnect_and_lose_messages_end_with_the_addresses_of_the_leader():
    chance, leader = Random(1), Leader()
    agents = [TaskPorts(clients=()) for _ in range(20)]
    sessions = [AddressesTold(agent.begin()) for agent in agents]
    for _ in range(1_000):
        leader.register(f"n{chance.randrange(4)}", f"10.0.0.{chance.randrange(6)}")
        number = chance.randrange(len(agents))
        agent = agents[number]
        if chance.random() < 0.2:
            leader.tell(sessions[number])
            sessions[number] = AddressesTold(agent.begin())
        for message in leader.tell(sessions[number]):
            agent.take(message)
        assert agent.begin() == checksum_of({one.facts.address for one in leader.nodes.values()})


@pytest.mark.parametrize("ips", [("n1.lan",), ("fe80::1%}",), ("10.0.0.1",) * 17])
def test_facts_with_wrong_addresses_are_refused(ips):
    with pytest.raises(InvalidInput, match="n1 reports invalid IP addresses, or more than 16"):
        checked_facts(replace(FACTS, ips=ips), "n1")


def test_a_connected_agent_hears_of_a_node_that_joins(tmp_path):
    async def story(served):
        closing, other = Agent(served, ips=("10.0.0.1",)), Agent(served, "n2", ips=("10.0.0.2",))
        await closing.connect(node_addresses=checksum_of(()))
        await until(lambda: "n1" in served.state.nodes)
        await other.connect()
        known = set()
        while known != {"10.0.0.1", "10.0.0.2"}:
            known.update((await closing.hear("node_addresses")).node_addresses.add)
        assert "node_addresses" not in await other.unheard()

    serve(tmp_path, story)
