"""Requests stay with a rule that a release drops, until their new service is ready."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.state.commands import ApplyApp
from orb.contents import SecretSpec, digest_of
from orb.lifecycle import TaskState
from orb.routes import RULES_PER_SERVICE_MAX
from orb.spec import Port
from orb.traffic import TLS_OFF, Ingress
from orb.work import BoundPort, Report
from tests.factories import a_service_key, a_service_spec, a_task_spec, an_app_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

BOUND = (BoundPort(container=80, host=32_000, address=""),)


def serving(name, *urls):
    rules = (Ingress(host=host, path=f"/{path}", tls=TLS_OFF) for host, path in map(_split, urls))
    spec = a_service_spec(name, replicas=1, task=a_task_spec(ports=(Port(target=80),)))
    return replace(spec, ingress=tuple(rules))


def _split(url):
    return url.partition("/")[::2]


class Site:
    """`web` has served at *before*; tasks of `new` are ready once the test says so."""

    def __init__(self, before, *services, others=()):
        self.toy, self.is_ready = Real(nodes=1), False
        self.toy.behaviour = self.behave
        self.routes = Routes(self.toy.state)
        self.toy.apply_app(serving("web", *before.split()), *others)
        self.toy.run(40, 2_000)
        self.routes.catch_up()
        self.toy.apply_app(*services)

    def behave(self, task):
        is_ready = self.is_ready or task.replica.service != "new"
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, ports=BOUND)

    def owner(self, url):
        """The service that gets a request a moment later, also from a new leader."""
        self.toy.run(1)
        fresh = Routes(self.toy.state)
        for routes in (self.routes, fresh):
            routes.catch_up()
        assert self.routes.of == fresh.of
        host, path = _split(url)
        found = sorted(
            (rule.host == host, len(rule.path), key.service)
            for key, route in fresh.of.items()
            for rule in route.rules
            if rule.host in {host, "*.test"} and f"/{path}".startswith(rule.path)
        )
        assert len({one[:2] for one in found}) == len(found), "two services have the same rule"
        return found[-1][-1] if found else None


@pytest.mark.parametrize(
    ("before", "stays", "new", "url"),
    [
        ("a.test/", ["a.test/shop"], "a.test/api", "a.test/api/x"),
        ("a.test/api", [], "a.test/", "a.test/api/x"),
        ("a.test/", ["b.example/"], "*.test/", "a.test/x"),
    ],
    ids=["a longer path", "a shorter path", "any host"],
)
def test_the_former_service_answers_until_the_new_one_is_ready(before, stays, new, url):
    site = Site(before, serving("web", *stays), serving("new", new))
    first = site.owner(url)
    site.is_ready = True
    assert (first, site.owner(url)) == ("web", "new")


def test_a_rule_whose_requests_nobody_gets_ends_at_once():
    site = Site("a.test/admin", serving("web"), serving("new", "a.test/api"))
    assert site.owner("a.test/admin") is None


def test_another_app_may_take_the_rule_meanwhile():
    site = Site("a.test/api", serving("web"), serving("new", "a.test/"))
    first = site.owner("a.test/api")
    blog = an_app_spec(serving("blog", "a.test/api"), name="blog")
    site.toy.do(ApplyApp(environment="default", spec=blog))
    assert (first, site.owner("a.test/api")) == ("web", "blog")


def test_the_rest_of_a_split_rule_ends_at_once():
    site = Site("a.test/", serving("web", "a.test/shop"), serving("new", "a.test/api"))
    assert [site.owner(f"a.test/{one}") for one in ("admin", "shop", "api")] == [None, "web", "web"]


def test_a_rule_ends_at_once_if_its_requests_go_to_one_that_was_there():
    front = serving("front", "a.test/")
    site = Site("a.test/admin", serving("web"), serving("new", "a.test/"), others=[front])
    assert site.owner("a.test/admin") == "front"


def test_a_rule_does_not_return_when_the_new_service_is_unready_again():
    site = Site("a.test/api", serving("web"), serving("new", "a.test/"))
    site.is_ready = True
    site.owner("a.test/api")
    site.is_ready = False
    assert site.owner("a.test/api") == "new"


def test_a_service_without_replicas_gets_its_requests_at_once():
    new, slow = serving("other", "a.test/"), serving("new")
    site = Site("a.test/api", serving("web"), replace(new, replicas=0), slow)
    assert site.owner("a.test/api") == "other"


def test_a_route_never_has_more_rules_than_nodes_take():
    hosts = [f"h{number}.test/" for number in range(RULES_PER_SERVICE_MAX // 2 + 1)]
    web = serving("web", *(f"{host}shop" for host in hosts))
    site = Site(" ".join(hosts), web, serving("new", *(f"{host}api" for host in hosts)))
    assert site.owner("h0.test/api") == "web"
    assert len(site.routes.of[a_service_key()].rules) == RULES_PER_SERVICE_MAX


def test_a_rule_that_stays_shows_a_renewed_secret():
    site = Site("a.test/", serving("web", "a.test/"))
    for content, urls in ((b"old", ["a.test/"]), (b"new", ["a.test/shop", "a.test/api"])):
        services = [serving(name, url) for name, url in zip(("web", "new"), urls, strict=False)]
        secure = (replace(one, ingress=(replace(*one.ingress, tls="cert"),)) for one in services)
        secret = SecretSpec(name="cert", digest=digest_of(content))
        spec = replace(an_app_spec(*secure), secrets=(secret,))
        site.toy.do(ApplyApp(environment="default", spec=spec, contents=(content,)))
        site.toy.run(40, 2_000)
    assert site.owner("a.test/api") == "web"
    shown = {rule.certificate for route in site.routes.of.values() for rule in route.rules}
    assert shown == {digest_of(b"new")}


def test_a_later_update_of_the_new_service_leaves_it_its_requests():
    web, new = serving("web", "a.test/shop"), serving("new", "a.test/api")
    site = Site("a.test/", web, new)
    site.is_ready = True
    site.owner("a.test/api")
    served = {task.id for task in site.toy.state.tasks.values()}
    site.toy.behaviour = lambda task: None if task.id in served else failed(task)
    site.toy.apply_app(web, replace(new, task=a_task_spec(image="v2", ports=new.task.ports)))
    assert site.owner("a.test/api") == "new"


@pytest.mark.parametrize(
    ("before", "new"), [("a.test/", "a.test/api/v2"), ("a.test/api/v2", "a.test/")]
)
def test_requests_of_another_app_stay_with_it(before, new):
    site = Site(before, serving("web"), serving("new", new))
    blog = an_app_spec(serving("blog", "a.test/api"), name="blog")
    site.toy.do(ApplyApp(environment="default", spec=blog))
    site.toy.run(40, 2_000)
    assert site.owner("a.test/api/v2") == "blog"


def test_no_part_of_a_rule_with_strip_stays():
    """A longer rule would strip more of the path than the service expects."""
    web = serving("web", "a.test/app")
    site = Site("a.test/app", replace(web, ingress=(replace(*web.ingress, strip=True),)))
    site.toy.run(40, 2_000)
    site.toy.apply_app(serving("web"), serving("new", "a.test/app/api"))
    assert site.owner("a.test/app/api") == "new"


def test_rules_that_wait_for_another_service_do_not_count_for_the_limit():
    first, second = ([f"{name}{n}.test/" for n in range(RULES_PER_SERVICE_MAX)] for name in "ab")
    others = [serving("other", *second)]
    site = Site(" ".join(first), serving("web", *first), *others, others=others)
    site.toy.behaviour = lambda task: failed(task) if task.revision > 1 else site.behave(task)
    task = a_task_spec(image="v2", ports=others[0].task.ports)
    swapped = serving("web", *second), serving("other", *first)
    site.toy.apply_app(*(replace(one, task=task) for one in swapped))
    assert site.owner(first[-1]) == "web"
