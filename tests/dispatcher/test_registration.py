"""The RPCs for agents are served like generated ones, and may also write bytes."""

from unittest.mock import Mock

from controlplane.dispatcher.service import Agents
from orb.v1 import agent_pb2 as pb
from orb.v1.agent_pb2_grpc import add_AgentsServicer_to_server


def registered(add):
    add(server := Mock())
    service, handlers = server.add_registered_method_handlers.call_args.args
    return {f"{service}/{name}": one for name, one in handlers.items()}


def test_each_rpc_has_a_queue_of_its_own_as_with_the_generated_function():
    agents = Agents(Mock(), Mock())
    ours, generated = (
        {name: one._replace(response_serializer=None) for name, one in registered(add).items()}
        for add in (agents.add_to, lambda server: add_AgentsServicer_to_server(agents, server))
    )
    assert ours == generated


def test_a_session_writes_messages_and_bytes_alike():
    write = registered(Agents(Mock(), Mock()).add_to)["orb.v1.Agents/Session"].response_serializer
    message = pb.ServerMessage(mesh=pb.Mesh(version=7))
    data = message.SerializeToString()
    assert (write(message), write(data)) == (data, data)
