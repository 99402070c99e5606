"""A program may request several changes at the same time with one client."""

import asyncio
from pathlib import Path

import pytest

from cli.client import Client
from cli.contexts import Context
from orb.tls import Identity
from tests.factories import an_app_spec
from tests.serving import Serving, serve


@pytest.mark.usefixtures("patience")
def test_no_change_is_refused_because_another_one_overtook_it(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[str]:
        folder = tmp_path / "ann"
        served._authority.issue(Identity("user", "ann"), folder)
        address = f"127.0.0.1:{served.port}"
        client = Client(Context(name="test", servers=(address,), certificates=folder))
        apps = (client.apply("default", an_app_spec(name=name)) for name in ("a", "b", "c"))
        await asyncio.gather(*apps, client.set_secret("default", "password", b"secret"))
        await client.close()
        return sorted(key.app for key in served.state.apps)

    assert serve(tmp_path, story) == ["a", "b", "c"]
