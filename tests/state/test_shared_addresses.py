"""`scale` warns of replicas with the same fixed address."""

from pathlib import Path

import pytest

from controlplane.state.commands import Applied, ApplyApp, ScaleService
from tests.factories import a_service_key
from tests.manifest.loading import loaded
from tests.reconcilers.settling import Toy

MANIFEST = """
name: shop
services:
  web: {image: web:1, networks: {back: {ipv4_address: 172.30.0.5}}, deploy: {replicas: 0}}
networks:
  back: {ipam: {config: [{subnet: 172.30.0.0/24}]}}
"""
WARNING = (
    "warning: all replicas of web have the address 172.30.0.5: a second one on a node fails to "
    "start; run one replica, or remove the address and use the name of the service"
)


@pytest.mark.parametrize(("count", "warnings"), [(1, ()), (2, (WARNING,))])
def test_several_replicas_get_a_warning(
    tmp_path: Path, count: int, warnings: tuple[str, ...]
) -> None:
    toy = Toy()
    toy.do(ApplyApp(environment="default", spec=loaded(tmp_path, MANIFEST).app))
    answer = toy.do(ScaleService(service=a_service_key(), replicas=count))
    assert answer == Applied(number=2, details=(f"web: replicas 0 -> {count}", *warnings))
