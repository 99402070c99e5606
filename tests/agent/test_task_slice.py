"""The slice of systemd in which the containers of tasks run."""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.task_slice import in_slice

BODY = {"Image": "db:1", "HostConfig": {"CpuShares": 102}}
SYSTEMD = {"CgroupDriver": "systemd", "CgroupVersion": "2", "SecurityOptions": ["name=cgroupns"]}
SERVICES = "sys/fs/cgroup/system.slice"
UNIT = "run/systemd/system/orb.slice"
MACHINE = {
    "etc/docker/daemon.json": '{"live-restore": true}',
    "proc/7/comm": "dockerd\n",
    "proc/7/cmdline": "dockerd\0-H\0fd://\0",
    "proc/7/ns/net": "",
    "run/systemd/system/other.service": "",
    f"{SERVICES}/cpu.max": "max 100000\n",
    f"{SERVICES}/cpuset.cpus": "\n",
    f"{SERVICES}/memory.max": "max\n",
}


def created(
    root: Path,
    files: Mapping[str, str] = MACHINE,
    info: Mapping[str, object] | RuntimeFailure = SYSTEMD,
    body: Mapping[str, Any] = BODY,
    host: str = "unix:///var/run/docker.sock",
) -> Mapping[str, Any]:
    """The body with which the container is created on a machine with these files."""
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    (root / "proc/self").symlink_to("7")

    async def connect() -> SimpleNamespace:
        return SimpleNamespace(info=lambda: info)

    async def read(call: Callable[[], object]) -> object:
        if isinstance(info, RuntimeFailure):
            raise info
        return call()

    engine: Any = SimpleNamespace(host=host, connect=connect, read=read)
    return asyncio.run(in_slice(engine, body, root))


def test_tasks_get_a_slice_that_a_shutdown_does_not_stop_first(tmp_path: Path) -> None:
    assert (created(tmp_path), (tmp_path / UNIT).read_text()) == (
        {"Image": "db:1", "HostConfig": {"CpuShares": 102, "CgroupParent": "orb.slice"}},
        "[Unit]\nDescription=Tasks of Orb\nDefaultDependencies=no\n",
    )


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("etc/docker/daemon.json", '{"cgroup-parent": "limited.slice"}'),
        ("proc/7/cmdline", "dockerd\0--cgroup-parent=limited.slice\0"),
        (f"{SERVICES}/cpu.max", "50000 100000\n"),
        (f"{SERVICES}/cpuset.cpus", "0\n"),
        (f"{SERVICES}/io.max", "8:0 rbps=max wbps=1048576 riops=max wiops=max\n"),
        (f"{SERVICES}/memory.max", "1073741824\n"),
    ],
)
def test_tasks_do_not_escape_the_limits_of_the_operator(
    tmp_path: Path, name: str, text: str
) -> None:
    assert created(tmp_path, {**MACHINE, name: text}) == BODY


def test_the_parent_of_the_manifest_stays(tmp_path: Path) -> None:
    body = {"HostConfig": {"CgroupParent": "own.slice"}}
    assert created(tmp_path, body=body) == body


@pytest.mark.parametrize(
    "other",
    [{"CgroupDriver": "cgroupfs"}, {"CgroupVersion": "1"}, {"SecurityOptions": ["name=rootless"]}],
)
def test_other_engines_choose_the_place_themselves(
    tmp_path: Path, other: Mapping[str, object]
) -> None:
    body = created(tmp_path, info={**SYSTEMD, **other})
    assert (body, (tmp_path / UNIT).exists()) == (BODY, False)


def test_an_engine_on_another_machine_chooses_the_place_itself(tmp_path: Path) -> None:
    assert created(tmp_path, host="tcp://192.0.2.1:2375") == BODY


@pytest.mark.parametrize("hidden", ["proc/7/comm", "run/systemd/system/other.service"])
def test_there_is_no_slice_if_the_agent_does_not_see_the_engine_or_systemd(
    tmp_path: Path, hidden: str
) -> None:
    files = {name: text for name, text in MACHINE.items() if name != hidden}
    assert created(tmp_path, files) == BODY


def test_a_task_starts_without_the_slice_if_its_unit_cannot_be_written(tmp_path: Path) -> None:
    (tmp_path / "run/systemd/system/.orb.slice.partial").mkdir(parents=True)
    assert created(tmp_path) == BODY


def test_a_task_starts_without_the_slice_if_the_engine_refuses_to_describe_itself(
    tmp_path: Path,
) -> None:
    assert created(tmp_path, info=RuntimeFailure("authorization denied", status=403)) == BODY


def test_a_task_waits_for_its_slice_while_the_engine_does_not_answer(tmp_path: Path) -> None:
    silence = RuntimeFailure("the Docker Engine does not answer", temporary=True)
    with pytest.raises(RuntimeFailure) as caught:
        created(tmp_path, info=silence)
    assert caught.value is silence
