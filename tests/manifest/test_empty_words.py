"""A variable without a value leaves an empty word, which Compose accepts in some places."""

from pathlib import Path

import pytest

from tests.manifest.loading import service_of


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("dns: ${U:-}", ""),
        ("dns: [192.0.2.1, '${U:-}']", "dns: 192.0.2.1"),
        ("dns_opt: ['${U:+rotate}']", ""),
        ("networks: {front: {aliases: ['${U:-}', www]}}", "networks: {front: {aliases: [www]}}"),
        ("labels: ['${U:+a=1}', b=2]", "labels: [b=2]"),
        ("external_links: ['${U:-}']", ""),
        ("restart: ${U:-}", ""),
        ("ports: ['8080:80/${U:-}']", "ports: ['8080:80']"),
    ],
)
def test_it_counts_as_not_written(tmp_path: Path, written: str, meant: str) -> None:
    assert service_of(tmp_path, written) == service_of(tmp_path, meant)
