"""This server's certificate; renewed files apply from the next connection on."""

import ssl
from collections.abc import Callable
from typing import NamedTuple

from orb.certificate_files import owner_of, read_pem
from orb.clock import Clock
from orb.errors import InvalidInput, OrbError
from orb.logs import Logger
from orb.tls import Credentials
from orb.tls_renewal import LOOK_EVERY_S, Renewal

log = Logger("server")


class Shown(NamedTuple):
    """The certificate that clients see and the CA that must sign theirs, as PEM."""

    key: bytes
    certificate: bytes
    ca: bytes


def check_owner(credentials: Credentials, name: str) -> None:
    """Raise InvalidInput if the certificate is not that of a server: no client would accept it. Log
    an error if it belongs to another server."""
    owner, path = owner_of(credentials.certificate), credentials.certificate
    remedy = f"copy the files of `servers/{name}` that `orbctl init` has created to {path.parent}"
    if not owner.startswith("server:"):
        raise InvalidInput(f"{path} is the certificate of {owner}, not of a server", remedy=remedy)
    if owner != f"server:{name}":
        what = "the other servers refuse this one: it has the certificate of another server"
        log.error(what, name=name, certificate_of=owner, remedy=remedy)


class OwnCertificate:
    """Keeps the TLS contexts for servers and clients up to date."""

    def __init__(
        self,
        credentials: Credentials,
        contexts: tuple[ssl.SSLContext, ssl.SSLContext],
        name: str = "",
    ) -> None:
        """*name* is that of this server; certificates of others are ignored."""
        self._credentials = credentials
        self._contexts = contexts
        self._renewal = Renewal(credentials, f"server:{name}" if name else "")
        self.shown = self._read()
        self._fetched = self.shown

    async def run(self, clock: Clock, renewed: Callable[[], None]) -> None:
        """Check for new files until cancelled; calls *renewed* after each change."""
        while True:
            await clock.sleep(LOOK_EVERY_S)
            if self._renewal.has_come():
                try:
                    self._load()
                    renewed()
                except (OrbError, OSError) as error:  # the files are being written
                    log.warning("the changed certificate files will be read again soon", why=error)
                    self._renewal.look_again()
                else:
                    log.info("the renewed certificate is in use")

    def _load(self) -> None:
        """Reload the files. Raises OSError, which includes SSLError."""
        for context in self._contexts:
            context.load_verify_locations(self._credentials.ca)
            context.load_cert_chain(self._credentials.certificate, self._credentials.key)
        self.shown = self._read()

    def fetch(self) -> Shown | None:
        """The certificate if it is new since the last call; gRPC asks at every handshake."""
        shown = self.shown
        if shown is self._fetched:
            return None
        self._fetched = shown
        return shown

    def _read(self) -> Shown:
        files = self._credentials
        return Shown(read_pem(files.key), read_pem(files.certificate), read_pem(files.ca))
