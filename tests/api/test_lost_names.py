"""A release that takes a name from its callers gets a warning."""

from dataclasses import replace

import pytest

from controlplane.api.spec_notes import notes_on_spec
from orb.container import Endpoint, Networking
from orb.spec import Condition, Dependency
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.join_histories import SHOP
from tests.reconcilers.settling import Toy

GONE = (
    "warning: no service has the name cache any more, but the variables or the command of web "
    "still call it. Change these, or keep it as a network alias"
)
APART = (
    "warning: web can no longer reach cache: they share no network after this release. Check "
    "their `networks`"
)
CALLS = {"environment": {"URL": "redis://cache"}}
ALIAS = Networking(endpoints=(Endpoint(network="default", aliases=("cache",)),))


def service(name, depends_on=(), **container):
    spec = a_service_spec(name, depends_on=depends_on)
    return replace(
        spec, task=replace(spec.task, container=replace(spec.task.container, **container))
    )


def notes(before, after):
    toy = Toy()
    toy.apply_app(*before)
    said = notes_on_spec(toy.state, SHOP, an_app_spec(*after))
    toy.apply_app(*after)
    assert notes_on_spec(toy.state, SHOP, an_app_spec(*after)) == ()
    return said


@pytest.mark.parametrize(
    ("settings", "calls"),
    [
        ({"environment": {"URL": "redis://user:word@Cache:6379/0"}}, True),
        ({"environment": {"PEERS": "other:1,cache:6379"}}, True),
        ({"environment": {"REDIS_HOST": "cache"}}, True),
        ({"environment": {"DSN": "user=a host=cache"}}, True),
        ({"command": ("client", "-h", "cache")}, True),
        ({"environment": {"URL": "redis://cache:word@far.example/cache"}}, False),
        ({"environment": {"URL": "https://cache.example.com:443"}}, False),
        ({**CALLS, "networking": Networking(mode="service:vpn")}, True),
        ({"environment": {"QUEUES": "high:5,cache:2", "STORE": "s3://cache/in"}}, False),
        ({"environment": {"DRIVER": "cache", "ALLOWED_HOSTS": "cache"}}, False),
        ({"command": ("artisan", "cache:clear", "cache")}, False),
        ({**CALLS, "networking": Networking(extra_hosts=("cache:10.0.0.1",))}, False),
    ],
)
def test_a_rename_warns_only_of_words_that_are_hosts(settings, calls):
    web = service("web", **settings)
    stay = [web, service("vpn")]
    assert notes([*stay, service("cache")], [*stay, service("kv")]) == (GONE,) * calls


@pytest.mark.parametrize("name", [{"networking": ALIAS}, {"container_name": "cache"}])
def test_other_names_count_like_that_of_the_service(name):
    web = service("web", **CALLS)
    assert notes([web, service("kv", **name)], [web, service("kv")]) == (GONE,)
    assert notes([web, service("cache")], [web, service("kv", **name)]) == ()


@pytest.mark.parametrize(
    ("web", "calls"),
    [
        (service("web", **CALLS), True),
        (service("web", (Dependency(service="cache"),)), True),
        (service("web", (Dependency(service="cache", condition=Condition.COMPLETED),)), False),
        (service("web", networks=("back", "default"), **CALLS), False),
        (service("web"), False),
    ],
)
def test_a_service_that_leaves_the_network_of_its_callers_gets_a_warning(web, calls):
    after = [web, service("cache", networks=("back",))]
    assert notes([web, service("cache")], after) == (APART,) * calls
