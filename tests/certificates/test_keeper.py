"""The leader has certificates: by the cluster's own authority, and by a directory."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field, replace
from functools import partial

import pytest

from controlplane.api.certificates import problems
from controlplane.certificates.accounts import AcmeOptions
from controlplane.certificates.keeper import Keeper
from controlplane.certificates.web import Unreachable
from controlplane.reconcilers.certificates import Need, certificates, needs
from controlplane.reconcilers.survey import look
from controlplane.state import certificates as kept
from controlplane.state import invariants
from controlplane.state.apply import apply
from controlplane.state.commands import Answer, ApplyApp, Command, DeleteApp, Entry
from controlplane.state.tables import State
from controlplane.state.view import View
from orb import pem
from orb.certificates import DAY_MS, OWN, Certificate, Span, digest_of_directory
from orb.errors import NotLeader
from orb.ids import AppKey, Millis
from orb.traffic import Ingress
from tests.api.looks import a_look
from tests.certificates.scene import HOST, JumpClock, a_directory, outside
from tests.factories import a_service_spec, an_app_spec
from tests.virtual_time import EPOCH_MS, run


@dataclass
class Scene:
    """A leader's state, its keeper, a directory, and proxies."""

    directory_is_set: bool = False
    state: State = field(default_factory=State)
    leads: bool = True
    has_proxy: bool = True
    agrees: bool = True
    days: float = 90
    clock: JumpClock = field(default_factory=JumpClock)
    directory: str = "https://ca.test"
    named: tuple[str | None, ...] = ()

    def __post_init__(self) -> None:
        self.acme = a_directory(
            lambda: kept.thumbprint_for(self.state, HOST), self.days, self.clock
        )
        self.acme.base = self.directory
        options = AcmeOptions(
            directory=self.acme.directory if self.directory_is_set else OWN,
            named=lambda: self.named,
        )
        self.keeper = Keeper(self.state, self, self, self, outside(self.acme, self.clock), options)

    # --- what a keeper meets -------------------------------------------------------------------
    def in_force(self, index: int) -> bool | None:
        return index <= self.state.index if self.has_proxy else None

    async def propose(self, command: Command, *, author: str) -> Answer:
        if not self.agrees:
            raise NotLeader(None)
        entry = Entry(command=command, now=self.clock.now(), author=author)
        answer = apply(self.state, entry, self.state.index + 1)
        assert invariants.check(self.state) == []
        return answer

    async def pass_after_pass(self) -> None:
        """What the leader does beside it."""
        while True:
            now = self.clock.now()
            for command in certificates(look(View(state=self.state), now)):
                await self.propose(command, author="leader")
            await asyncio.sleep(1)

    async def days_later(self, days: float) -> None:
        """So many days are over, and then some seconds."""
        self.clock.left_out_ms += int(days * DAY_MS)
        await asyncio.sleep(20)

    async def declare(self, *hosts: str) -> None:
        ingress = tuple(Ingress(host=host) for host in hosts)
        spec = an_app_spec(replace(a_service_spec(), ingress=ingress))
        await self.propose(ApplyApp(environment="default", spec=spec), author="ann")

    # --- what came of it -----------------------------------------------------------------------
    def of(self, host: str = HOST) -> Certificate:
        return self.state.certificates[host]

    def chain(self, host: str = HOST) -> pem.Chain:
        return pem.read(self.state.blobs[self.of(host).digest])


def play(scene: Scene, story: Callable[[], Coroutine[None, None, None]]) -> Scene:
    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            works = [
                group.create_task(scene.keeper.run()),
                group.create_task(scene.pass_after_pass()),
            ]
            await story()
            for work in works:
                work.cancel()

    run(main())
    return scene


def after(scene: Scene, seconds: float, *hosts: str) -> Scene:
    """The scene that long after the hosts were declared."""

    async def story() -> None:
        await scene.declare(*(hosts or (HOST,)))
        await asyncio.sleep(seconds)

    return play(scene, story)


def test_without_a_directory_the_clusters_own_authority_signs_within_two_seconds() -> None:
    scene = after(Scene(), 2, HOST, "*.example.com")
    assert scene.state.authority is not None
    authority = pem.read(scene.state.blobs[scene.state.authority.digest])
    assert scene.chain().issuer == scene.chain("*.example.com").issuer == authority.issuer
    ends = scene.chain().span.not_after
    span = Span(not_before=Millis(ends - 90 * DAY_MS - pem.SLACK_MS), not_after=ends)
    assert scene.of() == Certificate(host=HOST, digest=scene.of().digest, source=OWN, span=span)
    assert scene.acme.requests == []


def test_an_own_certificate_is_renewed_when_two_thirds_are_over() -> None:
    scene = Scene()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(5)
        await scene.days_later(59)
        first = scene.of()
        await scene.days_later(2)
        assert scene.of().digest != first.digest
        assert scene.of().span.not_after > first.span.not_after + 55 * DAY_MS
        assert len(scene.state.blobs) == 2

    play(scene, story)


def test_what_a_leader_signs_whose_clock_is_ahead_counts_at_once() -> None:
    scene = Scene()

    async def story() -> None:
        scene.clock.ahead_ms = 300 * DAY_MS
        await scene.declare(HOST)
        await asyncio.sleep(5)
        scene.clock.ahead_ms = 0
        assert scene.state.authority is not None
        authority = pem.read(scene.state.blobs[scene.state.authority.digest])
        assert scene.chain().span.not_before < scene.clock.now()
        assert authority.span.not_before < scene.clock.now()

    play(scene, story)


def with_a_clock_that_is_ahead() -> Scene:
    """To the leader, each new certificate of the directory is due."""
    scene = Scene(directory_is_set=True)
    scene.clock.ahead_ms = 70 * DAY_MS
    scene.acme.now = lambda: Millis(scene.clock.now() - scene.clock.ahead_ms)
    return scene


def test_a_leader_whose_clock_is_ahead_orders_one_certificate_a_day() -> None:
    scene = with_a_clock_that_is_ahead()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(300)

    play(scene, story)
    assert (scene.acme.issued, scene.of().failures) == ([HOST], 0)


def test_a_certificate_that_expires_while_the_leader_is_suspended_is_renewed_at_once() -> None:
    scene = Scene(directory_is_set=True, days=6)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10)
        scene.clock.ahead_ms += 7 * DAY_MS
        await asyncio.sleep(60)

    play(scene, story)
    assert scene.acme.issued == [HOST, HOST]


def test_the_pause_between_orders_ends_although_the_clock_was_set_back() -> None:
    scene = with_a_clock_that_is_ahead()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10)
        scene.clock.ahead_ms = 0
        await scene.days_later(65)

    play(scene, story)
    assert scene.acme.issued == [HOST, HOST]


def test_with_a_directory_it_signs_by_an_account_of_the_cluster() -> None:
    scene = after(Scene(directory_is_set=True), 10)
    assert (scene.chain().names, scene.of().source) == ((HOST,), scene.acme.directory)
    assert scene.of().span.not_after <= EPOCH_MS + 91 * DAY_MS
    assert scene.state.authority is None
    kinds = [event.kind for event in scene.state.events if "certificate" in event.kind]
    assert kinds == ["certificate.issuer", "certificate.account", "certificate.issued"]
    told = "".join(event.message for event in scene.state.events)
    assert "PRIVATE" not in told


def test_it_is_renewed_there_too() -> None:
    scene = Scene(directory_is_set=True, days=12)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10)
        await scene.days_later(7.9)
        assert scene.acme.issued == [HOST]
        await scene.days_later(0.2)
        assert scene.acme.issued == [HOST, HOST]

    play(scene, story)
    assert len(scene.acme.accounts) == 1


def test_a_refusal_is_written_down_and_tried_again_later_each_time() -> None:
    scene = Scene(directory_is_set=True)
    scene.acme.bad.refuse[HOST] = "the name is on a list"

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(3_600)
        assert scene.of().message == "ca.test refuses: the name is on a list"
        assert scene.acme.requests.count("/newOrder") == 5
        scene.acme.bad.refuse.clear()
        await asyncio.sleep(3_600)
        assert (scene.of().message, scene.of().failures) == ("", 0)
        assert scene.chain().names == (HOST,)

    play(scene, story)


def test_a_directory_that_is_down_costs_no_host_its_certificate() -> None:
    scene = Scene(directory_is_set=True)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10)
        first = scene.of()
        scene.acme.bad.down = True
        await scene.days_later(61)
        assert (scene.of().digest, scene.of().message) == (
            first.digest,
            "ca.test: closed for repairs",
        )
        scene.acme.bad.down = False
        await scene.days_later(1)
        assert scene.of().digest != first.digest

    play(scene, story)


def test_no_account_is_a_trouble_of_every_host() -> None:
    scene = Scene(directory_is_set=True)
    scene.acme.bad.down = True
    after(scene, 3_600, HOST, "b.example.com")
    assert scene.of().message == "no account: ca.test: closed for repairs"
    assert scene.of("b.example.com").message == "no account: ca.test: closed for repairs"
    assert scene.acme.requests.count("/directory") <= 6


def test_an_account_without_room_is_reported_and_registered_again_later_each_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("controlplane.state.room.BLOBS_BYTES_MAX", 0)
    scene = Scene(directory_is_set=True)
    after(scene, 300)
    assert scene.acme.requests.count("/newAccount") == 2
    assert scene.of().message.startswith("no account: the cluster keeps 0 bytes of configs")


def test_a_directory_that_has_enough_is_asked_no_sooner_than_it_says() -> None:
    scene = Scene(directory_is_set=True)
    scene.acme.bad.limit_s = 7_200
    after(scene, 7_000)
    assert scene.acme.requests.count("/newOrder") == 1
    assert scene.of().message == "ca.test refuses: too many orders"


def test_without_a_proxy_nothing_is_proved() -> None:
    scene = after(Scene(directory_is_set=True, has_proxy=False), 60)
    assert scene.of().message == "no node has a proxy to answer the directory's challenge"
    assert scene.acme.fetched == []


def test_a_certificate_is_ordered_at_once_when_proxies_return_after_hours() -> None:
    scene = Scene(directory_is_set=True, has_proxy=False)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10_000)
        scene.has_proxy = True
        await asyncio.sleep(10)

    play(scene, story)
    assert (scene.of().source, scene.of().message) == (scene.acme.directory, "")


def test_a_leader_that_loses_leadership_in_the_middle_is_harmless() -> None:
    """The proxies never take the routes here: the conversation is in the middle for ever."""
    scene = Scene(directory_is_set=True, has_proxy=False)
    other = Scene(directory_is_set=True, state=scene.state)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(5)
        assert scene.acme.requests.count("/newOrder") == 1
        scene.leads = False
        await asyncio.sleep(1)
        assert scene.keeper._under_way == {}
        other.keeper._outside = replace(other.keeper._outside, web=scene.acme)
        async with asyncio.TaskGroup() as group:
            work = group.create_task(other.keeper.run())
            await asyncio.sleep(10)
            work.cancel()
        assert other.chain().names == (HOST,)
        assert len(scene.acme.accounts) == 1

    play(scene, story)


def test_what_is_not_agreed_on_is_had_again() -> None:
    scene = Scene()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(0.1)
        scene.agrees = False
        await asyncio.sleep(0.9)
        scene.agrees = True
        await asyncio.sleep(3)
        assert scene.chain().names == (HOST,)

    play(scene, story)


def test_a_certificate_that_cannot_be_written_is_kept_and_none_is_ordered_again() -> None:
    scene = Scene(directory_is_set=True)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10)
        before = scene.of().digest
        scene.agrees = False  # the disk is full when it is time to renew it
        await scene.days_later(61)
        await asyncio.sleep(3_600)
        assert (len(scene.acme.issued), scene.of().digest) == (2, before)
        scene.agrees = True
        await asyncio.sleep(60)
        assert (len(scene.acme.issued), scene.of().digest != before) == (2, True)

    play(scene, story)


def test_a_directory_that_is_set_later_replaces_own_certificates_and_unset_keeps_its_own() -> None:
    scene = after(Scene(), 5)
    assert scene.of().source == OWN
    public = Scene(directory_is_set=True, state=scene.state)
    play(public, lambda: asyncio.sleep(10))
    assert public.of().source == public.acme.directory
    again = Scene(state=scene.state)
    play(again, lambda: asyncio.sleep(10))
    assert again.of() == public.of()
    assert again.state.issuer == OWN


def test_another_directory_replaces_the_certificates_of_the_one_for_trying_out() -> None:
    scene = after(Scene(directory_is_set=True), 10)
    real = Scene(directory_is_set=True, state=scene.state, directory="https://real.test")
    play(real, lambda: asyncio.sleep(10))
    assert real.of().source == real.acme.directory == "https://real.test/directory"
    assert real.acme.issued == [HOST]


def test_leaders_that_name_different_directories_order_nothing_anew() -> None:
    first = after(Scene(directory_is_set=True), 10)
    had, orders = first.of(), 0
    named = tuple(digest_of_directory(f"https://{name}.test/directory") for name in ("ca", "real"))
    for is_set, directory in 3 * [
        (True, "https://real.test"),
        (True, "https://ca.test"),
        (False, ""),
    ]:
        scene = Scene(
            directory_is_set=is_set, state=first.state, directory=directory, named=(*named, "")
        )
        play(scene, partial(scene.days_later, 0.1))
        orders += len(scene.acme.issued)
    assert (first.of(), first.state.issuer, orders) == (had, had.source, 0)


def test_a_directory_that_servers_may_still_name_is_left_after_an_hour_of_one_leader() -> None:
    first = after(Scene(directory_is_set=True), 10)
    own = digest_of_directory("https://real.test/directory")
    scene = Scene(
        directory_is_set=True, state=first.state, directory="https://real.test", named=(own, None)
    )

    async def story() -> None:
        for _ in range(3):
            await scene.days_later(0.03)
            scene.leads = False
            await asyncio.sleep(1)
            scene.leads = True
            await asyncio.sleep(1)
        assert scene.acme.issued == []
        await scene.days_later(0.05)
        assert scene.acme.issued == [HOST]

    play(scene, story)


def test_names_that_the_directory_refuses_stay_with_the_clusters_own_authority() -> None:
    own = after(Scene(), 5, "old.lan")
    scene = Scene(directory_is_set=True, state=own.state)
    scene.acme.bad.refuse = dict.fromkeys(("old.lan", "new.lan", HOST), "no public name")

    async def story() -> None:
        await scene.declare("old.lan", "new.lan", HOST)
        await asyncio.sleep(20)
        assert (scene.of(HOST).digest, scene.of("new.lan").source) == ("", OWN)
        for _ in range(4):
            before = scene.of("old.lan"), scene.of("new.lan")
            await scene.days_later(61)
            for one in before:
                assert scene.of(one.host).source == OWN
                assert scene.of(one.host).span.not_after > one.span.not_after + 55 * DAY_MS
                assert scene.of(one.host).message == "ca.test refuses: no public name"

    play(scene, story)
    assert scene.acme.requests.count("/newOrder") < 60


def test_an_own_certificate_goes_on_while_the_directory_cannot_be_reached() -> None:
    own = after(Scene(), 5)
    scene = Scene(directory_is_set=True, state=own.state)
    scene.acme.bad.down = True

    async def story() -> None:
        before = scene.of()
        await scene.days_later(61)
        await scene.days_later(1)
        assert scene.of().span.not_after > before.span.not_after + 55 * DAY_MS
        assert scene.of().message == "no account: ca.test: closed for repairs"
        scene.acme.bad.down = False
        await scene.days_later(1)
        assert scene.of().source == scene.acme.directory

    play(scene, story)


def test_a_certificate_that_nobody_wants_is_forgotten_a_week_later() -> None:
    scene = Scene()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(5)
        await scene.propose(DeleteApp(app=AppKey("default", "shop")), author="ann")
        await asyncio.sleep(5)
        await scene.days_later(6)
        assert HOST in scene.state.certificates
        await scene.days_later(2)
        assert scene.state.certificates == {}
        assert scene.state.authority is not None
        assert list(scene.state.blobs) == [scene.state.authority.digest]

    play(scene, story)


def test_a_mistake_of_ours_with_one_host_does_not_cost_the_others() -> None:
    scene = Scene(directory_is_set=True)
    ask = scene.acme.ask

    async def odd(*arguments: object) -> object:
        answer = await ask(*arguments)  # type: ignore[arg-type]  # as it is called
        if b"b.example.com" in answer.body:
            raise RuntimeError("a bug")
        return answer

    scene.acme.ask = odd  # type: ignore[method-assign,assignment]  # a web with a bug behind it
    after(scene, 60, HOST, "b.example.com")
    assert scene.chain().names == (HOST,)
    assert scene.of("b.example.com").message.startswith("an internal error")


def test_a_certificate_that_was_issued_and_cannot_be_used_is_ordered_again_a_day_later() -> None:
    scene = Scene(directory_is_set=True)
    scene.acme.bad.wrong_host = "other.example.com"

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10)
        await scene.days_later(0.9)
        assert scene.acme.issued == [HOST]
        assert scene.of().message == "ca.test issued a certificate for other.example.com"
        scene.acme.bad.wrong_host = ""
        await scene.days_later(0.2)
        assert (scene.acme.issued, scene.chain().names) == ([HOST, HOST], (HOST,))

    play(scene, story)


def test_an_issued_certificate_is_fetched_though_the_directory_is_away_for_moments() -> None:
    scene = Scene(directory_is_set=True)
    ask, lost = scene.acme.ask, []

    async def away(method: str, url: str, *more: object) -> object:
        if scene.acme.issued and len(lost) < 3:
            lost.append(url)
            raise Unreachable("ca.test does not answer")
        return await ask(method, url, *more)  # type: ignore[arg-type]  # as it is called

    scene.acme.ask = away  # type: ignore[method-assign,assignment]  # a web that breaks off
    after(scene, 60)
    assert (scene.acme.issued, scene.chain().names, len(lost)) == ([HOST], (HOST,), 3)


def test_an_answer_that_is_lost_when_it_is_signed_costs_no_second_certificate() -> None:
    for arrives in (True, False):
        scene = Scene(directory_is_set=True)
        ask, lost = scene.acme.ask, []

        async def away(
            method: str,
            url: str,
            *more: object,
            ask: Callable[..., Awaitable[object]] = ask,
            lost: list[str] = lost,
            arrives: bool = arrives,
        ) -> object:
            if "/finalize/" not in url or lost:
                return await ask(method, url, *more)
            lost.append(url)
            if arrives:
                await ask(method, url, *more)
            raise Unreachable("ca.test does not answer")

        scene.acme.ask = away  # type: ignore[method-assign,assignment]  # a web that breaks off
        after(scene, 60)
        assert (scene.acme.issued, scene.chain().names, len(lost)) == ([HOST], (HOST,), 1)


def test_thousands_of_hosts_wait_for_a_directory_that_is_away() -> None:
    scene = Scene(directory_is_set=True)
    scene.acme.bad.down = True
    after(scene, 30, *(f"h{number}.example.com" for number in range(1_500)))
    assert {one.failures for one in scene.state.certificates.values()} == {1}


def test_of_many_hosts_few_are_told_that_the_directory_has_enough() -> None:
    scene = Scene(directory_is_set=True)
    scene.acme.bad.limit_s = 7_200
    after(scene, 65, *(f"h{number}.example.com" for number in range(100)))
    assert scene.acme.requests.count("/newOrder") <= 3 * 4


def test_many_hosts_at_once_get_their_certificates_by_and_by() -> None:
    hosts = [f"h{number}.example.com" for number in range(120)]
    scene = after(Scene(), 4, *hosts)
    assert all(one.digest for one in scene.state.certificates.values())
    assert len(scene.state.certificates) == 120
    public = after(Scene(directory_is_set=True), 60, *hosts)
    assert sorted(public.acme.issued) == sorted(hosts)


def renewed(window: tuple[float, float] | None, days: float, life: float = 90) -> int:
    """How many certificates a host has had after so many days, if its directory wants them renewed
    in that window, in days from the beginning."""
    scene = Scene(directory_is_set=True, days=life)
    if window is not None:
        start, end = (Millis(EPOCH_MS + int(day * DAY_MS)) for day in window)
        scene.acme.window = start, end

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(30)
        await scene.days_later(0.6)  # it is asked twice a day
        await scene.days_later(days - 0.6)
        await asyncio.sleep(60)

    play(scene, story)
    return len(scene.acme.issued)


def test_a_certificate_is_renewed_when_its_directory_wants_that() -> None:
    assert renewed(None, 59) == 1
    assert renewed(None, 61) == 2
    assert renewed((2, 3), 4) == 2  # it must take the certificate back
    assert renewed((70, 71), 65) == 1
    assert renewed((70, 71), 72) == 2
    assert renewed((200, 201), 89.5) == 2  # never so late that it ends


def test_an_early_renewal_that_fails_stays_a_problem_while_it_is_repeated() -> None:
    """A directory asks for one before it revokes the certificate."""
    scene = Scene(directory_is_set=True)
    scene.acme.window = Millis(EPOCH_MS + 2 * DAY_MS), Millis(EPOCH_MS + 3 * DAY_MS)
    told: set[tuple[str, ...]] = set()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(30)
        scene.has_proxy = False
        await scene.days_later(4)
        for _ in range(30):
            await asyncio.sleep(15)
            told.add(tuple(problems(replace(a_look(scene.state), now=scene.clock.now()))))

    play(scene, story)
    why = "no node has a proxy to answer the directory's challenge"
    assert told == {(f"the certificate of {HOST} cannot be renewed: {why}",)}


def told_by(scene: Scene, day: int) -> list[str]:
    """The problems that its leader reports on that day."""
    now = Millis(EPOCH_MS + day * DAY_MS)
    seen = replace(a_look(scene.state), now=now, renewals=scene.keeper.renewals)
    return list(problems(seen))


def failing_early() -> Scene:
    """A scene in which an early renewal has failed."""
    scene = Scene(directory_is_set=True)
    scene.acme.window = Millis(EPOCH_MS + 2 * DAY_MS), Millis(EPOCH_MS + 3 * DAY_MS)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(30)
        scene.has_proxy = False
        await scene.days_later(4)
        await asyncio.sleep(30)

    return play(scene, story)


def test_a_failed_early_renewal_stays_a_problem_while_its_retry_is_overdue() -> None:
    """When a directory revokes many certificates, their orders wait for each other."""
    scene = failing_early()
    why = "no node has a proxy to answer the directory's challenge"
    assert told_by(scene, 6) == [f"the certificate of {HOST} cannot be renewed: {why}"]


def test_a_new_leader_continues_an_early_renewal_while_the_directory_is_down() -> None:
    former = failing_early()
    scene = Scene(directory_is_set=True, state=former.state, clock=former.clock)
    scene.acme.bad.down = True
    play(scene, lambda: scene.days_later(1))
    assert (scene.of().failures, len(told_by(scene, 6))) == (2, 1)


def test_a_short_certificate_is_renewed_at_half_its_life() -> None:
    assert renewed(None, 2.9, life=6) == 1
    assert renewed(None, 3.1, life=6) == 2


def test_an_error_about_one_certificate_does_not_end_the_server(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    errors = [ValueError("a bug")]

    def needs_or_fails(state: State, now: Millis) -> list[Need]:
        if errors:
            raise errors.pop()
        return needs(state, now)

    monkeypatch.setattr("controlplane.certificates.keeper.needs", needs_or_fails)
    assert after(Scene(), 40).chain().names == (HOST,)


def test_a_new_host_gets_its_second_attempt_before_renewals() -> None:
    scene = Scene(directory_is_set=True)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(20)
        scene.acme.bad.limit_s = 60
        await scene.declare(HOST, "www.example.com")
        await asyncio.sleep(20)
        scene.leads = False
        await scene.days_later(61)
        order = kept.due(scene.state, scene.clock.now())
        found = [(host, scene.state.certificates[host].failures) for host in order]
        assert found == [("www.example.com", 1), (HOST, 0)]

    play(scene, story)


def test_a_renewal_does_not_wait_for_hosts_that_keep_getting_no_certificate() -> None:
    scene = Scene(directory_is_set=True)
    previews = [f"pr-{number}.example.com" for number in range(40)]

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(20)
        scene.acme.bad.limit_s = 60
        await scene.declare(HOST, *previews)
        await asyncio.sleep(1_000)
        await scene.declare(HOST, "www.example.com", *previews)
        scene.leads = False
        await scene.days_later(61)
        order = kept.due(scene.state, scene.clock.now())
        assert order == ["www.example.com", HOST, *sorted(previews)]

    play(scene, story)
