"""Tags behind `<<` apply as in Compose, unless they decide which data a service mounts."""

import pytest

from orb.manifest import render
from tests.manifest.loading import loaded, refusal, warnings_of

BASE = (
    "services: {db: {image: db}, web: {image: web, ports: ['80:80'], environment: {DEBUG: a}, "
    "env_file: dev.env, dns: 10.0.0.9, build: {context: ., args: {A: b}}, depends_on: [db], "
    "extra_hosts: {far: 10.0.0.9}, command: [c], healthcheck: {test: [CMD, c]}, user: bob, "
    "labels: [a=b]}}\n"
)
DATA = (
    "name: shop\nvolumes: {data: {name: old, labels: {a: b}}}\nservices: {db: {image: db}, "
    "web: {image: web, volumes: ['/a:/a', 'data:/data'], volumes_from: [db]}}\n---\n"
)
WARNING = (
    "compose.yaml:5:{}: warning: the `!reset` or `!override` behind `<<` drops earlier values of "
    "`services.{}`, as in Compose; Orb used to keep them\n"
    "  Write the tag there too if you mean that."
)


def manifest(folder, anchor, service, name="web"):
    for file in ("dev.env", "prod.env"):
        (folder / file).write_text(f"{file[0]}=1")
    return f"{BASE}---\nx-a: {anchor}\nservices:\n  {name}: {service}\n"


def read(folder, text):
    found = loaded(folder, text)
    return render(found.app, found.given, found.builds)


@pytest.mark.parametrize(
    ("anchor", "web", "plain"),
    [
        ("&a {ports: !reset []}", "<<: *a, ports: [81]", "ports: !override [81]"),
        (
            "&a {ports: !reset []}",
            "<<: *a, extends: db, ports: [81]",
            "image: db, ports: !override [81]",
        ),
        ("[&b {ports: !reset []}, &a {<<: *b, ports: []}]", "<<: *a", "ports: !reset []"),
        (
            "&a {environment: {DEBUG: !reset null}}",
            "<<: *a, environment: {A: b}",
            "environment: !override {A: b}",
        ),
        (
            "&a {environment: {DEBUG: !reset null}}",
            "<<: *a, environment: null",
            "environment: !reset {}",
        ),
        ("&a !override {A: b}", "environment: {<<: *a}", "environment: !override {A: b}"),
        ("&a {A: b}", "environment: {<<: !override [*a]}", "environment: !override {A: b}"),
        ("&a !override {args: {}}", "build: {<<: *a}", "build: !override ."),
        ("&a {env_file: !reset []}", "<<: *a, env_file: prod.env", "env_file: !override prod.env"),
        ("&a {dns: !override [10.0.0.1]}", "<<: *a, dns: 10.0.0.2", "dns: !override 10.0.0.2"),
        ("&a {build: {args: !reset {}}}", "<<: *a, build: .", "build: !override ."),
        ("&a {depends_on: {db: !reset {}}}", "<<: *a, depends_on: []", "depends_on: !reset []"),
        (
            "&a {extra_hosts: {far: !reset null}}",
            "<<: *a, extra_hosts: {far: 10.0.0.2}",
            "extra_hosts: !override {far: 10.0.0.2}",
        ),
    ],
)
def test_it_applies_like_a_tag_in_that_place(tmp_path, anchor, web, plain):
    found, wanted = (manifest(tmp_path, anchor, f"{{{each}}}") for each in (web, plain))
    assert read(tmp_path, found) == read(tmp_path, wanted)
    assert (len(warnings_of(tmp_path, found)), warnings_of(tmp_path, wanted)) == (1, [])


def test_the_earlier_value_may_be_that_of_an_extended_service(tmp_path):
    service = "{<<: *a, extends: web, image: new, ports: !reset [], dns: []}"
    text = manifest(tmp_path, "&a {dns: !reset []}", service, "new")
    assert warnings_of(tmp_path, text) == [WARNING.format(9, "new.dns")]


def test_it_applies_in_the_short_form_too(tmp_path):
    text = "image: a\ndns: 10.0.0.1\n---\nx-a: &a {dns: !reset []}\n<<: *a\ndns: []\n"
    assert warnings_of(tmp_path, text + "application: web\n") == [WARNING.format(1, "web.dns")]


def test_a_section_of_the_short_form_is_no_key_of_its_service(tmp_path):
    base = "image: a\nnetworks: [front]\n---\nnetworks: {front: {}}\nreplicas: 2\n"
    assert read(tmp_path, base + "<<: {networks: !reset {}}") == read(tmp_path, base)


@pytest.mark.parametrize(
    ("use", "extends"),
    [("include: [base.yaml]", ""), ("", "extends: {file: base.yaml, service: web}")],
)
@pytest.mark.parametrize(
    ("start", "dns"),
    [
        ("web: {<<: !override {}", "10.0.0.1"),
        ("<<: {web: {dns: !reset []}}, web: {dns: []", "[]"),
    ],
)
def test_only_inner_tags_apply_to_what_a_service_builds_on(tmp_path, use, extends, start, dns):
    (tmp_path / "base.yaml").write_text("services: {web: {image: a, dns: 10.0.0.1}}")
    wanted = read(tmp_path, f"services: {{web: {{image: a, dns: {dns}}}}}")
    assert read(tmp_path, f"{use}\nservices: {{{start}, {extends}}}}}") == wanted


@pytest.mark.parametrize(
    ("override", "path"),
    [
        ("services: {web: {<<: {volumes: !reset []}, volumes: [/b]}}", "services.web.volumes"),
        ("services: {web: {<<: !override {image: a, volumes_from: [db]}}}", "services.web.volumes"),
        (
            "services: {web: {<<: {volumes_from: !reset []}, volumes_from: []}}",
            "services.web.volumes_from",
        ),
        (
            "services: {<<: !override {web: {extends: db}}}",
            "services.db`, `services.web.volumes`, `services.web.volumes_from",
        ),
        ("volumes: {data: {<<: !override {}}}", "volumes.data.name"),
        ("volumes: {<<: !override {data: null}}", "volumes.data.name"),
    ],
)
def test_it_is_refused_if_it_decides_about_data(tmp_path, override, path):
    assert refusal(tmp_path, DATA + override) == (
        f"compose.yaml:5:{override.index('<<') + 1}: the `!reset` or `!override` behind `<<` would "
        f"change which data is mounted: `{path}`\n  Write the tag outside the anchor to drop the "
        "earlier values, as in Compose. Remove it to keep them. If the app has run on Orb, it has "
        "kept them."
    )


@pytest.mark.parametrize(
    ("override", "plain"),
    [
        ("<<: !override {services: {}}", ""),
        (
            "services: {web: {<<: {volumes: !reset []}, volumes: ['data:/data', '/b:/a']}}",
            "services: {web: {volumes: !override ['data:/data', '/b:/a']}}",
        ),
        ("volumes: {data: {<<: !override {name: old}}}", "volumes: {data: {labels: !reset {}}}"),
        (
            "services: {new: !override {<<: {volumes: !reset []}, volumes: [], extends: web}}",
            "services: {new: {extends: web}}",
        ),
    ],
)
def test_it_is_accepted_if_both_readings_mount_the_same(tmp_path, override, plain):
    assert read(tmp_path, DATA + override) == read(tmp_path, DATA + plain)


@pytest.mark.parametrize(
    ("anchor", "web"),
    [
        ("{environment: {DEBUG: !reset null}}", "{<<: *a, environment: {DEBUG: ''}}"),
        ("{environment: !reset {}}", "{<<: *a, environment: [DEBUG=b]}"),
        ("{env_file: !reset []}", "{<<: *a, env_file: !override prod.env}"),
        ("{command: !override [a]}", "{<<: *a, command: [b]}"),
        ("{healthcheck: {test: !reset []}}", "{<<: *a, healthcheck: {test: [CMD, b]}}"),
        ("{ports: !reset []}", "{<<: *a, ports: !override ['443:443']}"),
        ("{ports: !reset []}", "{<<: *a}"),
        ("{ports: !reset []}", "!override {<<: *a, image: web, ports: ['443:443']}"),
        ("{ports: !reset []}", "{<<: [*a], ports: ['443:443']}"),
        ("{environment: {<<: !override {A: b}}}", "{<<: [*a]}"),
        ("{user: !reset null}", "{<<: *a, user: ann}"),
        ("{labels: {a: !reset null}}", "{<<: *a, labels: [c=d]}"),
        ("{deploy: {labels: {a: !reset null}}}", "{<<: *a, deploy: {replicas: 2}}"),
        ("!override {A: b}", "{environment: !override {<<: *a}}"),
    ],
)
def test_it_is_accepted_if_it_makes_no_difference(tmp_path, anchor, web):
    assert warnings_of(tmp_path, manifest(tmp_path, f"&a {anchor}", web)) == []


def test_values_that_compose_does_not_copy_get_a_warning(tmp_path):
    text = "x-a: &a !reset {user: ann}\nservices: {web: {<<: *a, image: web}}\n"
    said = (
        "compose.yaml:1:6: warning: unlike in Compose, `<<` copies these values although they have "
        "`!reset`\n  Remove the values or the tag."
    )
    assert warnings_of(tmp_path, text) == [said]
