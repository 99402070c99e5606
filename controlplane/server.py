"""Assembles all parts of one server."""

import asyncio
import os
import random
import ssl
from collections.abc import Coroutine, Mapping
from functools import partial
from typing import Final

import grpc

from controlplane.announcements import tell_status, warn_of_loopback
from controlplane.api.changes import Changes
from controlplane.api.history import Copies
from controlplane.api.leader_proposer import LeaderProposer
from controlplane.api.reading import Parts, Reading
from controlplane.api.servers import Servers, client_addresses, heir_of
from controlplane.api.service import Control
from controlplane.certificates.accounts import AcmeOptions
from controlplane.certificates.acme import Binding
from controlplane.certificates.keeper import Keeper
from controlplane.certificates.web import Outside, SystemWeb, off_the_loop
from controlplane.cluster_settings import (
    agree_on_identity,
    agree_on_networks,
    agree_on_recovery,
    agree_on_rules,
    can_read,
)
from controlplane.config import ServerConfig, binding_key
from controlplane.dispatcher.dispatcher import Dispatcher
from controlplane.dispatcher.service import Agents
from controlplane.edge import REPLY_BYTES_MAX, REQUEST_BYTES_MAX, Edge, UnreadableMessageInterceptor
from controlplane.event_loop import measure_lag
from controlplane.expired_leader import resign_if_expired, valid_heir
from controlplane.exposition.discovery import find_with
from controlplane.exposition.endpoint import Endpoint
from controlplane.exposition.source import Source, send_metrics
from controlplane.hanging_leader import HangWatch
from controlplane.lack_of_files import watch_open_files
from controlplane.leader import Leader
from controlplane.metrics.copying import ask_with
from controlplane.metrics.recorder import Recorder
from controlplane.metrics.store import Store
from controlplane.open_calls import OpenCalls
from controlplane.own_certificate import OwnCertificate, Shown, check_owner
from controlplane.pace import election_grace_s
from controlplane.proposer import Proposer
from controlplane.raft.founding import recovery_in
from controlplane.raft.local import LocalLog
from controlplane.raft.log import Role, Software
from controlplane.raft.owner import ClusterLog
from controlplane.raft.syncobj import open_log
from controlplane.rejected_connections import RejectedConnections
from controlplane.scheduler import Scheduler
from controlplane.second_cluster import stop_if_second
from controlplane.state.machine import Machine
from controlplane.state.tables import RULES
from controlplane.state.vocabulary import SINCE
from controlplane.unreached_leader import UnreachedLeader
from orb.certificates import digest_of_directory
from orb.clock import Clock
from orb.concurrency import first_error, run_to_its_end
from orb.errors import InvalidInput, OrbError, StorageDamaged
from orb.ids import ServerName
from orb.logs import Logger
from orb.systemd import ServiceManager
from orb.tls import Credentials, peer_contexts
from orb.tls_renewal import ends, warn_in_time
from orb.v1.control_pb2_grpc import add_ControlServicer_to_server
from orb.v1.server_pb2_grpc import add_ServersServicer_to_server
from orb.version import VERSION

HALTED_EVERY_S: Final = 1.0
"""How often to check whether the state machine can still apply the log, in seconds."""
MIB: Final = 2**20
HAND_OVER_S: Final = 2.0
"""The timeout for a leadership transfer when the server stops, in seconds."""
KEEPALIVE_EVERY_MS: Final = 5_000
KEEPALIVE_ANSWER_MS: Final = 5_000
"""The time in which the machine of a client must acknowledge data."""
PING_ANSWER_MS: Final = 30_000
"""The time in which the client itself must answer. On a slow link, pings wait behind images."""
CLIENT_PING_EVERY_MS_MIN: Final = 1_000
"""The minimum interval of clients' keepalive pings."""
WAITING_CALLS_MAX: Final = 12_000
"""New calls that wait for the event loop: all agents call a new leader at once. gRPC would refuse
them from 1,000 on, or after 30 s, and each would return with a new handshake."""
WAITING_CALL_S_MAX: Final = 180

_OPTIONS: Final = (
    ("grpc.max_receive_message_length", REQUEST_BYTES_MAX),
    ("grpc.max_send_message_length", REPLY_BYTES_MAX),
    ("grpc.keepalive_time_ms", KEEPALIVE_EVERY_MS),
    ("grpc.keepalive_permit_without_calls", 1),  # or a NAT forgets an orbctl that builds images
    ("grpc.keepalive_timeout_ms", KEEPALIVE_ANSWER_MS),
    ("grpc.http2.ping_timeout_ms", PING_ANSWER_MS),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.http2.min_ping_interval_without_data_ms", CLIENT_PING_EVERY_MS_MIN),
    ("grpc.http2.min_recv_ping_interval_without_data_ms", CLIENT_PING_EVERY_MS_MIN),
    ("grpc.so_reuseport", 0),
    ("grpc.server.max_pending_requests", WAITING_CALLS_MAX),
    ("grpc.server.max_pending_requests_hard_limit", WAITING_CALLS_MAX),
    ("grpc.server_max_unrequested_time_in_server", WAITING_CALL_S_MAX),
)

log = Logger("server")


class Server:
    """A server with all its parts, created from its configuration."""

    def __init__(
        self,
        config: ServerConfig,
        environ: Mapping[str, str],
        clock: Clock,
        rng: random.Random,
    ) -> None:
        """Read certificates and storage; must be called on the running event loop.

        Raises NotFound, InvalidInput, StorageDamaged or OSError.
        """
        self._config = config
        self._clock = clock
        self._rng = rng
        self._manager = ServiceManager(environ)
        self._stopping = asyncio.Event()
        credentials = Credentials.in_directory(config.certs)
        credentials.check()
        check_owner(credentials, config.name)
        self._credentials = credentials
        self._machine = Machine()
        contexts = peer_contexts(credentials)
        self._certificate = OwnCertificate(credentials, contexts, config.name)
        self._log = _open(config, self._machine, contexts, rng)
        configured = {name: str(place.client) for name, place in config.members.items()}
        state, proposer = self._machine.state, Proposer(self._log, clock, self._machine.state)
        self._state, self._proposer = state, proposer
        self._leader, self._dispatcher = self._make_leader()
        self._keeper = self._make_keeper()
        history = Store(None if config.in_memory else config.data, config.metrics_mib * MIB)
        parts = Parts(
            agreement=self._log,
            state=state,
            leader=self._leader,
            dispatcher=self._dispatcher,
            addresses=lambda agreed: client_addresses(configured, agreed),
            clock=clock,
            renewals=self._keeper.renewals,
            history=history,
        )
        asking = (parts.addresses, ask_with(credentials))
        self._recorder = Recorder(history, self._leader, self._log, asking, clock)
        self._reading = Reading(parts)
        self._rejected = RejectedConnections(config.client_listener.port, clock)
        edge = Edge(
            lambda name: parts.addresses(self._log.status()).get(name, ""), self._rejected.called
        )
        proposing = LeaderProposer(proposer, self._log)
        changes = Changes(proposing, self._reading, clock, self._dispatcher.images)
        servers = Servers(self._log, configured, self._dispatcher.unknown.why_votes_wait, clock.now)
        self._control = Control(parts, self._reading, changes, servers, edge)
        self._unreached = UnreachedLeader(self._log.status, parts.addresses, state, clock)
        self._agents = Agents(self._dispatcher, edge, parts.ends, self._unreached.note)
        self._source = Source(config, parts, self._reading)
        self._endpoint = Endpoint(config, parts, self._source, find_with(credentials))
        self._copies = Copies(history, edge, self._log, lambda: self._endpoint.address)
        self._ends = parts.ends
        self._note_ends()
        self._interceptor = UnreadableMessageInterceptor(edge)

    def _make_leader(self) -> tuple[Leader, Dispatcher]:
        """Creates the leader and the dispatcher, which tell each other what is not in the log."""
        state, clock = self._state, self._clock
        scheduler = Scheduler(lambda: self._dispatcher.belonging.volumes, self._why_data_waits)
        leader = Leader(self._log, state, scheduler.schedule, clock, self._why_data_waits)
        dispatcher = Dispatcher(self._log, state, self._proposer, leader, clock)
        leader.reached = dispatcher.witnesses.reached
        return leader, dispatcher

    def _why_data_waits(self) -> str:
        return self._dispatcher.unknown.why_data_waits()

    def _make_keeper(self) -> Keeper:
        """Creates the component that obtains certificates for the host names of services."""
        config = self._config
        kid = config.acme_eab_kid
        binding = Binding(kid, binding_key(config)) if kid else None
        return Keeper(
            self._state,
            self._proposer,
            self._leader,
            self._dispatcher.traffic,
            Outside(web=SystemWeb(config.acme_ca), clock=self._clock, aside=off_the_loop),
            AcmeOptions(
                directory=config.acme_directory,
                email=config.acme_email,
                binding=binding,
                named=lambda: [member.directory for member in self._log.status().members],
            ),
        )

    def stop(self) -> None:
        """Make `run` return soon."""
        self._stopping.set()

    async def run(self) -> None:
        """Serve until stopped. Raises OrbError or OSError if the server cannot continue."""
        hangs = HangWatch(self._config.client_listener.port)
        try:
            async with asyncio.TaskGroup() as group:
                tasks = [
                    group.create_task(work, name=name)
                    for name, work in {
                        "log": self._log.run(),
                        "leader": self._leader.run(),
                        "dispatcher": self._dispatcher.run(),
                        "unknown tasks": self._dispatcher.unknown.run(self._config.data),
                        "reading": self._reading.run(),
                        "history": self._recorder.run(),
                        "monitoring": self._endpoint.run(),
                        "sending metrics": send_metrics(
                            self._config.otlp_endpoint, self._config.name, self._source, self._clock
                        ),
                        "machine": self._watch_machine(),
                        "lag": measure_lag(self._clock),
                        "watchdog": self._manager.feed_watchdog(self._clock),
                        "status": tell_status(self._config, self._log, self._manager),
                        "open files": watch_open_files(self._log, self._state, self._clock),
                        "hangs": hangs.run(self._log.status, self._clock),
                        "unreached leader": self._unreached.run(self._log.take_over),
                        "second cluster": stop_if_second(self._log, self._state),
                        "networks": agree_on_networks(
                            self._log, self._state, self._proposer, self._clock, self._config
                        ),
                        "rules": agree_on_rules(
                            self._log, self._state, self._proposer, self._clock
                        ),
                        **self._naming(),
                        "certificates": self._keeper.run(),
                        "rejected connections": self._rejected.run(),
                        "own certificate": self._certificate.run(self._clock, self._renewed),
                        "end of certificates": warn_in_time(self._credentials, self._clock),
                        "expiry": resign_if_expired(self._heir, self._log.hand_over, self._clock),
                    }.items()
                ]
                await self._serve()
                for task in tasks:
                    task.cancel()
        except BaseExceptionGroup as errors:
            raise first_error(errors) from None

    def _renewed(self) -> None:
        """Use the renewed certificate of this server."""
        self._note_ends()
        if isinstance(self._log, ClusterLog):
            self._log.renew_connections()

    def _note_ends(self) -> None:
        found = ends(self._credentials)
        self._own_end = found[self._credentials.certificate.name]
        self._ends.note(f"server {self._config.name}", self._own_end)
        self._ends.note("the cluster's CA", found[self._credentials.ca.name])

    def _heir(self) -> ServerName | None:
        """The server that must lead because the certificate of this one has expired, if any."""
        if (now := self._clock.now()) < self._own_end:
            return None
        return valid_heir(self._log.status(), self._state.nodes.values(), now)

    def _naming(self) -> dict[str, Coroutine[None, None, None]]:
        """The tasks that name the cluster and its recovery; a server in memory has a new cluster at
        each start."""
        if self._config.in_memory:
            return {}
        identity, recovery = self._rng.randbytes(8).hex(), recovery_in(self._config.data)
        belonging = self._dispatcher.belonging
        belonging.own_recovery = recovery
        parts = (self._log, self._state, self._proposer, self._clock)
        return {
            "identity": agree_on_identity(*parts, lambda: belonging.identity(identity)),
            "recovery": agree_on_recovery(*parts, recovery),
        }

    async def _serve(self) -> None:
        """Serve clients and agents until stopped; then transfer leadership and end calls."""
        calls = OpenCalls()
        service = grpc.aio.server(options=_OPTIONS, interceptors=(calls, self._interceptor))
        add_ControlServicer_to_server(self._control, service)  # type: ignore[no-untyped-call]  # generated
        self._agents.add_to(service)
        add_ServersServicer_to_server(self._copies, service)  # type: ignore[no-untyped-call]  # generated
        _listen(service, self._config, self._certificate, self._rejected)
        await service.start()
        try:
            address = self._config.client_listener
            log.info("this server serves", name=self._config.name, address=address, pid=os.getpid())
            self._manager.ready()
            await asyncio.to_thread(warn_of_loopback, self._config)
            await self._stopping.wait()
            self._manager.stopping()
            await self._hand_over()
            self._dispatcher.stop_serving()
        finally:
            await run_to_its_end(calls.stop(service))  # also if another part fails meanwhile

    async def _hand_over(self) -> None:
        """Transfer leadership before stopping, which avoids an election."""
        status = self._log.status()
        heir = heir_of(status, self._clock.now())
        if status.role is not Role.LEADER or heir is None:
            return
        try:
            async with asyncio.timeout(HAND_OVER_S):
                await self._log.hand_over(heir)
        except (OrbError, TimeoutError) as error:
            log.warning("no other server took over; the servers will elect a leader", why=error)

    async def _watch_machine(self) -> None:
        while not self._machine.halted:
            await self._clock.sleep(HALTED_EVERY_S)
        raise StorageDamaged(
            self._machine.halted,
            remedy=(
                "run the same version of Orb on all servers; if they already do, replace this "
                "server"
            ),
        )


def _open(
    config: ServerConfig,
    machine: Machine,
    contexts: tuple[ssl.SSLContext, ssl.SSLContext],
    rng: random.Random,
) -> ClusterLog | LocalLog:
    name, software = ServerName(config.name), Software(VERSION, RULES, SINCE)
    if config.in_memory:
        log.warning("this server stores nothing on disk: all data is lost when it stops")
        return LocalLog(machine, name, software)
    server_tls, client_tls = contexts
    return open_log(
        name=name,
        peers={peer: str(place.peer) for peer, place in config.members.items()},
        clients={peer: str(place.client) for peer, place in config.members.items()},
        join=config.join,
        bind=str(config.peer_listener),
        directory=config.data,
        machine=machine,
        server_tls=server_tls,
        client_tls=client_tls,
        rng=rng,
        software=software,
        can_read=partial(can_read, machine.state),
        acme_directory=digest_of_directory(config.acme_directory),
        mesh=config.mesh,
        grace_s=lambda: election_grace_s(len(machine.state.nodes)),
    )


def _listen(
    service: grpc.aio.Server,
    config: ServerConfig,
    certificate: OwnCertificate,
    rejected: RejectedConnections,
) -> None:
    """Listen for clients with a certificate of this cluster. Raises InvalidInput."""

    def renewed() -> grpc.ServerCertificateConfiguration:
        rejected.connection_started()
        shown = certificate.fetch()
        return None if shown is None else _configuration(shown)  # type: ignore[return-value]  # None: no news

    tls = grpc.dynamic_ssl_server_credentials(
        _configuration(certificate.shown), renewed, require_client_authentication=True
    )
    try:
        service.add_secure_port(str(config.client_listener), tls)
    except RuntimeError:  # its message is about variables of gRPC
        raise InvalidInput(
            f"cannot listen for clients at {config.client_listener}",
            remedy=(
                "check that the host name leads to this machine, and that no other program uses "
                "the port; or choose another address with `listen`"
            ),
        ) from None


def _configuration(shown: Shown) -> grpc.ServerCertificateConfiguration:
    pair = (shown.key, shown.certificate)
    return grpc.ssl_server_certificate_configuration([pair], root_certificates=shown.ca)
