"""Programs outside of this repository pass arguments in the order of the first release."""

import inspect
from collections.abc import Callable

import pytest

from orb.manifest.context import Context
from orb.manifest.deploy import read_update

OF_CONTEXT = (
    "problems files folder variables given scopes defaults here app volumes networks links "
    "awaited disabled builds marks"
)


@pytest.mark.parametrize(
    ("called", "former"), [(read_update, "deploy context alone"), (Context, OF_CONTEXT)]
)
def test_new_arguments_follow_the_former_ones(called: Callable[..., object], former: str) -> None:
    names = former.split()
    assert list(inspect.signature(called).parameters)[: len(names)] == names
