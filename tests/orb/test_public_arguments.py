"""Programs outside of this repository pass arguments in the order of the first release."""

import inspect
from collections.abc import Callable

import pytest

from orb.concurrency import until_heard
from orb.manifest.contents import Given
from orb.manifest.context import Context
from orb.manifest.deploy import read_update
from orb.manifest.keys import Support
from orb.manifest.resources import limits_of, read_resources

OF_CONTEXT = (
    "problems files folder variables given scopes defaults here app volumes networks links "
    "awaited disabled builds marks"
)


@pytest.mark.parametrize(
    ("called", "former"),
    [
        (read_update, "deploy context alone"),
        (Context, OF_CONTEXT),
        (read_resources, "service deploy context"),
        (limits_of, "deploy"),
        (Given.carry, "self path content place"),
        (until_heard, "sending hearing linger_seconds"),
    ],
)
def test_new_arguments_follow_the_former_ones(called: Callable[..., object], former: str) -> None:
    names = former.split()
    assert list(inspect.signature(called).parameters)[: len(names)] == names


def test_the_kinds_of_support_keep_their_released_values() -> None:
    assert list(Support) == ["honoured", "partly", "harmless", "ignored", "refused"]
