"""Decides which host names need a certificate, when, and from which source.

The reconciler keeps the table of certificates in step with the rules. `needs` lists what must be
obtained from outside, and `controlplane.certificates` obtains it.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from controlplane.reconcilers.survey import Survey
from controlplane.state import certificates as kept
from controlplane.state.own_commands import MarkCertificates
from controlplane.state.tables import State
from orb.certificates import OWN, Certificate, is_trusted
from orb.ids import Millis


@dataclass(frozen=True, slots=True, kw_only=True)
class NeedAuthority:
    """A first or next CA of the cluster."""

    replaces: str


@dataclass(frozen=True, slots=True, kw_only=True)
class NeedAccount:
    """An account at the ACME directory."""

    directory: str


@dataclass(frozen=True, slots=True, kw_only=True)
class NeedCertificate:
    """A certificate for a host from an available source: OWN, or the directory."""

    host: str
    source: str


Need = NeedAuthority | NeedAccount | NeedCertificate


def certificates(survey: Survey) -> Iterator[MarkCertificates]:
    """Update the table of certificates to match the rules."""
    state, now = survey.state, survey.now
    asked_for = {host: None for host in state.hosted if kept.is_wanted(state, host)}
    wanted = [host for host in asked_for if _must_mark(state.certificates.get(host))]
    unwanted, forget = [], []
    for host, one in state.certificates.items():
        if _is_worse_than_secret(state, one, now):
            forget.append(host)
        elif host in asked_for:
            continue
        elif one.unwanted_since is None:
            unwanted.append(host)
        elif now - one.unwanted_since >= kept.KEPT_MS:
            forget.append(host)
    wanted = wanted[: _room(state, wanted)]
    if wanted or unwanted or forget:
        yield MarkCertificates(wanted=tuple(wanted), unwanted=tuple(unwanted), forget=tuple(forget))


def needs(state: State, now: Millis) -> list[Need]:
    """What must be obtained now, most urgent first; a host waits until its source is available."""
    due = kept.due(state, now)
    sources = {kept.source_of(state, host): None for host in due}
    found: list[Need] = []
    account = state.account
    ready: dict[str, None] = {}
    if OWN in sources:
        authority = needed_authority(state, now)
        if authority is None:
            ready[OWN] = None
        else:
            found.append(authority)
    if state.issuer and state.issuer in sources:
        if account is None or account.directory != state.issuer:
            found.append(NeedAccount(directory=state.issuer))
        else:
            ready[state.issuer] = None
    hosts = ((host, kept.source_of(state, host)) for host in due)
    found += [NeedCertificate(host=host, source=who) for host, who in hosts if who in ready]
    return found


def needed_authority(state: State, now: Millis) -> NeedAuthority | None:
    """What the cluster's own CA needs before it can sign; None if it can."""
    if state.authority is None:
        return NeedAuthority(replaces="")
    is_due = now >= state.authority.span.renew_at
    return NeedAuthority(replaces=state.authority.digest) if is_due else None


def own_since(state: State, host: str) -> Millis:
    """The start of the host's certificate, if the cluster's own CA has signed it; else 0."""
    one = state.certificates.get(host)
    return one.span.not_before if one is not None and one.source == OWN else Millis(0)


def _is_worse_than_secret(state: State, one: Certificate, now: Millis) -> bool:
    """Whether browsers reject a certificate whose place a secret has taken. After a change to
    `auto`, nodes would show it at once, and not that of the secret until there is a new one."""
    is_rejected = not is_trusted(one.source) or now >= one.span.not_after
    return bool(one.digest) and is_rejected and kept.may_forget_early(state, one.host)


def _must_mark(one: Certificate | None) -> bool:
    return one is None or one.unwanted_since is not None


def _room(state: State, wanted: list[str]) -> int:
    """How many of *wanted* can be marked without exceeding the size of the table."""
    room = kept.CERTIFICATES_MAX - len(state.certificates)
    for number, host in enumerate(wanted):
        room -= host not in state.certificates
        if room < 0:
            return number
    return len(wanted)
