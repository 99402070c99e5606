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
