"""The certificate with which this node connects to servers."""

import grpc

from agent.last_certificate import LastCertificate, Pair
from orb.certificate_files import is_issued_to, owner_of, read_pem
from orb.clock import SystemClock
from orb.errors import InvalidInput
from orb.logs import Logger
from orb.tls import Credentials, created_at, end_of, peer_contexts
from orb.tls_renewal import Renewal

log = Logger("certificates")


class _Certificate:
    """The content of the three files, and gRPC's form of them."""

    def __init__(self, ca: bytes, pair: Pair) -> None:
        self.ca, self.pair, self.tls = ca, pair, grpc.ssl_channel_credentials(ca, *pair)


class OwnCertificate:
    """The certificate in use. It stays if the files are replaced by damaged ones, older ones
    or those of another party, which could cost the node its session or its tasks."""

    def __init__(self, credentials: Credentials, owner: str, last: LastCertificate) -> None:
        self._credentials, self._owner, self._last = credentials, owner, last
        self._renewal: Renewal | None = None
        self._loaded: _Certificate | None = None
        self.accepted: _Certificate | None = None
        """The certificate of the last session. Earlier ones must not return: the node may have been
        forgotten since, and servers would end its tasks."""
        self.once: _Certificate | None = None
        """The certificate for the next link only, in place of the newest."""

    def current(self) -> _Certificate:
        """The newest certificate. Raises NotFound or InvalidInput if there is none yet."""
        if self._loaded is None or self._renewal is None:
            peer_contexts(self._credentials)  # says which file is damaged, unlike gRPC
            self._check_kind()
            self._renewal = Renewal(self._credentials, self._owner)
            self._loaded = self._read()
            if (pair := self._last.load()) and pair != self._loaded.pair:
                self.accepted = _Certificate(self._loaded.ca, pair)
                self._loaded = self._unless_worse(self._loaded)
        elif self._renewal.has_come():
            try:
                new = self._unless_worse(self._read())
            except OSError:  # the files are being written
                self._renewal.look_again()
            else:  # files that were only copied again must not end the session
                is_same = (new.ca, new.pair) == (self._loaded.ca, self._loaded.pair)
                self._loaded = self._loaded if is_same else new
        return self._loaded

    def accept(self, used: _Certificate) -> None:
        """Record the certificate of a session."""
        if used is not self.accepted:
            self.accepted = used
            self._last.keep(used.pair)

    def _unless_worse(self, new: _Certificate) -> _Certificate:
        """*new*, or the accepted certificate with its CA. An older one may have been withdrawn by
        `orbctl forget`, and servers would then end the tasks of this node."""
        if self.accepted is None:
            return new
        kept, given = self.accepted.pair.certificate, new.pair.certificate
        if kept == given or not is_issued_to(kept, self._owner, new.ca):
            return new
        if not created_at(kept) <= SystemClock().now() < end_of(kept):
            return new
        if is_issued_to(given, self._owner, new.ca) and created_at(given) >= created_at(kept):
            return new
        log.warning(
            "the certificate file is older than that of the last session, or not for this node: "
            "that one stays until the machine restarts",
            certificate=self._credentials.certificate,
            remedy="copy the newest files of this node there",
        )
        return _Certificate(new.ca, self.accepted.pair)

    def _check_kind(self) -> None:
        path = self._credentials.certificate
        if self._owner and not (owner := owner_of(path)).startswith("node:"):
            files = f"`{self._owner.replace('node:', 'nodes/')}`"
            raise InvalidInput(
                f"{path} is the certificate of {owner}, not of a node",
                remedy=f"copy the files of {files} that `orbctl init` has created to a folder, and "
                "name it in `certs` of the agent",
            )

    def _read(self) -> _Certificate:
        files = self._credentials
        pair = Pair(read_pem(files.key), read_pem(files.certificate))
        return _Certificate(read_pem(files.ca), pair)
