"""A sidecar with data and more replicas than its service can stay down, so Orb warns."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ScaleService
from tests.manifest.test_autoscale import loaded
from tests.reconcilers.test_scaled_sidecars import Scaled
from tests.reconcilers.test_sidecars import SIDE, WITH_DATA, vpn
from tests.reconcilers.test_sidecars_in_steps import VPN

WARNING = (
    "warning: side has a volume and more replicas than vpn, so those with data on another node "
    "can stay down; give both the same number"
)


@pytest.mark.parametrize(
    ("sidecar", "count", "others", "warnings"),
    [
        (WITH_DATA, 1, {}, [WARNING]),
        (WITH_DATA, 1, {"side": 1}, []),
        (WITH_DATA, 0, {}, []),
        (SIDE, 1, {}, []),
    ],
)
def test_scale_warns(sidecar, count, others, warnings):
    cluster = Scaled().start(replace(sidecar, replicas=2), service=replace(vpn(), replicas=2))
    answer = cluster.do(ScaleService(service=VPN, replicas=count, others=others))
    assert [one for one in answer.details if one.startswith("warning")] == warnings


@pytest.mark.parametrize(
    ("web", "sidecar", "count"),
    [
        ("scale: 2", "scale: 3, volumes: ['data:/data']", 1),
        ("scale: 3", "scale: 3, volumes: ['data:/data']", 0),
        ("scale: 2", "scale: 3", 0),
        ("x-orb: {autoscale: {max: 5}}", "scale: 3, volumes: ['data:/data']", 1),
        ("x-orb: {autoscale: {min: 3, max: 5}}", "scale: 3, volumes: ['data:/data']", 0),
        ("x-orb: {autoscale: {max: 5}}", "scale: 3, volumes: ['data:/data:ro']", 0),
        ("scale: 2", "x-orb: {autoscale: {min: 3, max: 5}}, volumes: ['data:/data']", 1),
    ],
)
def test_a_manifest_gets_a_warning(tmp_path, web, sidecar, count):
    text = (
        f"services:\n  web: {{image: i, {web}}}\n"
        f"  side: {{image: i, network_mode: 'service:web', {sidecar}}}\nvolumes: {{data: }}\n"
    )
    said = "side has a volume and more replicas than web"
    assert [one.message for one in loaded(tmp_path, text).warnings].count(said) == count
