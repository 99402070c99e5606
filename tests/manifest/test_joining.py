"""Services that take something from others: what the spec says then, and what a person is told."""

from dataclasses import replace
from pathlib import Path

from orb.container import Networking
from orb.manifest.render import render
from orb.spec import Condition, Dependency, Mount, MountKind
from tests.manifest.loading import loaded, refusal, warnings_of


def notes_of(folder: Path, text: str) -> list[str]:
    found = [str(each) for each in loaded(folder, text).notes]
    return [each.replace(f"{folder}/", "") for each in found if "reserves 0.01 CPU" not in each]


VPN = """services:
  vpn: {image: vpn, container_name: gluetun}
  tor: {image: tor, network_mode: "container:gluetun", pid: "service:vpn"}
"""


def test_a_container_that_is_named_stands_for_its_service(tmp_path: Path) -> None:
    tor = loaded(tmp_path, VPN).app.services[0]
    assert tor.task.container.networking == Networking(mode="service:vpn")
    assert tor.task.container.security.pid == "service:vpn"
    assert tor.depends_on == (Dependency(service="vpn"),)


def test_why_they_share_a_node_is_said_with_the_line(tmp_path: Path) -> None:
    assert notes_of(tmp_path, VPN) == [
        "compose.yaml:3:21: note: tor runs on the node of vpn: it shares its network"
    ]


def test_what_has_the_network_of_another_has_no_names_of_its_own(tmp_path: Path) -> None:
    text = 'services:\n  a: {image: a, network_mode: "service:b", hostname: x}\n  b: {image: b}\n'
    said = "compose.yaml:2:44: warning: `hostname` has no effect: a uses the network of b"
    assert warnings_of(tmp_path, text) == [f"{said}\n  Set it for b."]
    assert loaded(tmp_path, text).app.services[0].task.container.hostname == ""


FILES = """services:
  php: {image: php, volumes: ["html:/var/www", "/srv/x:/x", "/cache"]}
  web:
    image: web
    volumes: ["/own:/x"]
    volumes_from: ["php:ro"]
    depends_on: {php: {condition: service_healthy}}
volumes: {html: {}}
"""


def test_the_mounts_of_another_that_have_a_name_or_a_path_are_its_own_too(tmp_path: Path) -> None:
    web = loaded(tmp_path, FILES).app.services[1]
    assert web.task.container.mounts == (
        Mount(kind=MountKind.BIND, source="/own", target="/x", create_host_path=True),
        Mount(kind=MountKind.VOLUME, source="html", target="/var/www", read_only=True),
    )
    assert web.task.container.volumes_from == ("php:ro",)
    assert web.depends_on == (Dependency(service="php", condition=Condition.HEALTHY),)


def test_who_shares_a_volume_is_said(tmp_path: Path) -> None:
    assert notes_of(tmp_path, FILES)[-1] == (
        "compose.yaml:8:11: note: php and web run on one node: they share the volume html"
    )


def test_what_is_joined_is_written_out_and_read_again(tmp_path: Path) -> None:
    for text in (VPN, FILES):
        found = loaded(tmp_path, text)
        written = render(found.app, found.given)
        again = loaded(tmp_path, written)
        assert again.app == found.app
        assert render(again.app, again.given) == written


def test_a_container_of_another_app_is_reached_on_a_network_of_both(tmp_path: Path) -> None:
    text = (
        "services:\n  web: {image: i, networks: [shared], external_links: [other]}\n"
        "networks: {shared: {name: everybody}}\n"
    )
    assert notes_of(tmp_path, text) == [
        "compose.yaml:2:56: note: other is reached by its name if it is on everybody too"
    ]


def test_files_that_go_along_are_shared_by_volumes_from_too(tmp_path: Path) -> None:
    (tmp_path / "a.conf").write_text("a")
    text = """services:
  web: {image: w, volumes: ['./a.conf:/etc/a.conf:ro'], configs: [c]}
  log: {image: l, volumes_from: [web], configs: [{source: c, target: /own}]}
configs: {c: {content: c}}
"""
    log, web = loaded(tmp_path, text).app.services
    own = replace(log.task.container.files[0], target="/own")
    assert log.task.container.files == (own, *web.task.container.files)


def test_a_fixed_address_outside_the_subnets_is_refused(tmp_path: Path) -> None:
    network = "networks: {lan: {ipam: {config: [{subnet: 10.6.0.0/24}, {subnet: 10.9.0.0/24}]}}}\n"
    text = "services: {a: {image: a, networks: {lan: {ipv4_address: 10.7.0.5}}}}\n" + network
    assert refusal(tmp_path, text).splitlines() == [
        "compose.yaml:1:37: 10.7.0.5 is in no subnet of the network lan",
        "  It has 10.6.0.0/24 and 10.9.0.0/24.",
    ]
    assert loaded(tmp_path, text.replace("10.7.0.5", "10.9.0.5")).app


def test_two_services_with_one_fixed_address_get_a_warning(tmp_path: Path) -> None:
    def said(first: str, second: str) -> list[str]:
        networks = "networks: {lan: {}, other: {}}\n"
        a, b = (
            f"{name}: {{image: i, networks: {{{one}}}}}"
            for name, one in (("a", first), ("b", second))
        )
        return warnings_of(tmp_path, f"services:\n  {a}\n  {b}\n{networks}")

    address = "{ipv4_address: 10.7.0.5}"
    warning = "compose.yaml:3:28: warning: a and b have the same address 10.7.0.5"
    remedy = "Only one of them can run on a node: change one address."
    assert said(f"lan: {address}", f"lan: {address}") == [f"{warning}\n  {remedy}"]
    assert said(f"lan: {address}", f"other: {address}") == []


def test_a_tmpfs_that_no_engine_can_share_is_refused(tmp_path: Path) -> None:
    text = "services:\n  a: {image: a, volumes: [{type: tmpfs, target: /x}]}\n"
    text += "  b: {image: b, volumes_from: [a]}\n"
    assert refusal(tmp_path, text).splitlines() == [
        "compose.yaml:3:17: `volumes_from`: the engine cannot share the tmpfs at /x",
        "  Write `tmpfs: /x` in both services: each then has its own.",
    ]
    assert loaded(tmp_path, text.replace("volumes: [{type: tmpfs, target: /x}]", "tmpfs: /x")).app


GLOBAL = """services:
  vpn: {image: vpn, deploy: {mode: global, placement: {constraints: [node.labels.edge==yes]}}}
  tor: {image: tor, network_mode: "service:vpn", deploy: {mode: global}}
"""


def test_a_global_sidecar_needs_the_constraints_of_what_it_joins(tmp_path: Path) -> None:
    said = "compose.yaml:3:21: warning: tor fails on nodes without vpn: it lacks the constraint"
    assert warnings_of(tmp_path, GLOBAL) == [
        f"{said} 'node.labels.edge == yes'\n  Give tor the constraints of vpn."
    ]
    same = GLOBAL.replace("global}}", "global, placement: {constraints: [node.labels.edge==yes]}}}")
    assert warnings_of(tmp_path, same) == []
