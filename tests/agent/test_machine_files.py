"""What a task makes of the machine that it runs on, and of others that share its networks."""

from dataclasses import replace

import pytest

from agent.runtime.containers.mounts import only_found
from agent.runtime.containers.subnets import sparing
from agent.runtime.placeholders import with_placeholders
from orb.container import IpamPool
from orb.host_paths import is_a_file
from orb.ids import TaskId
from orb.spec import Mount, MountKind, VolumeSpec
from orb.work import Assignment
from tests.agent.builders import an_assignment


def a_task(**container: object) -> Assignment:
    made = an_assignment(image="app:1")
    changed = replace(made.spec.container, **container)  # type: ignore[arg-type]
    return replace(made, spec=replace(made.spec, container=changed))


def test_placeholders_are_what_differs_between_tasks() -> None:
    volume = Mount(
        kind=MountKind.VOLUME,
        source="data",
        target="/data",
        volume=VolumeSpec(name="data", outside_name="data-{{.Task.Slot}}"),
    )
    made = a_task(
        hostname="web-{{.Task.Slot}}",
        environment={"A": "{{.Node.Hostname}}/{{.Task.Name}}", "B": "{{ .Time }}"},
        mounts=(volume, Mount(kind=MountKind.BIND, source="/s/{{.Task.Slot}}", target="/s")),
    )
    assignment = replace(made, task=TaskId(255), replica=made.replica._replace(number=3))
    service = made.replica.service
    container = with_placeholders(assignment, "n1").spec.container
    assert container.hostname == "web-3"
    assert container.environment == {"A": f"n1/{service}.3.ff", "B": "{{ .Time }}"}
    assert [mount.source for mount in container.mounts] == ["data", "/s/3"]
    assert container.mounts[0].volume == VolumeSpec(name="data", outside_name="data-3")


def test_a_task_without_placeholders_stays_the_same() -> None:
    assignment = a_task(environment={"A": "{{.Time}}"})
    assert with_placeholders(assignment, "n1") is assignment


def bind(source: str) -> Mount:
    return Mount(kind=MountKind.BIND, source=source, target="/x", create_host_path=True)


def test_no_folder_is_made_of_what_can_only_be_a_file() -> None:
    mounts = tuple(map(bind, ("/srv/data", "/var/run/none.sock", "/srv/app.conf")))
    made = replace(a_task(mounts=mounts), make_paths=True)
    found = only_found(made).spec.container.mounts
    assert [mount.create_host_path for mount in found] == [True, False, False]


@pytest.mark.parametrize(
    ("path", "is_file"),
    [
        ("/etc/timezone", True), ("/etc//localtime", True), ("/etc/passwd", True),
        ("/srv/nginx.conf", True), ("/srv/conf.d", False), ("/srv/www", False),
        ("/srv/v1.2", False), ("/srv/.env", True), ("/srv/.config", False),
    ],
)  # fmt: skip
def test_files_are_known_by_their_names(path: str, *, is_file: bool) -> None:
    assert is_a_file(path) is is_file


@pytest.mark.parametrize(
    ("pool", "reserved", "found"),
    [
        ({"subnet": "10.7.1.0/24"}, ("10.7.1.2",), ("10.7.1.128/25", "10.7.1.1")),
        ({"subnet": "10.7.1.0/24"}, ("10.7.1.2", "10.7.1.200"), ("10.7.1.64/26", "10.7.1.1")),
        ({"subnet": "10.7.1.0/24"}, ("10.7.1.1",), ("10.7.1.128/25", "")),
        ({"subnet": "10.7.1.0/24", "gateway": "10.7.1.9"}, ("10.7.1.2",),
         ("10.7.1.128/25", "10.7.1.9")),
        ({"subnet": "10.7.1.0/29"}, ("10.7.1.2", "10.7.1.6"), ("10.7.1.4/31", "10.7.1.1")),
        ({"subnet": "10.7.1.0/24"}, ("10.8.1.2", "fd00::2"), ("", "")),
        ({"subnet": "10.7.0.0/16", "ip_range": "10.7.5.0/24"}, ("10.7.0.2",), ("10.7.5.0/24", "")),
        ({"subnet": "fd00::/64"}, ("fd00::2",), ("fd00::1:0/112", "fd00::1")),
        ({"subnet": "fd00::/48"}, ("fd00::2", "fd00::1:2"), ("fd00::2:0/112", "fd00::1")),
        ({"subnet": "fd00::/64"}, ("fd00::5:2",), ("fd00::/112", "fd00::1")),
        ({"subnet": "fd00::/120"}, ("fd00::2",), ("fd00::80/121", "fd00::1")),
        ({}, ("10.7.1.2",), ("", "")),
        ({"subnet": "10.7.1.0/24", "aux_addresses": {"r": ""}}, ("10.7.1.2",),
         ("10.7.1.128/25", "10.7.1.1")),
        ({"subnet": "10.7.1.0/24", "ip_range": "10.7.1.128/25"}, ("10.7.1.1", "10.7.1.200"),
         ("10.7.1.128/26", "")),
        ({"subnet": "10.7.1.0/24", "aux_addresses": {"r": "10.7.1.1"}}, ("10.7.1.9",),
         ("10.7.1.128/25", "")),
        ({"subnet": "10.7.1.0/29", "aux_addresses": {"a": "10.7.1.2", "b": "10.7.1.3"}},
         ("10.7.1.6",), ("10.7.1.4/31", "10.7.1.1")),
    ],
)  # fmt: skip
def test_fixed_addresses_are_left_to_those_who_name_them(
    pool: dict[str, str], reserved: tuple[str, ...], found: tuple[str, str]
) -> None:
    kept = sparing(IpamPool(**pool), reserved)
    assert (kept.ip_range, kept.gateway) == found
