"""Calls to a `hostname` pass no proxy on the node of a replica."""

import pytest

from tests.manifest.loading import loaded


def warnings(folder, api, web):
    text = f"name: shop\nservices:\n  api: {{image: i, {api}}}\n  web: {{image: i, {web}}}\n"
    return [one.message for one in loaded(folder, text + "volumes: {d: }").warnings]


@pytest.mark.parametrize(
    ("name", "web"),
    [
        ("api", "depends_on: [api]"),
        ("Back", "environment: {URL: 'http://back:80/'}"),
        ("api.local", "command: [run, --host=api.local]"),
    ],
)
def test_a_host_name_that_another_service_mentions_is_warned_of(tmp_path, name, web):
    why = "on its own node, a `hostname` also leads to containers that are not ready"
    assert warnings(tmp_path, f"hostname: {name}", web) == [
        f"calls to '{name}' can fail during a release: {why}"
    ]


@pytest.mark.parametrize(
    ("api", "web"),
    [
        ("hostname: api", "environment: {URL: 'http://api.shop'}"),
        ("hostname: api", "environment: {URL: 'http://api.shop/api'}, depends_on: [api]"),
        ("hostname: api, command: [api]", ""),
        ("hostname: back", "depends_on: [api]"),
        ("hostname: 'api-{{.Task.Slot}}'", "depends_on: [api]"),
        ("hostname: api, volumes: ['d:/d']", "depends_on: [api]"),
    ],
)
def test_other_host_names_are_not(tmp_path, api, web):
    assert warnings(tmp_path, api, web) == []


@pytest.mark.parametrize(
    ("api", "web", "is_warned"),
    [
        ("", "depends_on: [api]", True),
        ("", "environment: {TO: back}", True),
        ("volumes: ['d:/d']", "depends_on: [api]", True),
        ("volumes: ['d:/var/lib/mysql']", "depends_on: [api]", False),
        ("", "depends_on: [api], environment: {TO: api.shop}", False),
        ("", "hostname: front, environment: {NAME: front}", False),
    ],
)
def test_nginx_keeps_the_address_of_a_host_name(tmp_path, api, web, is_warned):
    services = f"api: {{image: i, hostname: back, {api}}}, web: {{image: nginx, {web}}}"
    found = loaded(tmp_path, f"name: shop\nservices: {{{services}}}\nvolumes: {{d: }}")
    said = (
        "if web calls 'back', it can keep the address of one container, and fail from the next "
        "release of api until you restart web"
    )
    assert [one.message for one in found.warnings] == ([said] if is_warned else [])


@pytest.mark.parametrize("image", ["i", "nginx"])
@pytest.mark.parametrize("port", ["", "expose: [80]"])
def test_an_alias_only_helps_with_a_port(tmp_path, image, port):
    api, web = f"image: i, hostname: api, {port}", f"image: {image}, depends_on: [api]"
    found = loaded(tmp_path, f"name: shop\nservices: {{api: {{{api}}}, web: {{{web}}}}}")
    assert ["its port in `expose`" in one.remedy for one in found.warnings] == [not port]


@pytest.mark.parametrize(
    ("web", "then"),
    [
        ("image: nginx, depends_on: [api]", " and then restart web, unless api"),
        ("image: nginx, command: [api.shop]", " and then restart web, unless api"),
        ("image: i, command: [api.shop]", ", unless the program"),
    ],
)
def test_the_host_name_itself_is_no_way_out(tmp_path, web, then):
    api = "image: i, hostname: API.shop, expose: [80]"
    found = loaded(tmp_path, f"name: shop\nservices: {{api: {{{api}}}, web: {{{web}}}}}")
    assert [one.remedy for one in found.warnings] == [
        f"Remove `hostname`{then} keeps data under its host name."
    ]
