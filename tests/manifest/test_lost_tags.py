"""A tag of an anchor that `<<` does not copy leaves no earlier value that Compose removes."""

import pytest

from tests.manifest.loading import refusal, warnings_of

BASE = (
    "services: {db: {image: db}, web: {image: web, ports: ['80:80'], environment: {DEBUG: a}, "
    "env_file: dev.env, dns: 10.0.0.9, build: {context: ., args: {A: b}}, depends_on: [db], "
    "extra_hosts: {far: 10.0.0.9}, command: [c], healthcheck: {test: [CMD, c]}, user: bob, "
    "labels: [a=b]}}\n"
)
SAID = (
    "compose.yaml:5:{}: `<<` does not copy the `!reset` or `!override` for `services.{}`\n"
    "  Write the tag there to drop the earlier values, as in Compose. Remove it from the anchor to "
    "keep them. If the app has run on Orb, it has kept them."
)


def manifest(folder, anchor, service, name="web"):
    for file in ("dev.env", "prod.env"):
        (folder / file).touch()
    return f"{BASE}---\nx-a: {anchor}\nservices:\n  {name}: {service}\n"


@pytest.mark.parametrize(
    ("anchor", "web", "path"),
    [
        ("&a {ports: !reset []}", "{<<: *a, ports: ['443:443']}", ".ports"),
        ("&a {ports: !reset []}", "{<<: *a, extends: db, ports: ['443:443']}", ".ports"),
        ("[&b {ports: !reset []}, &a {<<: *b, ports: []}]", "{<<: *a}", ".ports"),
        (
            "&a {environment: {DEBUG: !reset null}}",
            "{<<: *a, environment: {A: b}}",
            ".environment.DEBUG",
        ),
        (
            "&a {environment: {DEBUG: !reset null}}",
            "{<<: *a, environment: null}",
            ".environment.DEBUG",
        ),
        ("&a !override {A: b}", "{environment: {<<: *a}}", ".environment"),
        ("&a !override {args: {}}", "{build: {<<: *a}}", ".build"),
        ("&a {image: new}", "{<<: !override [*a]}", ""),
        ("&a {env_file: !reset []}", "{<<: *a, env_file: prod.env}", ".env_file"),
        ("&a {dns: !override [10.0.0.1]}", "{<<: *a, dns: 10.0.0.2}", ".dns"),
        ("&a {build: {args: !reset {}}}", "{<<: *a, build: .}", ".build.args"),
        ("&a {depends_on: {db: !reset {}}}", "{<<: *a, depends_on: []}", ".depends_on.db"),
        (
            "&a {extra_hosts: {far: !reset null}}",
            "{<<: *a, extra_hosts: {far: 10.0.0.2}}",
            ".extra_hosts.far",
        ),
    ],
)
def test_it_is_refused_if_an_earlier_value_would_stay(tmp_path, anchor, web, path):
    said = SAID.format(8 + web.index("<<"), f"web{path}")
    assert refusal(tmp_path, manifest(tmp_path, anchor, web)) == said


def test_the_earlier_value_may_be_that_of_an_extended_service(tmp_path):
    service = "{<<: *a, extends: web, ports: !reset [], dns: []}"
    text = manifest(tmp_path, "&a {dns: !reset []}", service, "new")
    assert refusal(tmp_path, text) == SAID.format(9, "new.dns")


def test_the_short_form_is_checked_too(tmp_path):
    text = "image: a\ndns: 10.0.0.1\n---\nx-a: &a {dns: !reset []}\n<<: *a\ndns: []\n"
    assert refusal(tmp_path, text + "application: web\n") == SAID.format(1, "web.dns")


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
