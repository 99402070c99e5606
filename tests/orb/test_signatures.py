"""Programs can inspect the public functions, although annotations are evaluated late."""

import importlib
import inspect
import pkgutil

import orb


def test_each_public_function_has_a_signature():
    names = [one.name for one in pkgutil.walk_packages(orb.__path__, "orb.")]
    failing = []
    for module in map(importlib.import_module, [*names, "cli.client"]):
        own = [one for one in vars(module).values() if inspect.getmodule(one) is module]
        methods = [m for one in own if inspect.isclass(one) for m in vars(one).values()]
        for function in filter(inspect.isfunction, (*own, *methods)):
            try:
                inspect.signature(function)
            except NameError:
                failing.append(f"{module.__name__}.{function.__qualname__}")
    assert failing == []
