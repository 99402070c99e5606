"""Files on top of each other, by Compose's rules."""

from pathlib import Path

import pytest

from orb.manifest import ManifestError, load
from orb.manifest.diagnostics import Problems
from orb.manifest.emit import Value
from orb.manifest.merge import merge, without_directives
from orb.manifest.nodes import ListNode, MapNode, Node, Scalar
from orb.manifest.yaml12 import parse
from tests.manifest.loading import loaded


def plain(node: Node | None) -> Value:
    match node:
        case MapNode():
            return {key: plain(entry.node) for key, entry in node.entries.items()}
        case ListNode():
            return [plain(item) for item in node.items]
        case Scalar():
            return node.value
        case None:
            return None


def merged(*bodies: str) -> Value:
    """The service `web` of several files."""
    problems = Problems()
    roots = [
        root
        for number, body in enumerate(bodies)
        for root in parse(f"services:\n  web:\n    {body}\n", f"{number}.yaml", problems)
    ]
    found = roots[0]
    for root in roots[1:]:
        found = merge(found, root, (), problems)
    assert problems.found == []
    tree = plain(without_directives(found))
    assert isinstance(tree, dict)
    assert isinstance(tree["services"], dict)
    return tree["services"]["web"]


@pytest.mark.parametrize(
    ("base", "over", "expected"),
    [
        ("image: a", "image: b", {"image": "b"}),
        ("image: a", "tty: true", {"image": "a", "tty": True}),
        ("image: a", "image:", {"image": "a"}),
        ("deploy: {replicas: 1, mode: global}", "deploy: {replicas: 2}",
         {"deploy": {"replicas": 2, "mode": "global"}}),
        ("command: [a, b]", "command: [c]", {"command": ["c"]}),
        ("command: [a, b]", "command: c d", {"command": "c d"}),
        ("x-orb: {autoscale: {lag: {command: [llen, a]}}}",
         "x-orb: {autoscale: {lag: {command: [llen, b]}}}",
         {"x-orb": {"autoscale": {"lag": {"command": ["llen", "b"]}}}}),
        ("entrypoint: [a]", "entrypoint: [b]", {"entrypoint": ["b"]}),
        ("healthcheck: {test: [CMD, a], retries: 1}", "healthcheck: {test: b}",
         {"healthcheck": {"test": "b", "retries": 1}}),
        ("environment: {A: 1, B: 1}", "environment: [B=2, C]",
         {"environment": {"A": 1, "B": "2", "C": None}}),
        ("labels: [a=1]", "labels: {a: 2}", {"labels": {"a": 2}}),
        ("security_opt: [a]", "security_opt: [b, a]", {"security_opt": ["a", "b"]}),
        ("gpus: [{count: 1}]", "gpus: [{count: 1}, {count: 2}]",
         {"gpus": [{"count": 1}, {"count": 2}]}),
        ("extra_hosts: {a: 10.0.0.1, b: 10.0.0.2}", "extra_hosts: {a: !reset null}",
         {"extra_hosts": ["b=10.0.0.2"]}),
        ("extra_hosts: {a: 10.0.0.1}", "extra_hosts: {a: !override 10.0.0.2}",
         {"extra_hosts": ["a=10.0.0.2"]}),
        ("extra_hosts: ['a:::1', 'ab=::2']", "extra_hosts: {a: !reset 10.0.0.1}",
         {"extra_hosts": ["ab=::2"]}),
        ("expose: !reset [1]", "expose: [2]", {"expose": [2]}),
        ("dns: 1.1.1.1", "dns: [1.1.1.1, 8.8.8.8]", {"dns": ["1.1.1.1", "8.8.8.8"]}),
        ("env_file: a.env", "env_file: [b.env]", {"env_file": ["a.env", "b.env"]}),
        ("profiles: [a]", "profiles: [a, b]", {"profiles": ["a", "b"]}),
        ("ports: ['80:80']", "ports: ['80:80', '81:80']", {"ports": ["80:80", "81:80"]}),
        ("ports: ['80:80']", "ports: [{target: 80, published: 80}]",
         {"ports": [{"target": 80, "published": 80}]}),
        ("volumes: ['a:/x', 'b:/y']", "volumes: ['c:/x:ro']",
         {"volumes": ["c:/x:ro", "b:/y"]}),
        ("volumes: ['a:/x/']", "volumes: [{type: tmpfs, target: /x}]",
         {"volumes": [{"type": "tmpfs", "target": "/x"}]}),
        ("secrets: [a]", "secrets: [{source: a, mode: 1}]",
         {"secrets": [{"source": "a", "mode": 1}]}),
        ("secrets: [a]", "secrets: [{source: b, target: /run/secrets/a}]",
         {"secrets": [{"source": "b", "target": "/run/secrets/a"}]}),
        ("configs: [a]", "configs: [{source: b, target: /a}]",
         {"configs": [{"source": "b", "target": "/a"}]}),
        ("depends_on: [a]", "depends_on: {b: {condition: x}}",
         {"depends_on": {"a": {"condition": "service_started", "required": True},
                         "b": {"condition": "x"}}}),
        ("depends_on: [a]", "depends_on: {a: {condition: x}}",
         {"depends_on": {"a": {"condition": "x", "required": True}}}),
        ("networks: [a]", "networks: [b]", {"networks": {"a": None, "b": None}}),
        ("depends_on: {a: {condition: x}}", "depends_on: [a, b]",
         {"depends_on": {"a": {"condition": "service_started", "required": True},
                         "b": {"condition": "service_started", "required": True}}}),
        ("networks: {n: {aliases: [x]}}", "networks: {n: {aliases: [y, x]}}",
         {"networks": {"n": {"aliases": ["x", "y"]}}}),
        ("devices: ['/dev/a:/dev/x']", "devices: ['/dev/b:/dev/x', /dev/c]",
         {"devices": ["/dev/b:/dev/x", "/dev/c"]}),
        ("build: {args: [A=1, B=1], tags: [x]}", "build: {args: {A: 2}, tags: [x, y]}",
         {"build": {"args": {"A": 2, "B": "1"}, "tags": ["x", "y"]}}),
        ("build: .", "build: {target: x}", {"build": {"context": ".", "target": "x"}}),
        ("logging: {driver: a, options: {x: 1}}", "logging: {driver: b}",
         {"logging": {"driver": "b"}}),
        ("logging: {driver: a, options: {x: 1}}", "logging: {options: {y: 2}}",
         {"logging": {"driver": "a", "options": {"x": 1, "y": 2}}}),
        ("extra_hosts: ['a:1.1.1.1']", "extra_hosts: ['b:2.2.2.2', 'a:1.1.1.1']",
         {"extra_hosts": ["a:1.1.1.1", "b:2.2.2.2"]}),
        ("extra_hosts: {a: 1.1.1.1}", "extra_hosts: ['b:2.2.2.2']",
         {"extra_hosts": ["a=1.1.1.1", "b:2.2.2.2"]}),
        ("ulimits: {core: 1, nproc: 2}", "ulimits: {core: {soft: 1, hard: 2}}",
         {"ulimits": {"core": {"soft": 1, "hard": 2}, "nproc": 2}}),
        ("ulimits: {core: {soft: 1, hard: 2}}", "ulimits: {core: {hard: 3}}",
         {"ulimits": {"core": {"soft": 1, "hard": 3}}}),
        ("build: {ulimits: {core: 1}}", "build: {ulimits: {core: {soft: 1, hard: 2}}}",
         {"build": {"ulimits": {"core": {"soft": 1, "hard": 2}}}}),
        ("ports: ['80:80']", "ports: !reset []", {}),
        ("environment: {A: 1, B: 2}", "environment: {A: !reset null}", {"environment": {"B": 2}}),
        ("ports: ['80:80']", "ports: !override ['81:81']", {"ports": ["81:81"]}),
        ("deploy: {replicas: 1, mode: global}", "deploy: !override {replicas: 2}",
         {"deploy": {"replicas": 2}}),
        ("x-orb: {ingress: {host: a, port: 1}, rollout: {steps: [10%, 50%]}}",
         "x-orb: {ingress: [{host: A, path: /}, {host: b}], rollout: {steps: [5%]}}",
         {"x-orb": {"ingress": [{"host": "A", "path": "/"}, {"host": "b"}],
                    "rollout": {"steps": ["5%"]}}}),
    ],
)  # fmt: skip
def test_a_service_of_two_files(base: str, over: str, expected: Value) -> None:
    assert merged(base, over) == expected


def test_a_reset_with_nothing_under_it_leaves_nothing() -> None:
    assert merged("ports: !reset ['80:80']\n    tty: true") == {"tty": True}


PARTS = [
    "image: a", "image: b", "environment: {A: 1}", "environment: [A=2, B=3]", "ports: ['80:80']",
    "ports: ['80:80', '81:81']", "deploy: {replicas: 1}", "deploy: {replicas: 2, mode: global}",
    "depends_on: [a]", "depends_on: {a: {condition: x}}", "networks: {n: {aliases: [x]}}",
    "networks: [n, m]", "build: {args: [A=1]}", "build: {args: {A: 2, B: 1}}", "build: .",
    "devices: ['/a:/x', /b]", "devices: ['/c:/x']", "secrets: [a]", "secrets: [{source: a}]",
    "extra_hosts: ['a:1']", "extra_hosts: {a: 1, b: 2}", "ulimits: {a: 1}",
    "ulimits: {a: {soft: 1, hard: 2}}", "logging: {options: {a: b}}", "volumes: ['a:/x']",
    "volumes: ['b:/x', 'c:/y']", "command: a", "security_opt: [x]", "tty:",
]  # fmt: skip


@pytest.mark.parametrize("first", PARTS)
def test_merging_is_associative(first: str) -> None:
    problems = Problems()
    trees = {body: parse(f"services: {{web: {{{body}}}}}", "f", problems)[0] for body in PARTS}
    for second in PARTS:
        bottom = merge(trees[first], trees[second], (), problems)
        for third in PARTS:
            left = merge(bottom, trees[third], (), problems)
            right = merge(
                trees[first], merge(trees[second], trees[third], (), problems), (), problems
            )
            assert plain(left) == plain(right), (first, second, third)
    assert problems.found == []


def test_values_of_different_kinds_are_refused_with_both_places(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text("services: {web: {image: i, deploy: {replicas: 1}}}\n")
    (tmp_path / "b.yaml").write_text("services: {web: {deploy: [1]}}\n")
    with pytest.raises(ManifestError) as caught:
        load([tmp_path / "a.yaml", tmp_path / "b.yaml"], environment={})
    assert str(caught.value).replace(f"{tmp_path}/", "") == (
        "b.yaml:1:26: `services.web.deploy` is a list here and a map in a.yaml:1:36\n"
        "  Write both in the same form, or replace it with `!override`."
    )


def test_an_error_names_the_file_that_the_value_came_from(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text("services: {web: {image: i, mem_limit: 1g}}\n")
    (tmp_path / "b.yaml").write_text("services: {web: {mem_limit: lots}}\n")
    with pytest.raises(ManifestError) as caught:
        load([tmp_path / "a.yaml", tmp_path / "b.yaml"], environment={})
    (found,) = caught.value.diagnostics
    assert (found.place.file, found.place.line) == (str(tmp_path / "b.yaml"), 1)


def test_of_two_things_at_one_place_the_last_counts_and_that_is_said(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(
        "services: {web: {image: i, volumes: ['a:/x', 'b:/y', 'b:/x/'], devices: [/a, '/b:/a']}}\n"
        "volumes: {a: , b: }\n"
    )
    found = load([tmp_path / "a.yaml"], environment={})
    container = found.app.services[0].task.container
    assert [(mount.source, mount.target) for mount in container.mounts] == [
        ("b", "/x"),
        ("b", "/y"),
    ]
    assert [device.source for device in container.security.devices] == ["/b"]
    assert [str(each).replace(f"{tmp_path}/", "") for each in found.warnings] == [
        "a.yaml:1:38: warning: this has no effect: a.yaml:1:54 sets the same target again",
        "a.yaml:1:74: warning: this has no effect: a.yaml:1:78 sets the same target again",
    ]


def test_pools_of_a_network_are_merged_by_their_subnets(tmp_path: Path) -> None:
    head = "services: {web: {image: i}}\nnetworks: {default: {ipam: {config: "
    (tmp_path / "a.yaml").write_text(head + "[{subnet: 10.1.0.0/16}]}}}\n")
    (tmp_path / "b.yaml").write_text(
        head + "[{subnet: 10.1.0.0/16, gateway: 10.1.0.9}, {subnet: 10.2.0.0/16}]}}}\n"
    )
    app = load([tmp_path / "a.yaml", tmp_path / "b.yaml"], environment={}).app
    (network,) = app.services[0].task.container.networking.networks
    assert [(pool.subnet, pool.gateway) for pool in network.ipam.pools] == [
        ("10.1.0.0/16", "10.1.0.9"),
        ("10.2.0.0/16", ""),
    ]


def test_a_replacing_value_is_text_as_it_stands(tmp_path: Path) -> None:
    text = """
services:
  web:
    image: a
    user: !override '010'
    environment: {A: !override "1.10", B: !override 'null', C: !override 1.10}
"""
    container = loaded(tmp_path, text).app.services[0].task.container
    assert container.user == "010"
    assert container.environment == {"A": "1.10", "B": "null", "C": "1.10"}


@pytest.mark.parametrize("target", ["/srv//data", "/srv/./data", "/srv/data/.", "//srv/data/"])
@pytest.mark.parametrize("form", ["'new:%s'", "{type: volume, source: new, target: '%s'}"])
def test_a_mount_replaces_one_with_another_spelling_of_its_target(target: str, form: str) -> None:
    over = f"volumes: [{form % target}]"
    assert merged("volumes: ['old:/srv/data']", over) == merged(over)


def test_two_forms_of_a_key_of_build_are_named_by_its_path() -> None:
    problems = Problems()
    base, over = (
        parse(f"services: {{web: {{build: {{ssh: {ssh}}}}}}}", "f", problems)[0]
        for ssh in ("[default]", "{key: id}")
    )
    merge(base, over, (), problems)
    assert [found.message for found in problems.found] == [
        "`services.web.build.ssh` is a map here and a list in f:1:31"
    ]


def test_a_variable_that_an_included_file_resets_gets_no_value(tmp_path: Path) -> None:
    (tmp_path / "web.yaml").write_text(
        "services: {web: {image: a, environment: {A: !reset null, B: null}}}"
    )
    (web,) = loaded(tmp_path, "include: [web.yaml]", {"A": "1", "B": "2"}).app.services
    assert web.task.container.environment == {"B": "2"}


def write_web(path: Path, settings: str, include: str = "") -> Path:
    path.write_text(f"include: [{include}]\nservices: {{web: {{image: a, {settings}}}}}")
    return path


def variables_of_web(*paths: Path) -> set[str]:
    (web,) = load(paths, environment={}).app.services
    return set(web.task.container.environment)


@pytest.mark.parametrize(
    "web",
    [
        "!reset null",
        "!override {image: a}",
        "{image: a, environment: !reset null}",
        "{image: a, environment: !override {}}",
        "{image: a, environment: {A: !reset null}}",
    ],
)
def test_tags_of_an_included_file_leave_other_files_alone(tmp_path: Path, web: str) -> None:
    first = write_web(tmp_path / "first.yaml", "environment: {A: 1}")
    (tmp_path / "tags.yaml").write_text(f"services: {{web: {web}}}")
    (later := tmp_path / "later.yaml").write_text("include: [tags.yaml]")
    (both := tmp_path / "both.yaml").write_text("include: [tags.yaml, first.yaml]")
    assert variables_of_web(first, later) == variables_of_web(both) == {"A"}


@pytest.mark.parametrize(("value", "left"), [("!reset null", set()), ("{A: !reset null}", {"B"})])
def test_a_reset_applies_to_all_included_and_earlier_files(
    tmp_path: Path, value: str, left: set[str]
) -> None:
    first = write_web(tmp_path / "first.yaml", "environment: {A: 1}")
    write_web(tmp_path / "second.yaml", "environment: {A: 2, B: 2}")
    later = write_web(tmp_path / "later.yaml", f"environment: {value}", "second.yaml")
    both = write_web(tmp_path / "both.yaml", f"environment: {value}", "first.yaml, second.yaml")
    assert variables_of_web(first, later) == variables_of_web(both) == left


@pytest.mark.parametrize("include", ["", "second.yaml"])
def test_a_reset_of_extends_names_no_service(tmp_path: Path, include: str) -> None:
    first = write_web(tmp_path / "first.yaml", "environment: {A: 1}")
    write_web(tmp_path / "second.yaml", "user: a")
    later = write_web(tmp_path / "later.yaml", "extends: !reset null", include)
    assert variables_of_web(first, later) == {"A"}


@pytest.mark.parametrize("value", ["null", "{}"])
def test_a_reset_of_all_services_keeps_those_that_the_file_includes(
    tmp_path: Path, value: str
) -> None:
    first = write_web(tmp_path / "first.yaml", "environment: {A: 1}")
    write_web(tmp_path / "second.yaml", "environment: {B: 2}")
    later = tmp_path / "later.yaml"
    later.write_text(f"include: [second.yaml]\nservices: !reset {value}")
    assert variables_of_web(first, later) == {"B"}


@pytest.mark.parametrize(("key", "item"), [("volumes", "/data"), ("ports", "80:80")])
def test_an_extended_service_may_have_a_list_without_items(
    tmp_path: Path, key: str, item: str
) -> None:
    write_web(tmp_path / "base.yaml", f"{key}: null")
    own = f"{key}: ['{item}']"
    extends = "extends: {file: base.yaml, service: web}"
    extending = write_web(tmp_path / "extending.yaml", f"{own}, {extends}")
    plain = write_web(tmp_path / "plain.yaml", own)
    assert load([extending], environment={}).app == load([plain], environment={}).app


@pytest.mark.parametrize("nothing", ["null", "~", ""])
def test_an_override_without_a_name_keeps_that_of_the_app(tmp_path, nothing):
    files = [tmp_path / "compose.yaml", tmp_path / "override.yaml"]
    files[0].write_text("name: shop\nservices: {web: {image: a}}")
    files[1].write_text(f"name: {nothing}")
    assert load(files, environment={}).app.name == "shop"
