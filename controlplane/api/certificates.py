"""Views of the certificates of host names: issuer, expiry and problems."""

from collections.abc import Iterator
from typing import Final

from controlplane.api.look import Filter, Look
from controlplane.api.nodes import listed
from controlplane.routing.host_certificates import shows_secret
from controlplane.state import certificates as kept
from controlplane.state.former_revisions import app_spec_of
from controlplane.state.tables import Service, State
from orb import pem
from orb.certificates import (
    OWN,
    Certificate,
    digest_of_directory,
    is_private,
    is_staging,
    is_trusted,
    issuer_words,
)
from orb.cluster import CertificateView
from orb.errors import InvalidInput, NotFound
from orb.ids import Millis, ServiceKey
from orb.tls_renewal import day, ends_soon
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress
from orb.v1 import control_pb2 as pb

CHAINS_MAX: Final = 1_024
"""Certificates in secrets whose parsed content is cached, beyond the number of stored contents:
with less room than certificates, each `status` would parse all of them again."""
DAY_MS: Final = 86_400_000
RETRY_TAKES_MS_MAX: Final = 3_600_000
"""How long a failure is shown after the time of its retry if the certificate is not due: a new
leader has yet to ask whether the directory wants an early renewal."""

_READ: Final[dict[str, pem.Chain | str]] = {}


def certificates(look: Look, wanted: Filter) -> Iterator[CertificateView]:
    """The certificates of the requested services, by host; then unused ones."""
    for host, tls, key in _rules(look.state, wanted):
        yield _view(look, host, tls, key)
    if wanted.takes("", ""):
        for host, one in sorted(look.state.certificates.items()):
            if one.unwanted_since is not None and one.digest and wanted.name in {"", host}:
                yield _kept(look, one, "", ())


def _rules(state: State, wanted: Filter) -> Iterator[tuple[str, str, ServiceKey]]:
    """The requested hosts, each with its sources of certificates and a service that uses them."""
    for host in sorted(state.hosted):
        if wanted.name in {"", host}:
            yield from ((host, tls, key) for tls, key in _sources(state, host, wanted))


def _sources(state: State, host: str, wanted: Filter) -> list[tuple[str, ServiceKey]]:
    """The sources of a host's certificates, each with a requested service that uses it."""
    found: dict[tuple[str, ...], ServiceKey] = {}
    is_named = shows_secret(state, host)
    for key, rules in state.hosted.get(host, {}).items():
        ways = _ways(rules, is_named=is_named)
        for tls in ways if wanted.takes(*key) else ():
            found.setdefault((tls,) if tls == TLS_AUTO else (tls, *key.owner), key)
    return [(about[0], key) for about, key in found.items()]


def first_to_expire(look: Look, host: str) -> Certificate | None:
    """The certificate of a host that expires first, whether the cluster has obtained it or it is in
    a secret; None if the host uses none."""
    own = look.state.certificates.get(host)
    found = [own] if own is not None and _is_in_use(look.state, own) else []
    for tls, key in _sources(look.state, host, Filter()):
        if tls != TLS_AUTO:
            digest, read = _in_secret(look.state, tls, key)
            if not isinstance(read, str):
                found.append(Certificate(host=host, digest=digest, span=read.span))
    return min(found, key=lambda one: one.span.not_after, default=None)


def is_missing(look: Look, host: str) -> bool:
    """Whether a host that wants TLS has no fitting certificate: the first request has failed, or a
    secret has none for it."""
    return any(
        _view(look, host, tls, key).state in {"failed", "invalid", "mismatched"}
        or (tls == TLS_AUTO and _stays_own(look, host) and not is_private(host))
        for tls, key in _sources(look.state, host, Filter())
    )


def _is_in_use(state: State, one: Certificate) -> bool:
    """Whether nodes show a certificate that the cluster has obtained; a secret takes its place."""
    return bool(one.digest) and one.unwanted_since is None and not shows_secret(state, one.host)


def problems(look: Look) -> Iterator[str]:
    """The problems of certificates, one line each."""
    for host, tls, key in _rules(look.state, Filter()):
        if tls == TLS_AUTO and _is_well(look.state.certificates.get(host), look.now):
            continue
        if tls == TLS_AUTO and _stays_own(look, host):
            if not is_private(host):  # a private name cannot have a public certificate
                yield _by_own(look, host)
        elif problem := problem_of(look.now, _view(look, host, tls, key)):
            yield problem
    yield from _of_staging(look.state)
    if (end := trusted_until(look)) is not None and ends_soon(end, look.now):
        yield (
            f"a certificate of {issuer_words(OWN)} ends on {day(end)}, and machines that have "
            "only that one then refuse HTTPS: if you have not done so, give them the renewed one "
            "from `orbctl certificate authority > orb.pem`"
        )
    yield from _of_directories(look)


def _of_staging(state: State) -> Iterator[str]:
    staged = (one for one in state.certificates.values() if is_staging(one.source))
    if hosts := sorted(one.host for one in staged if _is_in_use(state, one)):
        yield (
            f"browsers reject the staging certificate of {listed(hosts)}: for visitors, set the "
            "real `acme-directory` on all servers, or name a secret with `tls`"
        )


def trusted_until(look: Look) -> Millis | None:
    """When machines with the oldest valid file of the cluster's own CA begin to refuse its
    certificates; None if no host uses one."""
    own = look.state.authority
    if own is None or not any(
        one.source == OWN and _is_in_use(look.state, one)
        for one in look.state.certificates.values()
    ):
        return None
    return own.former_ends_at if look.now < own.former_ends_at else own.span.not_after


def _of_directories(look: Look) -> Iterator[str]:
    """Servers with different ACME directories in their configuration."""
    names: dict[str, list[str]] = {}
    for member in look.agreement.members:
        if member.directory is not None:
            names.setdefault(member.directory, []).append(member.name)
    if len(names) > 1:
        words = {digest_of_directory(look.state.issuer): look.state.issuer, "": "none"}
        found = "; ".join(
            f"{words.get(digest, 'another')} on {', '.join(names[digest])}" for digest in names
        )
        yield (
            f"the servers have different values of `acme-directory` ({found}): certificates are by "
            f"{issuer_words(look.state.issuer)} until it is the same on all"
        )


def _stays_own(look: Look, host: str) -> bool:
    """Whether the host has a valid certificate of the cluster's own CA as a fallback."""
    one = look.state.certificates.get(host)
    if one is None or not one.digest or not one.message or one.is_late(look.now):
        return False
    return one.source == OWN != kept.source_of(look.state, host)


def _by_own(look: Look, host: str) -> str:
    why = look.state.certificates[host].message
    return f"{host} uses a certificate by {issuer_words(OWN)}: {why}"


def _is_well(one: Certificate | None, now: Millis) -> bool:
    """Whether there is nothing to report: the certificate is coming, or valid for long enough."""
    return one is None or not (one.message or one.is_late(now))


def problem_of(now: Millis, view: CertificateView) -> str:
    """The problem of a certificate, including an early expiry; empty if there is none."""
    why = f": {view.message}" if view.message else ""
    match view.state:
        case "failed":
            return f"{view.host} has no certificate and answers without TLS{why}"
        case "invalid":
            return _invalid(now, view) + why
        case "mismatched":
            return f"{view.host} uses a certificate for another name{why}"
        case "expired":
            return f"the certificate of {view.host} has expired{why}"
        case "expiring":
            days = ((view.expires_at or now) - now) // DAY_MS
            return f"the certificate of {view.host} expires in {days} days{why}"
        case _:
            return f"the certificate of {view.host} cannot be renewed{why}" if why else ""


def _invalid(now: Millis, view: CertificateView) -> str:
    """Nodes use every certificate that can be read. Some clients may accept it, until it ends."""
    if (end := view.expires_at) is None:
        return f"{view.host} has a certificate that cannot be used"
    if ends_soon(end, now):
        ends = f"{'expires' if now < end else 'expired'} on {day(end)}"
        return f"{view.host} uses a certificate that {ends}, and that most clients reject"
    return f"{view.host} uses a certificate that most clients reject"


def of_service(look: Look, service: Service) -> Iterator[str]:
    """The lines about certificates in the description of a service."""
    for host in dict.fromkeys(one.host for one in service.spec.ingress):
        rules = look.state.hosted[host][service.key]
        for tls in _ways(rules, is_named=shows_secret(look.state, host)):
            view = _view(look, host, tls, service.key)
            if tls == TLS_AUTO and _stays_own(look, host):
                yield _by_own(look, host)
            elif problem := problem_of(look.now, view):
                yield problem
            elif view.state == "waiting":
                yield f"{host} waits for its certificate by {view.source}: without TLS until then"


def authority(state: State) -> pb.AuthorityReply:
    """The certificate of the cluster's own CA. Raises NotFound."""
    if state.authority is None:
        raise NotFound(
            "the cluster has no authority of its own yet",
            remedy=(
                "it is created for the first host with `tls: auto` that no ACME directory signs for"
            ),
        )
    return pb.AuthorityReply(certificate=pem.certificates_of(state.blobs[state.authority.digest]))


def _ways(rules: tuple[Ingress, ...], *, is_named: bool) -> list[str]:
    """The sources of a host's certificate: TLS_AUTO, or the name of a secret. If nodes show a
    secret (*is_named*), TLS_AUTO does not count."""
    others = {TLS_OFF, TLS_AUTO} if is_named else {TLS_OFF}
    return [tls for tls in dict.fromkeys(one.tls for one in rules) if tls not in others]


def _view(look: Look, host: str, tls: str, key: ServiceKey) -> CertificateView:
    if tls != TLS_AUTO:
        return _of_secret(look, host, tls, key)
    users = tuple(
        f"{user.app}.{user.service}"
        for user, rules in look.state.hosted.get(host, {}).items()
        if TLS_AUTO in _ways(rules, is_named=False)
    )
    one = look.state.certificates.get(host, Certificate(host=host))
    return _kept(look, one, key.environment, users)


def _kept(
    look: Look, one: Certificate, environment: str, users: tuple[str, ...]
) -> CertificateView:
    source = one.source if one.digest else kept.source_of(look.state, one.host)
    tried = max(one.retry_at, kept.due_at(look.state, one))
    return CertificateView(
        environment=environment,
        host=one.host,
        source=issuer_words(source),
        state=_state_of(one, look.now),
        expires_at=one.span.not_after if one.digest else None,
        next_at=tried if tried and one.unwanted_since is None else None,
        users=users,
        message=_failure(look, one) or _without_directory(look, one),
    )


def _failure(look: Look, one: Certificate) -> str:
    """Why the last request failed. Empty if it is not repeated because the certificate is not due:
    it only seemed so while a clock was ahead."""
    is_over = one.retry_at + RETRY_TAKES_MS_MAX <= look.now < kept.due_at(look.state, one)
    return "" if is_over and not look.renewals.is_wanted(one, look.now) else one.message


def _without_directory(look: Look, one: Certificate) -> str:
    """Why a public certificate expires without a renewal."""
    source = kept.source_of(look.state, one.host)
    if one.source in {OWN, source} or is_trusted(source) or not one.is_late(look.now):
        return ""
    if is_staging(source):
        return "`acme-directory` is for staging, so browsers will reject the next one"
    return f"without `acme-directory` the next one is by {issuer_words(OWN)}"


def _state_of(one: Certificate, now: Millis) -> str:
    if not one.digest:
        return "failed" if one.failures else "waiting"
    if now >= one.span.not_after:
        return "expired"
    if one.unwanted_since is not None:
        return "unused"
    return "expiring" if one.is_late(now) else "valid"


def _in_secret(state: State, name: str, key: ServiceKey) -> tuple[str, pem.Chain | str]:
    """The digest of a service's secret, and the certificate in it or the error."""
    spec = app_spec_of(state, key)
    secrets = () if spec is None else spec.secrets
    digest = next((secret.digest for secret in secrets if secret.name == name), "")
    return digest, _chain(state, digest)


def _of_secret(look: Look, host: str, name: str, key: ServiceKey) -> CertificateView:
    digest, read = _in_secret(look.state, name, key)
    if isinstance(read, str):
        why, status, expires_at = read, "invalid", None
    elif why := _why_rejected(read, look.now):
        status, expires_at = "invalid", read.span.not_after
    else:
        one = Certificate(host=host, digest=digest, span=read.span)
        why = "" if read.covers(host) else f"it is for {', '.join(read.names[:3])}"
        status = "mismatched" if why else _state_of(one, look.now)
        if not why and one.is_late(look.now):
            why = f"put a new one into the secret {name}"
        expires_at = read.span.not_after
    return CertificateView(
        environment=key.environment,
        host=host,
        source=f"secret {name}",
        state=status,
        expires_at=expires_at,
        users=(f"{key.app}.{key.service}",),
        message=why,
    )


def _why_rejected(chain: pem.Chain, now: Millis) -> str:
    """Why clients reject a certificate for every host; empty if they do not, or for its age."""
    if chain.rare_key:
        return f"browsers do not support its {chain.rare_key} key"
    if now + pem.SLACK_MS < chain.span.not_before:
        return f"it is not valid yet, and starts on {day(chain.span.not_before)}"
    return "" if chain.is_for_servers else "its extended key usage lacks `serverAuth`"


def _chain(state: State, digest: str) -> pem.Chain | str:
    """The parsed certificate or the error; cached by digest."""
    if digest not in _READ:
        while len(_READ) >= CHAINS_MAX + len(state.blobs):
            del _READ[next(iter(_READ))]
        try:
            _READ[digest] = pem.read(state.blobs.get(digest, b""))
        except InvalidInput as error:
            _READ[digest] = error.message
    return _READ[digest]
