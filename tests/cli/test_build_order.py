"""The order in which the images of a manifest are built."""

from pathlib import Path

import pytest

from cli.build import jobs
from tests.manifest.loading import loaded


@pytest.mark.parametrize(
    ("services", "order"),
    [
        ("api: {build: ., depends_on: [base]}, base: {build: .}", ["base", "api"]),
        (
            "a: {build: ., depends_on: [b]}, b: {image: b, depends_on: [c]}, c: {build: .}",
            ["c", "a"],
        ),
        (
            "a: {build: ., depends_on: [b]}, b: {build: {additional_contexts: [x=service:a]}}",
            ["a", "b"],
        ),
    ],
)
def test_an_image_is_built_after_those_of_the_services_that_it_depends_on(
    tmp_path: Path, services: str, order: list[str]
) -> None:
    """Its Dockerfile may start `FROM` one of them, and would get the previous build."""
    found = loaded(tmp_path, f"services: {{{services}}}")
    assert [job.service for job in jobs(found, everything=True)] == order
