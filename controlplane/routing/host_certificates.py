"""Chooses the certificate that nodes show for a host."""

from controlplane.state import certificates
from controlplane.state.former_revisions import app_spec_of
from controlplane.state.tables import State
from orb.certificates import is_staging, is_trusted
from orb.spec import AppSpec
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress


def certificate_of(state: State, spec: AppSpec | None, ingress: Ingress) -> str:
    """The digest of the host's certificate; empty if there is none yet."""
    if ingress.tls == TLS_AUTO:
        named = named_for(state, ingress.host) or _of_wildcard(state, ingress.host)
        return named or certificates.digest_for(state, ingress.host)
    if ingress.tls == TLS_OFF or spec is None:
        return ""
    digests = {secret.name: secret.digest for secret in spec.secrets}
    return digests.get(ingress.tls, "")


def awaits_certificate(state: State, ingress: Ingress, digest: str) -> bool:
    """Whether the cluster has yet to obtain a certificate for visitors, given the present one."""
    own = state.certificates.get(ingress.host)
    is_trial = own is not None and own.digest == digest and is_staging(own.source)
    return ingress.tls == TLS_AUTO and (not digest or is_trial)


def named_for(state: State, host: str) -> str:
    """The certificate that a service has chosen for the host, which applies to all of the host: the
    one with the shortest path, then the first by name. Empty if there is none."""
    named = [
        (len(one.path), key, one)
        for key, rules in state.hosted.get(host, {}).items()
        for one in rules
        if one.tls not in {TLS_AUTO, TLS_OFF}
    ]
    if not named:
        return ""
    _, key, ingress = min(named, key=lambda each: each[:2])
    return certificate_of(state, app_spec_of(state, key), ingress)


def _of_wildcard(state: State, host: str) -> str:
    """The certificate in the secret of the `*` host, if the host only adds paths to that site and
    browsers would reject its own. Otherwise empty."""
    own, wildcard = state.certificates.get(host), wildcard_of(host)
    if own is None or not own.digest or is_trusted(own.source) or wildcard not in state.hosted:
        return ""
    rules = (one for mine in state.hosted.get(host, {}).values() for one in mine)
    if any(not one.path.strip("/") for one in rules):
        return ""
    return named_for(state, wildcard)


def shows_secret(state: State, host: str) -> bool:
    """Whether a secret takes the place of the certificate that the cluster obtains."""
    return certificates.is_named(state, host) or bool(_of_wildcard(state, host))


def wildcard_of(host: str) -> str:
    """The `*` host that matches a host."""
    return f"*.{host.partition('.')[2]}"
