"""The owners of configs and secrets under an engine with `userns-remap`."""

import asyncio
import os
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from agent.runtime.containers.remapped_users import remap_owners
from agent.runtime.task_files import Places
from orb.container import Security
from tests.agent.builders import an_assignment
from tests.factories import a_grant, a_service_spec, with_files

REMAPPED = {"SecurityOptions": ["name=userns"], "DockerRootDir": "/var/lib/docker/100000.200000"}


@pytest.mark.parametrize(
    ("info", "mode", "user", "owners"),
    [
        (REMAPPED, "", 0, [("0-root", 100000, 200000), ("1-web", 100033, 200034)]),
        (REMAPPED, "host", 0, []),
        (REMAPPED, "", 1000, []),
        ({"SecurityOptions": None, "DockerRootDir": "/srv/docker/20.10"}, "", 0, []),
    ],
)
def test_files_get_the_ids_that_their_users_have_on_the_machine(
    monkeypatch: pytest.MonkeyPatch,
    info: Mapping[str, object],
    mode: str,
    user: int,
    owners: list[tuple[str, int, int]],
) -> None:
    changed: list[tuple[str, int, int]] = []
    monkeypatch.setattr(os, "geteuid", lambda: user)
    monkeypatch.setattr(os, "chown", lambda path, *ids, **_: changed.append((path.name, *ids)))
    grants = a_grant("root"), replace(a_grant("web"), uid=33, gid=34)
    spec = with_files(a_service_spec(), *grants).task
    container = replace(spec.container, security=Security(userns_mode=mode))
    assignment = an_assignment(spec=replace(spec, container=container))

    async def connect() -> SimpleNamespace:
        return SimpleNamespace(info=lambda: info)

    async def read(call: Callable[[], object]) -> object:
        return call()

    engine: Any = SimpleNamespace(connect=connect, read=read)
    asyncio.run(remap_owners(engine, assignment, Places(Path("/configs"), None)))
    assert changed == owners
