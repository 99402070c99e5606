"""A long list is made in turns: it does not block the server, and the state changes in between."""

from collections import Counter
from dataclasses import replace

from controlplane.api.environments import environments, secrets
from controlplane.api.look import Filter
from controlplane.api.releases import releases
from controlplane.state.commands import ApplyApp, DeleteApp, SetSecret
from controlplane.state.tables import Release, State
from orb.ids import AppKey
from tests.api.looks import a_look
from tests.state.test_secrets import do, shop


class CountedReleases(dict[AppKey, dict[int, Release]]):
    """Counts how often the releases of each app are read."""

    def __init__(self, known: dict[AppKey, dict[int, Release]]) -> None:
        super().__init__(known)
        self.reads: Counter[AppKey] = Counter()

    def __getitem__(self, key: AppKey) -> dict[int, Release]:
        self.reads[key] += 1
        return super().__getitem__(key)


def a_state_with_shops(*keys: AppKey) -> State:
    state = State()
    for environment, name in keys:
        do(state, SetSecret(environment=environment, name="pass", content=b"s3cret"))
        spec = replace(shop(stored=True), name=name)
        do(state, ApplyApp(environment=environment, spec=spec, contents=(b"one",)))
    return state


def test_the_work_for_each_app_does_not_grow_with_the_number_of_stored_secrets() -> None:
    def reads(others: int) -> Counter[AppKey]:
        state = a_state_with_shops(AppKey("default", "a"), AppKey("default", "b"))
        for number in range(others):
            do(state, SetSecret(environment="default", name=f"other{number}", content=b"x"))
        state.releases = counted = CountedReleases(state.releases)
        list(secrets(a_look(state), Filter()))
        return counted.reads

    assert reads(20) == reads(0)


def test_a_stored_secret_lists_the_users_in_its_own_environment() -> None:
    state = a_state_with_shops(AppKey("one", "b"), AppKey("two", "c"), AppKey("one", "a"))

    stored = [view for view in secrets(a_look(state), Filter()) if not view.app]

    assert [(view.environment, view.users) for view in stored] == [
        ("one", ("a.db", "b.db")),
        ("two", ("c.db",)),
    ]


def test_an_environment_that_ends_during_the_list_is_left_out() -> None:
    state = a_state_with_shops(AppKey("one", "shop"), AppKey("two", "shop"))
    views = environments(a_look(state), Filter())
    assert next(views).name == "one"

    do(state, DeleteApp(app=AppKey("two", "shop")))

    assert list(views) == []


def test_the_releases_of_an_app_that_is_deleted_during_the_list_are_still_listed() -> None:
    state = a_state_with_shops(AppKey("one", "shop"), AppKey("two", "shop"))
    views = releases(a_look(state), Filter(app="shop"))
    assert next(views).environment == "one"

    do(state, DeleteApp(app=AppKey("two", "shop")))

    assert [(view.environment, view.current) for view in views] == [("two", False)]
