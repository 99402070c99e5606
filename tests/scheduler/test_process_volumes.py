"""A node that runs processes takes a task with a remote volume only if it has its folder."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from controlplane.state.commands import AssignTasks
from controlplane.state.tables import Node
from orb.spec import Mount, ServiceSpec, VolumeSpec
from tests.factories import NOW, a_node, a_service, a_service_spec, a_state_with, a_task, a_volume
from tests.scheduler.test_explain import why_pending

NFS = replace(a_volume(), volume=VolumeSpec(name="data", driver_opts={"type": "nfs"}))
PLUGIN = replace(a_volume(), volume=VolumeSpec(name="data", driver="rexray"))


def running(runtime: str, name: str, *volumes: str) -> Node:
    node = a_node(name, volumes=volumes)
    return replace(node, facts=replace(node.facts, runtime=runtime))


def with_command(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, command=("serve",))
    return replace(spec, task=replace(spec.task, container=container))


def used_nodes(mount: Mount, *nodes: Node) -> set[str]:
    service = a_service("web", spec=with_command(a_service_spec(replicas=3, mounts=(mount,))))
    tasks = (a_task(number, f"web/{number}") for number in (1, 2, 3))
    commands = schedule(a_state_with(*nodes, service, *tasks), NOW).commands
    return {node for each in commands if isinstance(each, AssignTasks) for node in each.nodes}


@pytest.mark.parametrize("mount", [NFS, PLUGIN], ids=["nfs", "plugin"])
def test_replicas_only_go_to_nodes_that_can_provide_the_volume(mount: Mount) -> None:
    nodes = running("process", "n1"), running("process", "n2", "default.shop.data")
    assert used_nodes(mount, *nodes, running("docker", "n3")) == {"n2", "n3"}


def test_any_node_creates_a_local_volume() -> None:
    assert used_nodes(a_volume(), running("process", "n1")) == {"n1"}


def test_the_refusal_names_the_folder() -> None:
    assert why_pending(a_service_spec(mounts=(NFS,)), running("process", "n1")) == (
        "1 of 1 node: processes cannot mount the volume of a file server or plugin. To place it: "
        "mount it on n1 at processes/volumes/default.shop.data in the agent's folder, or use a "
        "node with Docker."
    )
