"""Certificates for host names with `tls: auto`: stored like secrets while a rule uses them."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final, assert_never

from controlplane.state import blobs, events, indexes, room
from controlplane.state.certificate_delays import (
    RETRIES_SOONER_RULES,
    back_off_ms,
    longest_delay_ms,
)
from controlplane.state.commands import Answer, Applied, Refused
from controlplane.state.own_commands import (
    CertificateCommand,
    FailCertificate,
    MarkCertificates,
    PutAccount,
    PutAuthority,
    PutCertificate,
    SetIssuer,
)
from controlplane.state.stamp import Stamp
from controlplane.state.tables import State
from orb.certificates import (
    DAY_MS,
    OWN,
    Account,
    Authority,
    Certificate,
    can_acme,
    is_private,
    is_trusted,
    issuer_words,
)
from orb.contents import digest_of
from orb.ids import AppKey, Millis, ServiceKey
from orb.traffic import TLS_AUTO, TLS_OFF

CERTIFICATES_MAX: Final = 10_000
"""Hosts with certificates; more get none and answer without TLS."""
RETRY_AFTER_MS_MAX: Final = Millis(DAY_MS)
"""The longest delay that a directory can ask for."""
FAILURES_AFTER_APPLY_MAX: Final = 4
"""After an apply, at most this many failures count, so that the next request follows within 16
minutes: a person may have corrected the cause. Let's Encrypt accepts it from a pipeline too."""
REPLACED_EVERY_MS: Final = Millis(DAY_MS)
"""The minimum time between two changes of a host's certificate to another directory."""
KEPT_MS: Final = Millis(7 * DAY_MS)
"""How long an unused certificate is kept, because a deleted app may return."""
ADDRESS_CHARACTERS_MAX: Final = 1_000
"""The longest URL of a directory or an account."""
ORDERED_RULES: Final = 2
"""Since these rules, events name the first user of a host by name. Before, a server restored from a
snapshot could name another one than the others."""
REPLACED_RULES: Final = 2
"""Since these rules, the time is stored when a certificate replaced one of another directory, and
the replaced certificate's size counts as free."""
RETURNS_RULES: Final = 3
"""Since these rules, the first change of directory in a day can be taken back at once."""
FORMER_END_RULES: Final = 3
"""Since these rules, a renewed authority has the end of its former certificate."""
NAMED_FORGETS_RULES: Final = 3
"""Since these rules, a certificate can be forgotten at once while a secret takes its place."""
LIKELY_BYTES: Final = 8_192
"""The typical maximum size of a public chain with its key."""


def settle(state: State, stamp: Stamp, command: CertificateCommand) -> Answer:
    """Apply a command about certificates."""
    match command:
        case SetIssuer():
            return _set_issuer(state, stamp, command)
        case MarkCertificates():
            return _mark(state, stamp, command)
        case PutAuthority():
            return _put_authority(state, stamp, command)
        case PutAccount():
            return _put_account(state, stamp, command)
        case PutCertificate():
            return _put(state, stamp, command)
        case FailCertificate():
            return _fail(state, stamp, command)
        case _:
            assert_never(command)


# --- what follows from the state ---------------------------------------------------------------
def is_wanted(state: State, host: str) -> bool:
    """Whether any rule needs a managed certificate for the host."""
    users = state.hosted.get(host, {}).values()
    return any(one.tls == TLS_AUTO for rules in users for one in rules)


def is_named(state: State, host: str) -> bool:
    """Whether a rule uses a secret as the host's certificate; it then applies to all its rules."""
    users = state.hosted.get(host, {}).values()
    return any(one.tls not in {TLS_AUTO, TLS_OFF} for rules in users for one in rules)


def may_forget_early(state: State, host: str) -> bool:
    """Whether the host's certificate can be forgotten although it is wanted, or was of late."""
    return state.rules >= NAMED_FORGETS_RULES and is_named(state, host)


def source_of(state: State, host: str) -> str:
    """The issuer for the host: OWN, or the directory."""
    return state.issuer if can_acme(host) else OWN


def due(state: State, now: Millis) -> list[str]:
    """The hosts that need a certificate now: new ones, renewals, new ones that failed twice."""
    found = [one for one in state.certificates.values() if _is_due(state, one, now)]
    found.sort(key=lambda one: (one.failures > 1 and not one.digest, one.span.not_after, one.host))
    return [one.host for one in found]


def _is_due(state: State, one: Certificate, now: Millis) -> bool:
    if one.unwanted_since is not None or now < max(one.retry_at, due_at(state, one)):
        return False
    return not is_named(state, one.host)


def due_at(state: State, one: Certificate) -> Millis:
    """When the host needs its next certificate, without delays after failures; 0 for at once.

    A certificate of another directory is replaced at once, but a trusted one only once a day, as
    directories limit certificates per name; by one that browsers reject, only on its last day.
    The way back is open once: Orb cannot tell whether browsers trust the new directory.
    """
    source = source_of(state, one.host)
    if one.digest and source == one.source:
        return one.span.renew_at
    if not one.digest or (source != OWN and not is_trusted(one.source)):
        return Millis(0)
    waits = one.replaced_at and source != one.may_return_to
    soonest = min(one.replaced_at + REPLACED_EVERY_MS if waits else 0, one.span.renew_at)
    return Millis(soonest) if is_trusted(source) else one.span.last_day_at


def stays_own(state: State, host: str, now: Millis, *, refused: bool) -> bool:
    """Whether the cluster's own CA signs for the host while its directory does not.

    This is so if the host already uses such a certificate, which is due; and for names that no
    public CA accepts, after the directory has *refused* them.
    """
    one = state.certificates.get(host)
    if one is None or one.unwanted_since is not None:
        return False
    if one.digest and one.source == OWN:
        return now >= one.span.renew_at
    return refused and is_private(host) and (not one.digest or now >= one.span.last_day_at)


def digest_for(state: State, host: str) -> str:
    """The digest of the host's certificate; empty if there is none yet."""
    found = state.certificates.get(host)
    return "" if found is None else found.digest


def thumbprint_for(state: State, host: str) -> str:
    """The account thumbprint with which nodes answer challenges for the host; else empty. Those of
    a host with a secret are for the program that renews it, such as certbot."""
    account = state.account
    if account is None or account.directory != state.issuer or not can_acme(host):
        return ""
    return "" if is_named(state, host) else account.thumbprint


def hosts_in(state: State, app: AppKey) -> dict[str, None]:
    """The hosts of an app that need a certificate."""
    return {
        one.host: None
        for name in state.services_of_app.get(app, ())
        for one in state.services[ServiceKey(*app, name)].spec.ingress
        if one.tls == TLS_AUTO
    }


def retry_sooner(state: State, app: AppKey) -> None:
    """Shorten the delays of requests that have failed for hosts of the app."""
    if state.rules < RETRIES_SOONER_RULES:
        return
    for host in hosts_in(state, app):
        one = state.certificates.get(host)
        if one is not None and one.failures > FAILURES_AFTER_APPLY_MAX:
            longest = longest_delay_ms(state, one)
            failed_at = one.retry_at - back_off_ms(one.failures - 1, one.asked_ms, longest)
            at = Millis(failed_at + back_off_ms(FAILURES_AFTER_APPLY_MAX - 1, one.asked_ms))
            state.certificates[host] = replace(one, failures=FAILURES_AFTER_APPLY_MAX, retry_at=at)


# --- handlers ----------------------------------------------------------------------------------
def _set_issuer(state: State, stamp: Stamp, command: SetIssuer) -> Answer:
    directory = command.directory
    if directory == state.issuer:
        return Applied(changed=False)
    if directory and not directory.startswith("https://"):
        return Refused(f"{directory[:80]!r} is no address of an ACME directory")
    if len(directory) > ADDRESS_CHARACTERS_MAX:
        return Refused(f"an ACME directory has at most {ADDRESS_CHARACTERS_MAX} characters")
    state.issuer = directory
    _forget_failures(state)
    _touch(state, state.certificates)
    what = f"certificates are by {issuer_words(directory)} from now on"
    events.record(state, stamp, "certificate.issuer", what)
    return Applied(number=1)


def _forget_failures(state: State) -> None:
    for host, one in state.certificates.items():
        state.certificates[host] = replace(one, failures=0, retry_at=Millis(0), message="")


def _mark(state: State, stamp: Stamp, command: MarkCertificates) -> Answer:
    changed = 0
    for host in command.wanted:
        changed += _want(state, host)
    for host in command.unwanted:
        one = state.certificates.get(host)
        if one is not None and one.unwanted_since is None and not is_wanted(state, host):
            state.certificates[host] = replace(one, unwanted_since=stamp.now)
            changed += 1
    for host in command.forget:
        one = state.certificates.get(host)
        if one is None:
            continue
        is_replaced = may_forget_early(state, host)
        if is_replaced or (one.unwanted_since is not None and not is_wanted(state, host)):
            blobs.drop_certificate(state, one)
            if one.digest and not is_replaced:
                what = f"the certificate of {host} is forgotten: nothing has asked for it for long"
                events.record(state, stamp, "certificate.forgotten", what)
            changed += 1
    return Applied(number=changed, changed=changed > 0)


def _want(state: State, host: str) -> bool:
    one = state.certificates.get(host)
    if not is_wanted(state, host):
        return False
    if one is None:
        if len(state.certificates) >= CERTIFICATES_MAX:
            return False
        state.certificates[host] = Certificate(host=host)
        return True
    if one.unwanted_since is None:
        return False
    state.certificates[host] = replace(one, unwanted_since=None)
    return True


def _make_room(state: State, content: bytes, old: str = "") -> str | None:
    """Make room for a certificate that replaces *old*; returns the reason if that fails."""
    contents, freed = {digest_of(content): content}, _size_of(state, old)
    refused = room.objection(state, contents, for_certificates=True, freed=freed)
    if refused is None:
        room.keep(state, contents, for_certificates=True, freed=freed)
    return refused


def _size_of(state: State, digest: str) -> int:
    """The size of a certificate that will be replaced."""
    is_counted = state.rules >= REPLACED_RULES and state.blob_uses.get(digest) == 1
    return len(state.blobs[digest]) if is_counted else 0


def lacks_room(state: State, host: str) -> str | None:
    """Why the host's next certificate would find no room; None if it probably does."""
    freed = _size_of(state, digest_for(state, host))
    likely = {"": bytes(freed or LIKELY_BYTES)}
    return room.objection(state, likely, for_certificates=True, freed=freed)


def _put_authority(state: State, stamp: Stamp, command: PutAuthority) -> Answer:
    old = state.authority
    if command.replaces != ("" if old is None else old.digest):
        return Refused("the cluster has another authority by now")
    refused = _make_room(state, command.pem)
    if refused:
        return Refused(refused)
    digest = blobs.keep_one(state, command.pem)
    former = old.span.not_after if old and state.rules >= FORMER_END_RULES else Millis(0)
    state.authority = Authority(digest=digest, span=command.span, former_ends_at=former)
    if old is not None:
        blobs.let_go(state, (old.digest,))
    verb = "has" if old is None else "has renewed"
    what = f"the cluster {verb} its own authority for host names: `orbctl certificate authority`"
    events.record(state, stamp, "certificate.authority", what)
    return Applied(number=1)


def _put_account(state: State, stamp: Stamp, command: PutAccount) -> Answer:
    old = state.account
    if command.directory != state.issuer:
        return Refused(f"certificates are by {issuer_words(state.issuer)} by now")
    if old is not None and old.directory == command.directory and old.digest != command.replaces:
        return Refused("the cluster has an account there by now")
    if max(len(command.url), len(command.thumbprint)) > ADDRESS_CHARACTERS_MAX:
        return Refused(f"an account has at most {ADDRESS_CHARACTERS_MAX} characters")
    refused = _make_room(state, command.key)
    if refused:
        return Refused(refused)
    state.account = Account(
        directory=command.directory,
        url=command.url,
        digest=blobs.keep_one(state, command.key),
        thumbprint=command.thumbprint,
    )
    if old is not None:
        blobs.let_go(state, (old.digest,))
    if state.rules >= RETRIES_SOONER_RULES:
        _forget_failures(state)  # they had no account
    _touch(state, state.certificates)
    what = f"the cluster has an account at {command.directory}"
    events.record(state, stamp, "certificate.account", what)
    return Applied(number=1)


def _put(state: State, stamp: Stamp, command: PutCertificate) -> Answer:
    old = state.certificates.get(command.host)
    if old is None:
        return Refused(f"no certificate of {command.host} is wanted", missing=True)
    refused = _make_room(state, command.pem, old.digest)
    if refused:
        return Refused(refused)
    digest = blobs.keep_one(state, command.pem)
    state.certificates[command.host] = replace(
        _with_change(state, stamp, old, command.source),
        digest=digest,
        source=command.source,
        span=command.span,
        failures=0,
        retry_at=Millis(0),
        message="",
    )
    if old.digest:
        blobs.let_go(state, (old.digest,))
    _touch(state, (command.host,))
    days = (command.span.not_after - stamp.now) // DAY_MS
    what = f"{command.host}: certificate by {issuer_words(command.source)}, for {days} days"
    events.record(state, stamp, "certificate.issued", what, _about(state, command.host))
    return Applied(number=1)


def _with_change(state: State, stamp: Stamp, old: Certificate, source: str) -> Certificate:
    """The record with a note if the host changes from one directory to another."""
    is_by_another = bool(old.digest) and old.source != source and OWN not in {old.source, source}
    if state.rules < REPLACED_RULES or not is_by_another:
        return old
    may_return = state.rules >= RETURNS_RULES and stamp.now >= old.replaced_at + REPLACED_EVERY_MS
    return replace(old, replaced_at=stamp.now, may_return_to=old.source if may_return else "")


def _fail(state: State, stamp: Stamp, command: FailCertificate) -> Answer:
    old = state.certificates.get(command.host)
    if old is None:
        return Refused(f"no certificate of {command.host} is wanted", missing=True)
    message = command.message[: events.EVENT_CHARACTERS_MAX]
    asked = min(max(command.after_ms, 0), RETRY_AFTER_MS_MAX)
    longest = longest_delay_ms(state, old)
    state.certificates[command.host] = replace(
        old,
        failures=old.failures + 1,
        retry_at=Millis(stamp.now + back_off_ms(old.failures, asked, longest)),
        asked_ms=Millis(asked if state.rules >= RETRIES_SOONER_RULES else 0),
        message=message,
    )
    if message != old.message:
        what = f"{command.host} gets no certificate: {message}"
        events.record(state, stamp, "certificate.failed", what, _about(state, command.host))
    return Applied(number=1)


def _about(state: State, host: str) -> events.About:
    users = state.hosted.get(host, {})
    service = min(users, default=None) if state.rules >= ORDERED_RULES else next(iter(users), None)
    if service is None:
        return events.NOTHING
    return events.About(environment=service.environment, app=service.app, service=service.service)


def _touch(state: State, hosts: Iterable[str]) -> None:
    """Mark the routes of these hosts as changed."""
    services = {key: None for host in hosts for key in state.hosted.get(host, ())}
    for key in services:
        indexes.touch_route(state, key)
