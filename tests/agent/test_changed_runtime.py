"""An agent with another `runtime` must not start beside the tasks of the former one."""

from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.changed_runtime import check_runtime
from agent.config import AgentConfig, read_config
from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_OWNER, LABEL_TASK
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images, OfImage
from agent.runtime.processes.folder import Folder
from orb.errors import Conflict
from orb.tls import Authority, Identity

LABELS = {LABEL_OWNER: "test/n1", LABEL_TASK: "1"}
TASK = {"Id": "db", "ImageID": "plain", "Labels": LABELS}


def changed(folder: Path, former: str, wish: str, host: str = "") -> AgentConfig:
    Authority.create("test").issue(Identity("node", "n1"), folder / "certs")
    (folder / "runtime").write_text(f"{former}\n")
    options = [
        *("--name", "n1", "--servers", "127.0.0.1:9", "--runtime", wish),
        *("--certs", str(folder / "certs"), "--data", str(folder)),
        *("--docker-host", host or f"unix://{folder}/no-engine.sock"),
    ]
    return read_config(options, {})


def with_containers(monkeypatch: pytest.MonkeyPatch, running: Sequence[object]) -> None:
    async def connect(_: Engine) -> SimpleNamespace:
        return SimpleNamespace(containers=lambda **_: running)

    async def brings(_: Images, image: str) -> OfImage:
        if image == "unknown":
            raise RuntimeFailure("no answer", temporary=True)
        return OfImage(labels=LABELS if image == "committed" else {})

    monkeypatch.setattr(Engine, "connect", connect)
    monkeypatch.setattr(Images, "brings", brings)


@pytest.mark.parametrize("other", ["plain", "unknown"])
def test_a_container_from_docker_commit_is_no_task(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, other: str
) -> None:
    config, copy = changed(tmp_path, "docker", "process"), {**TASK, "ImageID": "committed"}
    with_containers(monkeypatch, [copy])
    check_runtime(config)

    with_containers(monkeypatch, [copy, {**TASK, "ImageID": other}])
    with pytest.raises(Conflict, match="tasks of this node still run with docker"):
        check_runtime(config)


@pytest.mark.parametrize("wish", ["process", "fake"])
def test_it_is_refused_until_the_containers_have_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wish: str
) -> None:
    config = changed(tmp_path, "docker", wish)
    with_containers(monkeypatch, [TASK])
    with pytest.raises(Conflict, match="tasks of this node still run with docker"):
        check_runtime(config)

    with_containers(monkeypatch, [])
    check_runtime(config)


@pytest.mark.parametrize("wish", ["docker", "auto"])
def test_the_same_runtime_takes_them_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wish: str
) -> None:
    with_containers(monkeypatch, [TASK])
    check_runtime(changed(tmp_path, "docker", wish))


@pytest.mark.parametrize("host", ["", "none"])
def test_a_machine_whose_engine_is_gone_may_change_to_processes(tmp_path: Path, host: str) -> None:
    check_runtime(changed(tmp_path, "docker", "process", host))


def test_it_is_refused_until_the_processes_have_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config, state = changed(tmp_path, "process", "docker"), SimpleNamespace(lives=True)
    (tmp_path / "processes" / "tasks" / "1").mkdir(parents=True)
    monkeypatch.setattr(Folder, "state", lambda _: state)
    with pytest.raises(Conflict, match="tasks of this node still run with process"):
        check_runtime(config)

    state.lives = False
    check_runtime(config)
