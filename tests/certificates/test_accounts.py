"""The cluster's account at a directory is replaced if it is closed, and follows `acme-email`."""

import asyncio
from functools import partial

import pytest

from controlplane.certificates.accounts import AcmeOptions
from controlplane.certificates.keeper import Keeper
from orb.certificates import digest_of_directory
from tests.certificates.scene import HOST, outside
from tests.certificates.test_keeper import Scene, after, play

HOSTS = [f"{name}.example.com" for name in "abcdef"]
CLOSED = "ca.test refuses: the account is deactivated"


def with_account() -> Scene:
    return after(Scene(directory_is_set=True), 5)


def restart(scene: Scene, email: str, directory: str = "") -> None:
    """Another leader, with these options, while other servers keep the directory."""
    named = (digest_of_directory(scene.acme.directory),)
    options = AcmeOptions(
        directory=directory or scene.acme.directory, email=email, named=lambda: named
    )
    world = outside(scene.acme, scene.clock)
    scene.keeper = Keeper(scene.state, scene, scene, scene, world, options)
    play(scene, partial(asyncio.sleep, 5))


def contacts(scene: Scene) -> list[list[str]]:
    return [account["contact"] for account in scene.acme.accounts.values()]


def test_a_closed_account_is_replaced_once_and_valid_certificates_stay() -> None:
    scene = with_account()
    scene.acme.bad.closed = 1

    after(scene, 10, HOST, *HOSTS)

    assert (sorted(scene.acme.issued), len(scene.acme.accounts)) == ([*HOSTS, HOST], 2)


def test_a_directory_that_closes_every_account_gets_one_more_a_day() -> None:
    scene = with_account()
    scene.acme.bad.closed = 100
    counts = []

    for days in (61, 0.5, 0.6):
        play(scene, partial(scene.days_later, days))
        counts.append(len(scene.acme.accounts))

    assert (counts, scene.of().message) == ([2, 2, 3], CLOSED)


@pytest.mark.parametrize("refusal", ["unauthorized", "malformed"])
def test_a_refused_host_does_not_cost_the_account(refusal: str) -> None:
    scene = Scene(directory_is_set=True)
    scene.acme.bad.refusal, scene.acme.bad.refuse = refusal, {HOST: "not yours"}

    after(scene, 10)

    assert (len(scene.acme.accounts), scene.of().message) == (1, "ca.test refuses: not yours")


def test_a_closed_account_stays_while_a_server_could_not_replace_it() -> None:
    scene = with_account()
    scene.acme.bad.closed, scene.state.words = 1, frozenset()

    play(scene, partial(scene.days_later, 61))

    assert (len(scene.acme.accounts), scene.of().message) == (1, CLOSED)


def test_hosts_say_why_a_closed_account_has_no_successor() -> None:
    scene = with_account()
    scene.acme.bad.closed, scene.acme.bad.binding = 1, ("kid", b"key")

    play(scene, partial(scene.days_later, 61))

    assert scene.of().message == (
        "the account is closed, and there is no new one: ca.test refuses: an account is needed; "
        "set `acme-eab-kid` and `acme-eab-key` of the servers"
    )


def test_a_changed_address_reaches_the_account_once() -> None:
    scene = with_account()

    restart(scene, "new@example.com")
    play(scene, partial(scene.days_later, 2))
    restart(scene, "")
    restart(scene, "other@example.com", "https://other.test/directory")

    sent = sum(path.startswith("/account/") for path in scene.acme.requests)
    assert (contacts(scene), sent) == ([["mailto:new@example.com"]], 1)


def test_an_address_that_did_not_arrive_is_sent_again_a_day_later() -> None:
    scene = with_account()
    scene.acme.bad.down = True
    restart(scene, "new@example.com")
    scene.acme.bad.down = False
    seen = []

    for days in (0.5, 0.6):
        play(scene, partial(scene.days_later, days))
        seen += contacts(scene)

    assert seen == [[], ["mailto:new@example.com"]]


def test_an_early_renewal_works_after_a_trial_of_another_directory() -> None:
    scene = with_account()
    trial = Scene(directory_is_set=True, state=scene.state, directory="https://other.test")
    trial.acme.bad.refuse = {HOST: "not yours"}
    play(trial, partial(asyncio.sleep, 5))
    scene.acme.window = (scene.clock.now(), scene.clock.now())  # as before a revocation

    restart(scene, "")

    assert (scene.of().message, scene.acme.issued) == ("", [HOST, HOST])


def test_hosts_share_one_attempt_to_create_an_account() -> None:
    scene = with_account()
    scene.acme.bad.closed, scene.acme.bad.binding = 1, ("kid", b"key")
    scene.acme.requests.clear()

    after(scene, 10, HOST, *HOSTS)
    attempts = scene.acme.requests.count("/newAccount") - len(HOSTS)  # each asks for the status
    scene.acme.bad.binding = None
    play(scene, partial(scene.days_later, 0.01))

    assert (attempts, sorted(scene.acme.issued)) == (1, [*HOSTS, HOST])
