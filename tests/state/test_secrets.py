"""Configs and secrets in the state: kept while something refers to them, and seen only by users."""

from dataclasses import replace

import pytest

from controlplane.state import blobs, invariants, secrets
from controlplane.state.apply import apply
from controlplane.state.commands import (
    Answer,
    Applied,
    ApplyApp,
    CreateTasks,
    DeleteApp,
    Entry,
    ReapTasks,
    Refused,
    RemoveSecret,
    RestartServices,
    RollBack,
    ScaleService,
    SetReleaseStatus,
    SetSecret,
    Single,
    UndoRelease,
)
from controlplane.state.room import CERTIFICATES_BYTES
from controlplane.state.tables import BLOBS_BYTES_MAX, RELEASES_PER_APP_MAX, RULES, State
from orb.contents import CONTENT_BYTES_MAX, FileKind, SecretSpec, digest_of
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec
from orb.traffic import Ingress, RolloutSpec
from tests.factories import (
    NOW,
    a_grant,
    a_service_spec,
    an_app_spec,
    an_app_with_files,
    with_files,
)

SHOP = AppKey("default", "shop")
WEB, DB = ServiceKey(*SHOP, "web"), ServiceKey(*SHOP, "db")


def do(state: State, command: Single, author: str = "ann") -> Answer:
    answer = apply(state, Entry(command=command, now=NOW, author=author), state.index + 1)
    assert invariants.check(state) == []
    return answer


def shop(site: bytes = b"one", *, stored: bool = False, image: str = "app:v1") -> AppSpec:
    """`web` sees the config `site`, and `db` nothing or the stored secret `pass`."""
    web = with_files(a_service_spec("web", image=image), a_grant(content=site))
    secret = a_grant("pass", b"", kind=FileKind.SECRET, target="/run/secrets/pass")
    db = with_files(a_service_spec("db"), *([secret] if stored else []))
    return an_app_with_files(db, web, external=("pass",))


def apply_shop(state: State, site: bytes = b"one", *, stored: bool = False) -> Answer:
    spec = shop(site, stored=stored)
    return do(state, ApplyApp(environment="default", spec=spec, contents=(site,)))


def set_pass(state: State, content: bytes) -> Answer:
    return do(state, SetSecret(environment="default", name="pass", content=content))


def test_a_changed_config_is_a_new_revision_of_its_users_alone() -> None:
    state = State()
    apply_shop(state)
    answer = apply_shop(state, b"two")
    assert answer == Applied(
        number=2, details=("web: config site at /site changed", "config site: changed")
    )
    assert (state.services[WEB].revision, state.services[DB].revision) == (2, 1)
    assert state.blobs == {digest_of(b"one"): b"one", digest_of(b"two"): b"two"}


def test_the_same_content_again_is_no_release() -> None:
    state = State()
    apply_shop(state)
    assert apply_shop(state) == Applied(number=1, changed=False)


def test_a_content_goes_with_its_last_reference() -> None:
    state = State()
    apply_shop(state)
    do(state, CreateTasks(service=WEB, revision=1, numbers=(1,), reason="new"))
    apply_shop(state, b"two")
    for replicas in range(RELEASES_PER_APP_MAX + 5):
        do(state, ScaleService(service=DB, replicas=replicas + 10))
    assert set(state.blobs.values()) == {b"one", b"two"}, "a task still runs the first revision"
    do(state, DeleteApp(app=SHOP))
    assert set(state.blobs.values()) == {b"one"}
    do(state, ReapTasks(tasks=tuple(state.tasks)))
    assert state.blobs == state.blob_uses == {}


def test_former_releases_keep_their_contents() -> None:
    state = State()
    for site in (b"one", b"two", b"three"):
        apply_shop(state, site)
    assert set(state.blobs.values()) == {b"one", b"two", b"three"}


def test_a_digest_alone_gives_nobody_a_content() -> None:
    state = State()
    apply_shop(state)
    thief = an_app_with_files(with_files(a_service_spec("web"), a_grant()), name="thief")
    assert do(state, ApplyApp(environment="default", spec=thief)) == Refused(
        "the content of a config or secret of thief did not come along"
    )
    own = shop(image="app:v2")
    assert isinstance(do(state, ApplyApp(environment="default", spec=own)), Applied), "its own"


def test_a_service_sees_nothing_that_its_app_does_not_have() -> None:
    spec = an_app_with_files(with_files(a_service_spec("web"), a_grant()))
    bare = AppSpec(name="shop", services=spec.services)
    answer = do(State(), ApplyApp(environment="default", spec=bare, contents=(b"one",)))
    assert answer == Refused("a service of shop sees a config or secret that the app does not have")


def test_a_stored_secret_must_be_there_and_counts_as_it_is_then() -> None:
    state = State()
    assert apply_shop(state, stored=True) == Refused(
        "the environment default has no secret 'pass': store it with "
        "`orbctl secret set pass -e default`"
    )
    assert set_pass(state, b"s3cret") == Applied()
    apply_shop(state, stored=True)
    (grant,) = state.services[DB].spec.task.container.files
    assert grant.digest == digest_of(b"s3cret")
    assert apply_shop(state, stored=True) == Applied(number=1, changed=False)


def test_a_changed_secret_is_a_release_that_rolls_its_users_alone() -> None:
    state = State()
    set_pass(state, b"s3cret")
    apply_shop(state, stored=True)
    assert set_pass(state, b"better") == Applied(number=1, details=("shop: release 2",))
    assert (state.services[WEB].revision, state.services[DB].revision) == (1, 2)
    made = state.releases[SHOP][2]
    assert (made.reason, made.author) == ("secret pass changed", "ann")
    assert made.changes == ("db: secret pass at /run/secrets/pass changed", "secret pass: changed")
    assert set_pass(state, b"better") == Applied(changed=False)


def test_a_secret_of_many_apps_changes_in_parts_that_block_nobody_for_long(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(secrets, "ROLLED_MAX", 2)
    state = State()
    set_pass(state, b"s3cret")
    for number in range(5):
        spec = replace(shop(stored=True), name=f"shop{number}")
        do(state, ApplyApp(environment="default", spec=spec, contents=(b"one",)))
    answers = [set_pass(state, b"better") for _ in range(4)]
    assert [one.number for one in answers if isinstance(one, Applied)] == [2, 2, 1, 0]
    assert {app.release for app in state.apps.values()} == {2}


def do_later(state: State, command: Single) -> Answer:
    entry = Entry(command=command, now=Millis(state.latest + 1_000), author="ann")
    return apply(state, entry, state.index + 1)


def test_an_app_that_is_scaled_or_restarted_between_two_parts_still_gets_the_secret() -> None:
    state = State()
    set_pass(state, b"s3cret")
    for number in range(secrets.ROLLED_MAX + 2):
        spec = replace(shop(stored=True), name=f"shop{number}")
        do_later(state, ApplyApp(environment="default", spec=spec, contents=(b"one",)))
    *_, scaled, restarted = state.apps
    change = SetSecret(environment="default", name="pass", content=b"better")
    do_later(state, change)

    do_later(state, ScaleService(service=ServiceKey(*scaled, "web"), replicas=7))
    do_later(state, RestartServices(app=restarted))

    lines = (f"{scaled.app}: release 3", f"{restarted.app}: release 3")
    assert do_later(state, change) == Applied(number=2, details=lines)


@pytest.mark.parametrize("scalings", [1, RELEASES_PER_APP_MAX + 5])
def test_the_same_secret_again_leaves_an_app_that_a_person_returned_to_the_former(
    scalings: int,
) -> None:
    state = State()
    set_pass(state, b"s3cret")
    apply_shop(state, stored=True)
    change = SetSecret(environment="default", name="pass", content=b"better")
    do_later(state, change)
    do_later(state, UndoRelease(app=SHOP, to=1, with_secrets=True))
    for turn in range(scalings):
        do_later(state, ScaleService(service=WEB, replicas=7 + turn % 2))
        finish(state)

    assert do_later(state, change) == Applied(changed=False)


def test_an_undo_says_which_stored_secrets_are_others_by_now() -> None:
    state = State()
    set_pass(state, b"s3cret")
    apply_shop(state, stored=True)
    set_pass(state, b"better")
    answer = do(state, UndoRelease(app=SHOP, with_secrets=True))
    assert isinstance(answer, Applied)
    assert answer.details[-1] == (
        "secret pass: as it was then, but another one is stored: before the next apply, "
        "`orbctl secret set pass -e default`"
    )
    set_pass(state, b"s3cret")
    again = do(state, UndoRelease(app=SHOP, to=1, with_secrets=True))
    assert again == Applied(number=3, changed=False)


def test_services_that_are_scaled_together_keep_the_secret_that_they_see() -> None:
    state = State()
    set_pass(state, b"s3cret")
    apply_shop(state, stored=True)
    set_pass(state, b"better")
    do(state, UndoRelease(app=SHOP, with_secrets=True))
    answer = do(state, ScaleService(service=WEB, replicas=5, others={"db": 2}))
    assert answer == Applied(number=4, details=("db: replicas 3 -> 2", "web: replicas 3 -> 5"))
    missing = do(state, ScaleService(service=WEB, replicas=6, others={"nope": 2}))
    assert missing == Refused("there is no service nope", missing=True)


def test_a_secret_of_another_environment_is_another_one() -> None:
    state = State()
    set_pass(state, b"s3cret")
    apply_shop(state, stored=True)
    other = SetSecret(environment="prod", name="pass", content=b"of prod")
    assert do(state, other) == Applied()
    assert state.apps[SHOP].release == 1


def test_a_secret_in_use_is_not_removed() -> None:
    state = State()
    set_pass(state, b"s3cret")
    apply_shop(state, stored=True)
    removal = RemoveSecret(environment="default", name="pass")
    assert do(state, removal) == Refused("pass is used by shop.db")
    apply_shop(state)
    assert do(state, removal) == Applied(number=1)
    assert do(state, removal) == Refused("there is no secret pass", missing=True)


def test_what_is_too_large_is_refused() -> None:
    state = State()
    large = b"x" * (CONTENT_BYTES_MAX + 1)
    assert apply_shop(state, large) == Refused(
        "a config or secret has 512001 bytes; at most 512000 are allowed"
    )
    for number in range(BLOBS_BYTES_MAX // CONTENT_BYTES_MAX):
        content = number.to_bytes(2, "big") * (CONTENT_BYTES_MAX // 2)
        command = SetSecret(environment="default", name=f"s{number}", content=content)
        apply(state, Entry(command=command, now=NOW), state.index + 1)
    answer = apply_shop(state, b"y" * CONTENT_BYTES_MAX)
    assert isinstance(answer, Refused)
    assert f"over the limit of {BLOBS_BYTES_MAX - CERTIFICATES_BYTES}" in answer.why
    assert state.apps == {}


@pytest.mark.parametrize(
    ("environment", "name", "content"), [("", "a", b"x"), ("e", "", b"x"), ("e", "a", b"")]
)
def test_a_secret_has_a_name_and_a_content(environment: str, name: str, content: bytes) -> None:
    command = SetSecret(environment=environment, name=name, content=content)
    assert isinstance(do(State(), command), Refused)


def test_no_word_of_a_content_is_in_events_changes_or_representations() -> None:
    state = State()
    set_pass(state, b"hunter2")
    apply_shop(state, stored=True)
    set_pass(state, b"hunter3")
    command = SetSecret(environment="default", name="pass", content=b"hunter3")
    told = [*state.events, *state.releases[SHOP].values(), command, state]
    assert not [one for one in told if "hunter" in repr(one)]
    assert not [one for one in told[:-2] if digest_of(b"hunter3") in getattr(one, "message", "")]


def test_a_removed_secret_is_forgotten_in_former_releases_too() -> None:
    state = State()
    set_pass(state, b"hunter")
    apply_shop(state, stored=True)
    finish(state)
    apply_shop(state)
    finish(state)
    assert b"hunter" in state.blobs.values()
    before = state.secret_forgotten_at
    assert do(state, RemoveSecret(environment="default", name="pass")) == Applied(number=1)
    assert b"hunter" not in state.blobs.values()
    assert state.secret_forgotten_at == state.index > before
    undone = do(state, UndoRelease(app=SHOP, to=1))
    assert isinstance(undone, Refused)
    assert "the environment default has no secret 'pass': store it" in undone.why
    set_pass(state, b"new")
    assert isinstance(do(state, UndoRelease(app=SHOP, to=1)), Applied)
    assert state.releases[SHOP][3].spec.secrets[0].digest == digest_of(b"new")


def test_a_secret_stays_while_a_failing_release_may_return_to_it() -> None:
    state = State()
    set_pass(state, b"hunter")
    apply_shop(state, stored=True)
    finish(state)
    apply_shop(state)
    removed = RemoveSecret(environment="default", name="pass")
    assert do(state, removed) == Refused("pass is used by shop.db")


def test_nothing_goes_back_by_itself_to_a_release_whose_secret_was_removed() -> None:
    state = State()
    set_pass(state, b"hunter")
    apply_shop(state, stored=True)
    finish(state)
    apply_shop(state)
    finish(state)
    do(state, RemoveSecret(environment="default", name="pass"))
    do(state, RollBack(app=SHOP, number=2, cause="it fails"))
    release = state.releases[SHOP][state.apps[SHOP].release]
    assert (release.number, release.status) == (2, ReleaseStatus.FAILED)
    assert release.message == (
        "it fails; no way back to 1: the environment default has no secret 'pass': store it with "
        "`orbctl secret set pass -e default`"
    )


@pytest.mark.parametrize("rules", [1, 2])
def test_a_secret_without_a_digest_is_refused(rules: int) -> None:
    grant = replace(a_grant("pass", b"x", kind=FileKind.SECRET), digest="")
    spec = AppSpec(
        name="shop",
        services=(with_files(a_service_spec("web"), grant),),
        secrets=(SecretSpec(name="pass", digest=""),),
    )
    why = "the content of a config or secret of shop did not come along"
    assert do(State(rules=rules), ApplyApp(environment="default", spec=spec)) == Refused(why)


def test_a_scaled_app_keeps_its_way_back_in_a_full_store() -> None:
    state = State()
    for site in (b"1", b"2"):
        apply_shop(state, site * CONTENT_BYTES_MAX)
        finish(state)
    do(state, ScaleService(service=WEB, replicas=5))
    finish(state)
    spare = BLOBS_BYTES_MAX - CERTIFICATES_BYTES - sum(map(len, state.blobs.values()))
    state.blobs["spare"] = b"x" * spare
    state.blob_uses["spare"] = 1
    command = SetSecret(environment="default", name="pass", content=b"new")
    answer = apply(state, Entry(command=command, now=NOW, author="ann"), state.index + 1)
    assert isinstance(answer, Refused)
    assert list(state.releases[SHOP]) == [1, 2, 3]


def test_by_the_first_rules_former_releases_keep_a_removed_secret() -> None:
    state = State(rules=1)
    set_pass(state, b"hunter")
    apply_shop(state, stored=True)
    apply_shop(state)
    do(state, RemoveSecret(environment="default", name="pass"))
    assert b"hunter" in state.blobs.values()


def test_a_config_that_is_forgotten_is_no_secret() -> None:
    state = State()
    apply_shop(state)
    do(state, DeleteApp(app=SHOP))
    assert (state.blobs, state.secret_forgotten_at) == ({}, 0)


def finish(state: State) -> None:
    """The newest release is done."""
    release = state.releases[SHOP][state.apps[SHOP].release]
    blobs.put_release(state, replace(release, status=ReleaseStatus.DONE))


def test_going_back_leaves_a_password_that_was_changed_since() -> None:
    state = State()
    set_pass(state, b"old")
    apply_shop(state, stored=True)
    do(state, SetReleaseStatus(app=SHOP, number=1, status=ReleaseStatus.DONE))
    do(state, ScaleService(service=WEB, replicas=5))
    set_pass(state, b"new")
    for back in (RollBack(app=SHOP, number=3, cause="it fails"), UndoRelease(app=SHOP, to=1)):
        do(state, back)
        spec = state.releases[SHOP][state.apps[SHOP].release].spec
        assert spec.secrets[0].digest == digest_of(b"new")


def test_a_new_secret_reaches_an_app_that_lacks_another_one() -> None:
    for rules, number in ((1, 1), (2, 2)):
        state = State(rules=rules)
        for name in ("pass", "token"):
            do(state, SetSecret(environment="default", name=name, content=b"old"))
        stored = [a_grant(name, b"", kind=FileKind.SECRET) for name in ("pass", "token")]
        spec = an_app_with_files(with_files(a_service_spec(), *stored), external=("pass", "token"))
        do(state, ApplyApp(environment="default", spec=spec))
        blobs.drop_secret(state, state.secrets["default", "token"])  # its release has it on
        set_pass(state, b"new")
        assert state.apps[SHOP].release == number


def test_old_releases_make_room_for_new_contents_and_none_pays_for_another_app() -> None:
    state = State()
    small = with_files(a_service_spec(), a_grant("data", b"small"))
    for number in range(3):
        spec = an_app_with_files(replace(small, replicas=number), name="small")
        do(state, ApplyApp(environment="default", spec=spec, contents=(b"small",)))
    for number in range(RELEASES_PER_APP_MAX):
        content = number.to_bytes(2, "big") * (CONTENT_BYTES_MAX // 2)
        for app in ("a", "b", "c"):
            text = app.encode() + content[1:]
            spec = an_app_with_files(with_files(a_service_spec(), a_grant("x", text)), name=app)
            command = ApplyApp(environment="default", spec=spec, contents=(text,))
            # Not `do`: its check reads all contents each time, and one in the end says the same.
            answer = apply(state, Entry(command=command, now=NOW, author="ann"), state.index + 1)
            assert isinstance(answer, Applied)
    kept = {key.app: len(releases) for key, releases in state.releases.items()}
    assert kept == {"a": 40, "b": 40, "c": 42, "small": 3}
    assert invariants.check(state) == []


def test_a_secret_that_is_the_certificate_of_a_host_is_in_use() -> None:
    state = State()
    set_pass(state, b"certificate")
    web = replace(a_service_spec("web"), ingress=(Ingress(host="example.com", tls="pass"),))
    spec = replace(an_app_spec(web), secrets=(SecretSpec(name="pass", digest="", external=True),))
    do(state, ApplyApp(environment="default", spec=spec))
    removal = RemoveSecret(environment="default", name="pass")
    assert do(state, removal) == Refused("pass is used by shop.web")
    assert b"certificate" in state.blobs.values()


def test_a_removed_secret_that_no_service_used_prevents_no_rollback() -> None:
    state = State()
    set_pass(state, b"one")
    web, secret = a_service_spec("web"), SecretSpec(name="pass", digest="", external=True)
    good = replace(an_app_spec(web), secrets=(secret,))
    do(state, ApplyApp(environment="default", spec=good))
    do(state, SetReleaseStatus(app=SHOP, number=1, status=ReleaseStatus.DONE))
    do(state, RemoveSecret(environment="default", name="pass"))
    assert do(state, ApplyApp(environment="default", spec=good)).changed
    do(state, ApplyApp(environment="default", spec=an_app_spec(a_service_spec(image="broken"))))
    do(state, RollBack(app=SHOP, number=state.apps[SHOP].release, cause="web/1 failed"))
    assert state.services[WEB].spec == web


def returned_to_former_pass(rules: int = RULES) -> State:
    """The service sees `pass` and `token`, and release 3 has returned to the former `pass`."""
    state = State(rules=rules)
    for name in ("pass", "token"):
        do_later(state, SetSecret(environment="default", name=name, content=b"old"))
    stored = [a_grant(name, b"", kind=FileKind.SECRET) for name in ("pass", "token")]
    spec = an_app_with_files(with_files(a_service_spec(), *stored), external=("pass", "token"))
    do_later(state, ApplyApp(environment="default", spec=spec))
    finish(state)
    do_later(state, SetSecret(environment="default", name="pass", content=b"wrong"))
    do_later(state, UndoRelease(app=SHOP, to=1, with_secrets=True))
    return state


def seen_by_web(state: State) -> list[bytes]:
    return [state.blobs[grant.digest] for grant in state.services[WEB].spec.task.container.files]


@pytest.mark.parametrize(("rules", "password"), [(2, b"wrong"), (RULES, b"old")])
def test_a_new_secret_leaves_another_one_that_an_undo_has_restored(
    rules: int, password: bytes
) -> None:
    state = returned_to_former_pass(rules)
    do_later(state, SetSecret(environment="default", name="token", content=b"new"))
    assert seen_by_web(state) == [password, b"new"]


@pytest.mark.parametrize(("rules", "password"), [(2, b"wrong"), (RULES, b"old")])
def test_a_rollback_leaves_a_secret_that_an_undo_has_restored(rules: int, password: bytes) -> None:
    state = returned_to_former_pass(rules)
    finish(state)
    do_later(state, ScaleService(service=WEB, replicas=70))
    do_later(state, RollBack(app=SHOP, number=4, cause="no room", service="web"))
    assert (state.services[WEB].spec.replicas, seen_by_web(state)) == (3, [password, b"old"])


def test_an_app_that_is_rolled_back_between_two_parts_still_gets_the_secret(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(secrets, "ROLLED_MAX", 1)
    state = State()
    set_pass(state, b"s3cret")
    for name in ("blog", "shop"):
        spec = replace(shop(stored=True), name=name)
        do_later(state, ApplyApp(environment="default", spec=spec, contents=(b"one",)))
    finish(state)
    do_later(state, ScaleService(service=WEB, replicas=70))
    change = SetSecret(environment="default", name="pass", content=b"better")
    do_later(state, change)

    do_later(state, RollBack(app=SHOP, number=2, cause="no room"))
    do_later(state, change)

    (grant,) = state.services[DB].spec.task.container.files
    assert grant.digest == digest_of(b"better")


def test_a_rollback_keeps_a_stored_certificate_that_was_renewed_since() -> None:
    state = State()
    set_pass(state, b"expired")
    secret = SecretSpec(name="pass", digest="", external=True)
    for image in ("app:v1", "broken"):
        web = replace(
            a_service_spec(image=image), ingress=(Ingress(host="example.com", tls="pass"),)
        )
        spec = replace(an_app_spec(web), secrets=(secret,))
        do(state, ApplyApp(environment="default", spec=spec))
        if image != "broken":
            finish(state)
    set_pass(state, b"renewed")
    do(state, RollBack(app=SHOP, number=3, cause="web/1 failed", service="web"))
    assert state.releases[SHOP][4].spec.secrets == (replace(secret, digest=digest_of(b"renewed")),)


def test_an_undo_names_the_old_secret_although_an_earlier_release_has_failed() -> None:
    state = State()
    set_pass(state, b"old")
    for number, status in enumerate((ReleaseStatus.FAILED, ReleaseStatus.DONE), start=1):
        apply_shop(state, status.name.encode(), stored=True)
        do(state, SetReleaseStatus(app=SHOP, number=number, status=status))
    set_pass(state, b"new")
    assert do(state, UndoRelease(app=SHOP)) == Refused(
        "shop has no other version that had not failed; only stored secrets were different: "
        "`orbctl undo shop 2 --with-secrets` brings back the old ones"
    )


@pytest.mark.parametrize(("approve", "name"), [(True, "db"), (False, "db"), (True, "web")])
def test_a_new_secret_says_that_its_release_needs_approval(approve, name) -> None:
    state, spec = State(), shop(stored=True)
    steps = RolloutSpec(steps=(50, 100), approve=approve)
    services = (replace(one, rollout=steps) if one.name == name else one for one in spec.services)
    set_pass(state, b"old")
    spec = replace(spec, services=tuple(services))
    do(state, ApplyApp(environment="default", spec=spec, contents=(b"one",)))
    do(state, SetReleaseStatus(app=SHOP, number=1, status=ReleaseStatus.DONE))
    wait = ", which is only complete after approval: `orbctl rollout promote shop`"
    line = f"shop: release 2{wait if approve and name == 'db' else ''}"
    assert set_pass(state, b"new") == Applied(number=1, details=(line,))
