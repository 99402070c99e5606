"""Finds out why no server can be reached: checks the certificates and the addresses.

gRPC reports `UNAVAILABLE` for a wrong address, an expired certificate and an unknown CA alike.
"""

import asyncio
import datetime as dt
import os
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from cli.contexts import Context
from orb.certificate_files import is_signed_by
from orb.config_kinds import ip_in
from orb.errors import InvalidInput
from orb.tls import HAS_EXPIRED, SERVER_DNS_NAME, Credentials, out_of_date, validity
from orb.tls_renewal import STOP_SERVERS_FIRST

PROBE_S: Final = 1.0
"""The timeout for one address; all are checked at the same time."""
ANSWER_BYTES: Final = 1
"""Enough to detect a refused certificate, which TLS 1.3 reports after the handshake."""
CHECK_CONTEXT: Final = "check the context: `orbctl context list` shows all"
CHECK_NAME: Final = "check the name and the DNS servers of this machine, or use /etc/hosts"
CHECK_SERVER: Final = (
    "check whether it runs: `systemctl status orb-server` on its machine, or `orbctl dev status` "
    "for a local cluster"
)


class Finding(NamedTuple):
    """The problem at one address."""

    why: str
    remedy: str = ""
    """Empty: check whether the server runs."""
    is_about_dates: bool = False
    """Whether the server's certificate has expired or is not valid yet."""


class Causes(NamedTuple):
    """The explanation for the user."""

    message: str
    remedy: str


OF_ANOTHER_CA: Final = Finding(
    "it rejects the certificate of this context: another CA signed it", CHECK_CONTEXT
)
UNTIMELY: Final = Finding(
    "it rejects the certificate of this context, although the same CA signed both",
    "check the clocks of the servers and of the machine with the CA, and that `ca.pem` of the "
    "servers has not expired",
)
SLOW_NAME: Final = Finding(f"DNS does not find its name within {PROBE_S:.0f} s", CHECK_NAME)


async def diagnose(context: Context) -> Causes:
    """Check the certificates, then every address."""
    dates = _dates(context)
    if dates is not None:
        return dates
    credentials = Credentials.in_directory(context.certificates)
    try:
        tls = _tls(credentials)
    except (ssl.SSLError, OSError) as error:
        return Causes(
            f"the certificates in {context.certificates} cannot be used: {error}",
            "cert.pem and key.pem must belong together; create new ones with `orbctl init`",
        )
    refused = UNTIMELY if is_signed_by(credentials.certificate, credentials.ca) else OF_ANOTHER_CA
    findings = await asyncio.gather(*(_probe(server, tls, refused) for server in context.servers))
    lines = [
        f"  {server}: {found.why}" for server, found in zip(context.servers, findings, strict=True)
    ]
    message = "\n".join([f"no server of the context {context.name!r} can be reached", *lines])
    remedies = sorted((one.remedy for one in findings if one.remedy), key=CHECK_NAME.__eq__)
    return Causes(message, remedies[0] if remedies else CHECK_SERVER)


async def wrong_dates(context: Context, address: str, seconds: float) -> Finding | None:
    """The problem with the dates of one server's certificate, if it shows within *seconds*."""
    with suppress(OSError, ValueError):
        tls = _tls(Credentials.in_directory(context.certificates))
        found = await asyncio.wait_for(_probe(address, tls, UNTIMELY), seconds)
        if found.is_about_dates:
            return found
    return None


def _dates(context: Context) -> Causes | None:
    """A local certificate that has expired or is not valid yet."""
    now = dt.datetime.now(dt.UTC)  # noqa: TID251 - certificates are dated by the wall clock
    credentials = Credentials.in_directory(context.certificates)
    for path in (credentials.certificate, credentials.ca):
        try:
            start, end = validity(path)
        except InvalidInput as error:
            return Causes(error.message, error.remedy)
        if end < now:
            return Causes(
                f"the certificate {path} expired on {end.date()}",
                "renew it with `orbctl init --renew`",
            )
        if start > now:
            return Causes(
                f"the certificate {path} is valid only from {start.isoformat(sep=' ')}",
                "check the clock of this machine; if it is right, run `orbctl init --renew`",
            )
    return None


def _tls(credentials: Credentials) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(credentials.ca)
    context.load_cert_chain(credentials.certificate, credentials.key)
    context.set_alpn_protocols(["h2"])
    return context


async def _probe(address: str, tls: ssl.SSLContext, refused: Finding) -> Finding:
    """The problem at one address, in a few words; *refused* if it rejects our certificate."""
    host, _, port = address.rpartition(":")
    is_found = False
    try:
        async with asyncio.timeout(PROBE_S):
            loop = asyncio.get_running_loop()
            places = await loop.getaddrinfo(host.strip("[]"), None, type=socket.SOCK_STREAM)
            is_found = True
            reader, writer = await _connect([ip_in(one[4]) for one in places], int(port), tls)
            try:
                has_answered = await _answers(reader)
            finally:
                writer.transport.abort()
    except TimeoutError:
        return Finding(f"no answer within {PROBE_S:.0f} s") if is_found else SLOW_NAME
    except ssl.SSLCertVerificationError as error:
        if dates := out_of_date(error):
            why, remedy = dates
            more = f"; {STOP_SERVERS_FIRST}" if error.verify_code == HAS_EXPIRED else ""
            return Finding(why, remedy + more, is_about_dates=True)
        why = f"its certificate is not signed by the CA of this context ({error.verify_message})"
        return Finding(why, CHECK_CONTEXT)
    except ssl.SSLError as error:
        reason = (error.reason or str(error)).replace("_", " ").lower()
        why = f"TLS failed: {reason} (check that the server uses the same CA)"
        return Finding(why, CHECK_CONTEXT)
    except OSError as error:
        return _why_no_connection(error)
    if not has_answered:
        return refused
    return Finding("it is reachable, but did not answer in time")


async def _connect(
    ips: Sequence[str], port: int, tls: ssl.SSLContext
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first address that accepts. Raises OSError."""
    connect = partial(asyncio.open_connection, port=port, ssl=tls, server_hostname=SERVER_DNS_NAME)
    for ip in ips[:-1]:
        try:
            return await connect(ip)
        except OSError as error:
            if isinstance(error, ssl.SSLError):
                raise
    return await connect(ips[-1])


def _why_no_connection(error: OSError) -> Finding:
    if isinstance(error, socket.gaierror):
        return Finding(f"its name cannot be resolved: {error.strerror}", CHECK_NAME)
    return Finding(os.strerror(error.errno) if error.errno else str(error))


async def _answers(reader: asyncio.StreamReader) -> bool:
    """Whether the server sends data: one that refuses our certificate closes the connection."""
    try:
        return bool(await reader.read(ANSWER_BYTES))
    except ConnectionResetError:
        return False
