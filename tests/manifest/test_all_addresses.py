"""Ports whose `host_ip` means all addresses."""

from dataclasses import replace
from pathlib import Path

import pytest

from orb.manifest import ManifestError, load
from orb.spec import Port, PublishMode
from tests.manifest.loading import loaded

BOTH = """\
services:
  web:
    image: i
    ports:
      - {mode: ingress, host_ip: 0.0.0.0, target: 80, published: "8080", protocol: tcp}
      - {mode: ingress, host_ip: "::", target: 80, published: "8080", protocol: tcp}
"""


def test_a_port_for_ipv4_and_ipv6_as_compose_prints_it_counts_once(tmp_path: Path) -> None:
    found = loaded(tmp_path, BOTH)

    assert found.app.services[0].task.ports == (Port(target=80, published=8080),)


HOST = Port(target=80, published=8080, mode=PublishMode.HOST)


def on(address: str, more: str = "published: 8080, mode: host") -> str:
    return f"{{target: 80, host_ip: {address}, {more}}}"


def merged(folder: Path, *lists: str) -> tuple[tuple[Port, ...], list[str]]:
    """The ports of files with these lists, and the warnings."""
    paths = [folder / f"{number}.yaml" for number in range(len(lists))]
    for path, ports in zip(paths, lists, strict=True):
        path.write_text(f"name: a\nservices: {{web: {{image: i, ports: [{ports}]}}}}")
    found = load(paths, environment={})
    return found.app.services[0].task.ports, [each.message for each in found.warnings]


@pytest.mark.parametrize(
    ("lists", "expected"),
    [
        ([on("'::'")], replace(HOST, ipv6=True)),
        ([on("0.0.0.0")], HOST),  # noqa: S104 - nothing is bound
        ([on("'2001:db8::1'")], replace(HOST, host_ip="2001:db8::1")),
        ([on("'::'", "published: 8080")], Port(target=80, published=8080)),
        ([on("'::'") + "," + on("'0.0.0.0'")], replace(HOST, ipv6=True)),
        ([on("'0.0.0.0'") + "," + on("'::'")], replace(HOST, ipv6=True)),
        ([on("'::'"), on("'0.0.0.0'")], replace(HOST, ipv6=True)),
        ([on("'::'"), "'8080:80'"], Port(target=80, published=8080)),
        (["'8080:80'", on("null")], HOST),
    ],
)
def test_a_port_in_host_mode_includes_ipv6_if_an_entry_asks_for_it(
    tmp_path: Path, lists: list[str], expected: Port
) -> None:
    assert merged(tmp_path, *lists) == ((expected,), [])


def test_a_random_port_in_host_mode_that_misses_ipv6_is_warned_of(tmp_path: Path) -> None:
    warning = (
        "without `published`, `::` means only the node's `address`: "
        "clients that use IPv6 may not reach the port"
    )
    assert merged(tmp_path, on("'::'", "mode: host")) == ((replace(HOST, published=0),), [warning])


@pytest.mark.parametrize(
    ("lists", "first"),
    [
        (["'8080-8081:80-81'", "'8080:80'"], Port(target=80, published=8080)),
        (["'8080:80'", "'8080-8081:80-81'"], Port(target=80, published=8080)),
        (["'8080-8081:80-81'", on("null")], HOST),
    ],
)
def test_a_port_of_a_range_is_merged_like_a_single_one(
    tmp_path: Path, lists: list[str], first: Port
) -> None:
    assert merged(tmp_path, *lists) == ((first, Port(target=81, published=8081)), [])


@pytest.mark.parametrize(
    "lists",
    [
        [on("'::'") + ", '8080-8081:80-81'"],
        ["'8080:80', '8080-8081:80-81'", on("null")],
    ],
)
def test_a_range_that_would_drop_the_settings_of_a_port_is_refused(
    tmp_path: Path, lists: list[str]
) -> None:
    with pytest.raises(ManifestError) as caught:
        merged(tmp_path, *lists)

    assert str(caught.value).partition(": ")[2] == (
        "this range would drop the settings that another entry gives the port 8080/tcp\n"
        "  Put the range first in the list, or leave that port out of it."
    )


RANDOM, RANDOM_ON_HOST = Port(target=80, published=0), replace(HOST, published=0)


@pytest.mark.parametrize("in_one_file", [True, False])
@pytest.mark.parametrize(
    ("entries", "expected"),
    [
        ([on("'0.0.0.0'", "mode: host"), "{target: 80}"], (RANDOM,)),
        ([on("'0.0.0.0'", "mode: ingress"), "'80'"], (RANDOM,)),
        (["'80'", on("'0.0.0.0'", "mode: host")], (RANDOM_ON_HOST,)),
        ([on("'::'", "mode: host"), "'80'"], (RANDOM_ON_HOST, RANDOM)),
    ],
)
def test_ports_without_a_published_number_are_merged_as_in_compose(
    tmp_path: Path, entries: list[str], expected: tuple[Port, ...], *, in_one_file: bool
) -> None:
    lists = [", ".join(entries)] if in_one_file else entries
    assert merged(tmp_path, *lists)[0] == expected


@pytest.mark.parametrize(
    ("keys", "is_told"),
    [
        ("ports: ['0.0.0.0:80:80']", True),
        ("ports: ['79:79', '0.0.0.0:80-81:80-81', '0.0.0.0::82']", True),
        ("ports: [{target: 80, published: 80, host_ip: 0.0.0.0}]", True),
        ("ports: [{target: 80, published: 80, host_ip: 0.0.0.0, mode: host}]", False),
        ("ports: ['80:80', '10.0.0.0:81:81', '[::]:82:82']", False),
        ("ports: ['0.0.0.0:80:80'], network_mode: host", False),
    ],
)
def test_ports_for_ipv4_that_answer_over_ipv6_get_one_warning(
    tmp_path: Path, keys: str, *, is_told: bool
) -> None:
    found = loaded(tmp_path, f"services: {{web: {{image: i, {keys}}}}}")

    warning = "ports at `0.0.0.0` also answer over IPv6, unlike in Compose"
    assert [each.message for each in found.warnings] == [warning] * is_told


@pytest.mark.parametrize("in_one_file", [True, False])
@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("entries", "warnings"),
    [
        (["'[::]:80:80'", "'0.0.0.0:80:80'"], 0),
        (["'[::]:80:80'", "{target: 80, published: 80, host_ip: 0.0.0.0}"], 0),
        (["{target: 80, published: 80, host_ip: '::'}", "'0.0.0.0:80:80'"], 0),
        (["'[::]:80-81:80-81'", "'0.0.0.0:80-81:80-81'"], 0),
        (["'[::]:80-81:80-81'", "'0.0.0.0:80-82:80-82'"], 1),
        (["'[::]:80:80/udp'", "'0.0.0.0:80:80'"], 1),
    ],
)
def test_ports_that_ask_for_ipv6_too_get_no_warning_of_it(
    tmp_path: Path, entries: list[str], warnings: int, order: int, *, in_one_file: bool
) -> None:
    lists = [", ".join(entries[::order])] if in_one_file else entries[::order]
    assert sum("over IPv6" in one for one in merged(tmp_path, *lists)[1]) == warnings
