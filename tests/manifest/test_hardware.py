"""A USB stick is in one node, and one program at a time can use it."""

from pathlib import Path

import pytest

from tests.manifest.loading import loaded

NODE = "radio may run on any node with the path /dev/ttyUSB0, whatever is plugged in"
ORDER = "in a release, the new task of radio starts while the old one has /dev/ttyUSB0"
STICK = "devices: [/dev/net/tun, '/dev/ttyUSB0:/dev/radio']"
PINNED = "placement: {constraints: [node.name == n1]}"


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (STICK, [NODE, ORDER]),
        (f"{STICK}, volumes: ['data:/d']", [NODE]),
        (f"{STICK}, deploy: {{mode: global}}", [ORDER]),
        (f"{STICK}, deploy: {{{PINNED}, update_config: {{order: stop-first}}}}", []),
        (f"{STICK}, deploy: {{{PINNED}, mode: replicated-job}}", []),
        ("devices: [/dev/net/tun, /dev/dri, /dev/fuse, /dev/tty, /dev/video10]", []),
    ],
)
def test_hardware_is_warned_of(tmp_path: Path, settings: str, expected: list[str]) -> None:
    text = f"services: {{radio: {{image: app, {settings}}}}}\nvolumes: {{data: {{}}}}"
    assert sorted(one.message for one in loaded(tmp_path, text).warnings) == sorted(expected)
