"""A release that takes a name from its callers gets a warning."""

from dataclasses import replace

import pytest

from controlplane.api.lost_names import notes_on_lost_names
from controlplane.api.spec_notes import notes_on_spec
from controlplane.state.commands import ApplyApp
from controlplane.state.tables import State
from orb.container import Endpoint, Networking, NetworkSpec
from orb.ids import ServiceKey
from orb.spec import AppSpec, Condition, Dependency
from orb.traffic import Ingress
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.join_histories import SHOP
from tests.reconcilers.settling import Toy

NO_NAME = "will fail: no service has that name any more. Change the variable or command"
NO_NETWORK = "will fail: they share no network any more. Check their `networks`"
GONE, APART = (f"warning: calls of web to cache {effect}" for effect in (NO_NAME, NO_NETWORK))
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


def on_lan(name, **container):
    networking = Networking(networks=(NetworkSpec(name="lan", outside_name="lan"),))
    return service(name, networks=("default", "lan"), networking=networking, **container)


def beside_blog(blog, before, after):
    toy = Toy()
    toy.do(ApplyApp(environment="default", spec=an_app_spec(*blog, name="blog")))
    if before:
        toy.apply_app(*before)
    return notes_on_spec(toy.state, SHOP, AppSpec(name="shop", services=tuple(after)))


@pytest.mark.parametrize("name", ["cache.shop", "cache.shop.default.orb"])
@pytest.mark.parametrize(
    ("after", "effect"),
    [
        ([service("kv")], NO_NAME),
        ([], NO_NAME),
        ([service("cache", networks=("back",))], NO_NETWORK),
        ([service("cache", networks=("back", "default"))], ""),
    ],
)
def test_callers_in_other_apps_are_named(name, after, effect):
    blog = [service("web", environment={"URL": f"redis://{name}:6379"}), service("cache")]
    said = (f"warning: calls of blog.web to {name} {effect}",) * bool(effect)
    assert beside_blog(blog, [service("cache")], after) == said


@pytest.mark.parametrize(
    ("after", "effect"), [(on_lan("kv"), NO_NAME), (service("cache"), NO_NETWORK)]
)
def test_so_are_those_that_call_a_plain_name_on_a_shared_network(after, effect):
    said = (f"warning: calls of blog.web to cache {effect}",)
    assert beside_blog([on_lan("web", **CALLS)], [on_lan("cache")], [after]) == said


def test_a_rename_that_leads_calls_to_another_app_gets_a_warning():
    web = on_lan("web", **CALLS)
    said = (
        "warning: calls of web to cache now reach blog.cache. If that is not meant, call the right "
        "service as SERVICE.APP"
    )
    assert beside_blog([on_lan("cache")], [web, on_lan("cache")], [web, on_lan("kv")]) == (said,)


def test_a_new_app_does_not_concern_callers_that_have_their_own_service():
    blog = [on_lan("web", **CALLS), on_lan("cache")]
    assert beside_blog(blog, [], [on_lan("cache")]) == ()


@pytest.mark.parametrize(("tls", "warns"), [("auto", True), ("off", True), ("own", False)])
def test_another_app_that_loses_the_certificate_of_its_host_is_named(tls, warns):
    state = State()
    state.hosted["a.example"] = {
        ServiceKey("default", "blog", "api"): (Ingress(host="a.example", path="/api", tls=tls),)
    }
    old = an_app_spec(replace(service("web"), ingress=(Ingress(host="a.example", tls="site"),)))
    said = (
        "warning: blog.api will no longer show the certificate of shop for a.example. To keep it, "
        "name its secret in `tls` there"
    )
    assert notes_on_lost_names(state, SHOP, old, an_app_spec(service("web"))) == (said,) * warns
    assert notes_on_lost_names(state, SHOP, old, old) == ()


def test_an_alias_counts_only_on_its_network():
    def aliased(network):
        base = on_lan("kv")
        endpoints = (Endpoint(network=network, aliases=("cache",)),)
        networking = replace(base.task.container.networking, endpoints=endpoints)
        return service("kv", networks=("back", "lan"), networking=networking)

    blog = [on_lan("web", **CALLS)]
    said = (f"warning: calls of blog.web to cache {NO_NETWORK}",)
    assert beside_blog(blog, [aliased("lan")], [aliased("back")]) == said


def test_a_caller_that_is_renamed_too_gets_the_warning():
    before = [service("old", **CALLS), service("cache")]
    assert notes(before, [service("web", **CALLS), service("kv")]) == (GONE,)


@pytest.mark.parametrize("name", ["shop-cache-1", "shop_cache"])
def test_the_names_of_compose_and_swarm_follow_the_service(name):
    web = service("web", environment={"DB_HOST": name})
    assert notes([web, service("cache", container_name=name)], [web, service("cache")]) == ()
    said = (f"warning: calls of web to {name} {NO_NAME}",)
    assert notes([web, service("cache")], [web, service("kv")]) == said


def test_a_name_with_a_dash_but_no_number_is_none_of_compose():
    web = service("web", environment={"DB_HOST": "shop-db"})
    said = (f"warning: calls of web to shop-db {NO_NAME}",)
    assert notes([web, service("db", container_name="shop-db")], [web, service("db")]) == said


@pytest.mark.parametrize("name", ["shop-cache-1", "shop_cache"])
def test_these_names_also_follow_it_for_another_app_on_a_shared_network(name):
    blog = [on_lan("web", environment={"DB_HOST": name})]
    assert beside_blog(blog, [on_lan("cache", container_name=name)], [on_lan("cache")]) == ()
    said = (f"warning: calls of blog.web to {name} {NO_NAME}",)
    assert beside_blog(blog, [on_lan("cache")], [on_lan("kv")]) == said


OLD_TASKS = (
    "warning: calls of the old tasks of web to cache fail until the release has replaced them. To "
    "avoid that, add a network in one release, and remove the former one in the next"
)
CALLS_KV = {"environment": {"URL": "redis://kv"}}


@pytest.mark.parametrize(
    "renamed",
    [
        {"web": CALLS_KV, "kv": {}},
        {"site": CALLS, "cache": {}},
    ],
)
def test_a_rename_with_another_network_cuts_off_old_tasks_unless_it_is_split(renamed):
    before = [service("web", **CALLS), service("cache")]
    moved, on_both = (
        [service(name, networks=networks, **more) for name, more in renamed.items()]
        for networks in (("back",), ("back", "default"))
    )
    assert notes(before, moved) == (OLD_TASKS,)
    assert (notes(before, on_both), notes(on_both, moved)) == ((), ())


def test_services_that_move_together_stay_in_reach():
    before = [service("web", **CALLS), service("cache")]
    after = [service("web", networks=("back",)), service("cache", networks=("back",))]
    assert notes(before, after) == ()


def test_old_tasks_do_not_lose_a_service_without_replicas():
    off = replace(service("cache"), replicas=0)
    assert notes([service("web", **CALLS), off], [service("web", networks=("back",)), off]) == ()
