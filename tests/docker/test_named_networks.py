"""A network with a `name` keeps its settings while it is used. Operators are told."""

from dataclasses import replace
from pathlib import Path

import docker
import pytest

from agent.runtime.containers.body import Owner
from agent.runtime.containers.runtime import DockerRuntime
from orb.ids import TaskId
from orb.work import Assignment
from tests.docker.engines import HOST
from tests.docker.test_compose_keys import assignment
from tests.manifest.loading import loaded

pytestmark = pytest.mark.docker

MTU = "com.docker.network.driver.mtu"
REMEDY = (
    "give it another `name`, or the same settings in all apps that use it, run `orbctl down` for "
    "them and apply them again"
)


def subnet(number: int, more: str = "") -> str:
    return f"ipam: {{config: [{{subnet: 10.231.{number}.0/24, {more}}}]}}"


def a_task(folder: Path, name: str, settings: str, number: int, app: str = "shop") -> Assignment:
    text = (
        "services: {web: {image: 'orb-example:1', command: [sleep, '600'], networks: [back]}}\n"
        f"networks: {{back: {{name: {name}, {settings}}}}}"
    )
    task = assignment(loaded(folder, text).app.services[0], number)
    return replace(task, replica=task.replica._replace(app=app))


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(
    ("before", "after", "app", "difference"),
    [
        (subnet(8), subnet(9), "shop", "it lacks the subnet 10.231.9.0/24"),
        (subnet(8), subnet(8, "gateway: 10.231.8.9"), "shop", "it lacks the gateway 10.231.8.9"),
        (
            subnet(8),
            subnet(8, "ip_range: 10.231.8.128/25"),
            "shop",
            "it lacks the `ip_range` 10.231.8.128/25",
        ),
        ("", "internal: true", "blog", "it is not `internal`"),
        ("internal: true", "", "shop", "it is `internal`"),
        ("", f"driver_opts: {{{MTU}: 1400}}", "shop", f"its option {MTU} differs"),
        (f"driver_opts: {{{MTU}: 1400}}", "", "shop", f"its option {MTU} differs"),
        (f"driver_opts: {{{MTU}: 1400}}, internal: true, {subnet(8)}", "", "blog", ""),
        (subnet(8, "gateway: 10.231.8.9"), subnet(8, "gateway: 10.231.8.9"), "shop", ""),
        ("", "labels: {team: blue}", "shop", ""),
    ],
)
async def test_tasks_and_their_node_name_the_settings_that_do_not_apply(
    tmp_path: Path, cluster: str, *, before: str, after: str, app: str, difference: str
) -> None:
    said = difference and f"the network {cluster} differs from the file ({difference}): {REMEDY}"
    runtime, later = (DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1") for _ in range(2))
    try:
        await runtime.start(a_task(tmp_path, cluster, before, 1))
        await runtime.start(a_task(tmp_path, cluster, after, 2, app))

        found = {one.task: (one.running, one.remark) for one in await later.list()}
        assert found == {1: (True, ""), 2: (True, said)}
        assert later.trouble == (said and f"for {app}.web, {said}")

        for number in (1, 2):
            await later.remove(TaskId(number))
        await later.start(a_task(tmp_path, cluster, after, 3, app))
        assert ([one.remark for one in await later.list()], later.trouble) == ([""], "")
    finally:
        await runtime.close()
        await later.close()


async def test_the_remedy_for_a_network_of_somebody_else_is_another_one(
    tmp_path: Path, engine: docker.DockerClient, cluster: str
) -> None:
    network = engine.networks.create(cluster)
    runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
    try:
        running = await runtime.start(a_task(tmp_path, cluster, "internal: true", 1))
        await runtime.remove(TaskId(1))
    finally:
        await runtime.close()
        network.remove()

    assert running.remark == (
        f"the network {cluster} differs from the file (it is not `internal`): Orb has not created "
        "it, so give it another `name`, or declare it as `external`"
    )
