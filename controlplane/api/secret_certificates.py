"""Certificates in secrets that are for other names, lack their chain, or are not valid now.

A secret applies to all paths of its host at once. A CDN may expect another name, so that is only a
warning, unless it would take a public certificate from the site of another app. The same holds for
one that has expired or is self-signed.

This runs on the event loop, so it reads no private keys.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from controlplane.routing.host_certificates import certificate_of, wildcard_of
from controlplane.state import claims, externals, releases
from controlplane.state.commands import SetSecret
from controlplane.state.tables import State
from orb import pem
from orb.contents import digest_of
from orb.errors import Conflict, InvalidInput
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec
from orb.tls_renewal import day
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress

Contents = Mapping[str, bytes]
"""The contents of an app's secrets, by their names in the app."""
_Rules = list[tuple[ServiceKey, Ingress]]
_Uses = list[tuple[str, str, pem.Chain]]


def notes_on_certificates(state: State, app: AppKey) -> tuple[str, ...]:
    """A warning for each uncovered host and each faulty chain of the app, after a release."""
    if (now := releases.current(state, app)) is None:
        return ()
    contents = {one.name: state.blobs.get(one.digest, b"") for one in now.spec.secrets}
    uses = _uses(now.spec, contents)
    notes = [f"{_words(*one)}. Name another secret with `tls`" for one in _uncovered(uses)]
    notes += map(_words_of_chain, _incomplete(uses))
    notes += _notes_on_dates(uses, state.latest)
    notes += _notes_on_borrowed(state, app, now.spec)
    return tuple(f"warning: {note}" for note in notes)


def warnings_of_certificates(state: State, command: SetSecret, now: int) -> Iterator[str]:
    """The same warnings for the new content of a stored secret. Raises Conflict like
    `check_other_sites` and `check_not_expired`."""
    stored = state.secrets.get((command.environment, command.name))
    is_new = stored is None or stored.digest != digest_of(command.content)
    for key, app in state.apps.items():
        if key.environment != command.environment:
            continue
        spec = state.releases[key][app.release].spec
        names = (one.name for one in spec.secrets if externals.is_stored_as(one, command.name))
        contents = dict.fromkeys(names, command.content)
        if is_new and contents:  # else a retry, which must reach the remaining apps
            check_other_sites(state, key, spec, contents)
            check_not_expired(state, key, spec, contents, now)
        uses = _uses(spec, contents)
        for _, host in _uncovered(uses):
            yield f"warning: {key.app}: {_words(command.name, host)}"
        if _incomplete(uses):
            yield f"warning: {key.app}: {_words_of_chain(command.name)}"


def check_other_sites(state: State, app: AppKey, spec: AppSpec, contents: Contents) -> None:
    """Raises Conflict if a secret that browsers reject would replace a public certificate of a host
    at which another app has a shorter path. That app can still choose such a secret."""
    own = {ServiceKey(*app, one.name): one.ingress for one in spec.services}
    for secret, host, _ in _uses(spec, contents):
        others, above = _of_others(state, app, host), _of_others(state, app, wildcard_of(host))
        if not (others or above) or not (flaw := _flaw(state, contents[secret], host)):
            continue
        rules = others + _with_tls(host, own)
        rules.sort(key=lambda each: (len(each[1].path.rstrip("/")), each[0]))
        owner, site = rules[0]
        if site.path.strip("/"):  # the other paths belong to the `*` host
            owner, site = min(above, key=lambda each: len(each[1].path), default=rules[0])
        user, shown = _first_named(rules)
        is_shown = user.owner == app and shown.tls == secret
        if is_shown and owner.owner != app and _has_public_certificate(state, host, site):
            name = claims.words(owner, app)
            raise Conflict(
                f"the certificate in the secret {secret} of {app.app} {flaw}, and would "
                f"replace the public one of the whole host, also for {name}",
                remedy=(
                    f"use a public certificate for {host}, or leave out `tls`. If a CDN expects "
                    f"this one, first name it for {host} in `tls` of {name}"
                ),
            )


def check_not_expired(
    state: State, app: AppKey, spec: AppSpec, contents: Contents, now: int
) -> None:
    """Raises Conflict if an expired certificate would replace one that is valid, as from an old
    checkout."""
    if (release := releases.current(state, app)) is None:
        return
    had = {one.name: state.blobs.get(one.digest, b"") for one in release.spec.secrets}
    before = _uses(release.spec, had)
    valid = {host for _, host, chain in before if _is_valid(chain, host, now)}
    known = {(secret, host) for secret, host, _ in before if had[secret] == contents.get(secret)}
    for secret, host, chain in _uses(spec, contents):
        if host in valid and (secret, host) not in known and chain.span.not_after < now:
            raise Conflict(
                f"the certificate in the secret {secret} expired on {day(chain.span.not_after)}, "
                f"and would replace the valid one of {host}",
                remedy="use the current certificate: this file or stored secret is outdated",
            )


def _is_valid(chain: pem.Chain, host: str, now: int) -> bool:
    return chain.covers(host) and chain.span.not_before <= now < chain.span.not_after


def _notes_on_dates(uses: _Uses, now: int) -> Iterator[str]:
    for secret, span in {secret: chain.span for secret, _, chain in uses}.items():
        what = f"the certificate in the secret {secret}"
        if span.not_after <= now:
            yield f"{what} expired on {day(span.not_after)}: clients reject it"
        elif span.not_before > now:
            yield f"{what} is not valid before {day(span.not_before)}: clients reject it until then"


def _flaw(state: State, content: bytes, host: str) -> str:
    """Why browsers reject a certificate for the host; empty if they may accept it."""
    trust = pem.trust(content)
    with suppress(InvalidInput):
        if not pem.read_certificate(content).covers(host):
            return f"is not for {host}"
    if trust == pem.NO_TRUST:
        return f"for {host} has no public issuer"
    return f"for {host} has expired" if trust.until < state.latest else ""


def _first_named(rules: _Rules) -> tuple[ServiceKey, Ingress]:
    """The rule whose secret nodes show, as in routes. There must be one with a secret."""
    named = (each for each in rules if each[1].tls != TLS_AUTO)
    return min(named, key=lambda each: (len(each[1].path), each[0]))


def _of_others(state: State, app: AppKey, host: str) -> _Rules:
    keys = [key for key in state.hosted.get(host, ()) if key.owner != app]
    return _with_tls(host, {key: state.services[key].spec.ingress for key in keys})


def _with_tls(host: str, rules: Mapping[ServiceKey, tuple[Ingress, ...]]) -> _Rules:
    return [
        (key, one) for key in rules for one in rules[key] if one.host == host and one.tls != TLS_OFF
    ]


def _has_public_certificate(state: State, host: str, site: Ingress) -> bool:
    """Whether browsers may trust what nodes show now for the host, whose shortest path is that of
    the rule *site*. A secret of that rule itself stays."""
    if site.host == host and site.tls != TLS_AUTO:
        return False
    digests = (certificate_of(state, None, Ingress(host=one)) for one in (host, site.host))
    return not _flaw(state, state.blobs.get(next(filter(None, digests), ""), b""), host)


def _notes_on_borrowed(state: State, app: AppKey, spec: AppSpec) -> Iterator[str]:
    """Hosts of the app that show a rejected secret of another environment."""
    own = {ServiceKey(*app, one.name): one.ingress for one in spec.services}
    for host in dict.fromkeys(one.host for each in spec.services for one in each.ingress):
        others = _of_others(state, app, host)
        if all(one.tls == TLS_AUTO for _, one in others) or not (mine := _with_tls(host, own)):
            continue
        if min(len(one.path) for _, one in others) < min(len(one.path) for _, one in mine):
            continue  # the site is that of the other app
        user, shown = _first_named(others + mine)
        content = state.blobs.get(certificate_of(state, None, Ingress(host=host)), b"")
        if user.environment != app.environment and (flaw := _flaw(state, content, host)):
            yield (
                f"nodes show the secret {shown.tls} of {claims.words(user, app)}, whose "
                f"certificate {flaw}. Remove its `tls` there, or name a secret here"
            )


def _uses(spec: AppSpec, contents: Contents) -> _Uses:
    """The secrets among *contents* that rules name, each with a host and its chain."""
    rules = (one for service in spec.services for one in service.ingress) if contents else ()
    named = dict.fromkeys(
        (one.tls, one.host) for one in rules if one.tls not in {TLS_AUTO, TLS_OFF}
    )
    chains: dict[str, pem.Chain] = {}
    for name in contents.keys() & {name for name, _ in named}:
        with suppress(InvalidInput):  # other checks and `status` report that
            chains[name] = pem.read_certificate(contents[name])
    return [(name, host, chains[name]) for name, host in named if name in chains]


def _uncovered(uses: _Uses) -> list[tuple[str, str]]:
    return [(secret, host) for secret, host, chain in uses if not chain.covers(host)]


def _incomplete(uses: _Uses) -> list[str]:
    return sorted({secret for secret, _, chain in uses if chain.lacks_issuer})


def _words_of_chain(secret: str) -> str:
    return (
        f"the secret {secret} lacks the certificate of its issuer: clients such as curl reject a "
        "chain without its intermediate certificate. Use `cat fullchain.pem privkey.pem`"
    )


def _words(secret: str, host: str) -> str:
    return (
        f"the certificate in the secret {secret} is not for {host}: clients may reject all paths "
        "of that host"
    )
