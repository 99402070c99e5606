"""Logs the state of a server for its operators."""

from controlplane.api.agreement import why_not_begun
from controlplane.config import ServerConfig
from controlplane.raft.log import Beginning, Log, LogStatus, Role
from controlplane.raft.peer_listener import is_loopback
from orb.logs import Logger
from orb.systemd import ServiceManager

log = Logger("server")


async def tell_status(config: ServerConfig, agreement: Log, manager: ServiceManager) -> None:
    """Log the leader and problems whenever they change."""
    told, was_full, was_beginning = "", False, None
    unlisted: set[str] = set()
    _tell_log(config, agreement.status())
    async for status in agreement.changes():
        unlisted = _tell_unlisted(config, status, unlisted)
        if status.beginning != was_beginning:
            was_beginning = status.beginning
            _tell_beginning(was_beginning)
        if status.disk_full is not was_full:
            was_full = status.disk_full
            _tell_disk(config, full=was_full)
        now = _role_words(status)
        if now != told:
            log.info(now, term=status.term)
            manager.status(now)
            told = now


def _tell_unlisted(config: ServerConfig, status: LogStatus, told: set[str]) -> set[str]:
    """Warn of members that `servers` lacks, unless *told*; returns them. With an empty folder, this
    server would not ask them before it founds a cluster."""
    listed = config.members
    unlisted = {str(one.name) for one in status.members if one.name not in listed}
    if unlisted - told and not config.join:
        log.warning(
            "`servers` lacks members of the cluster: if this server loses its data folder, it may "
            "start a second, empty cluster",
            missing=", ".join(sorted(unlisted)),
            remedy="add them to `servers` of this server; it reads that at its next start",
        )
    return unlisted


def _tell_disk(config: ServerConfig, *, full: bool) -> None:
    if full:
        log.error("the disk is full: changes are refused", data=str(config.data))
    else:
        log.info("the disk has free space again: changes are accepted", data=str(config.data))


def warn_of_loopback(config: ServerConfig) -> None:
    """Warn if a configured host name resolves to loopback here, where others cannot connect."""
    others = [place.peer.host for name, place in config.members.items() if name != config.name]
    if others:
        is_meant = all(is_loopback(host) for host in others)
    else:  # agents and later servers must reach it too, unless it is for this machine
        (mine,) = config.members.values()
        is_meant = mine.peer.host in {"localhost", "127.0.0.1", "::1"}
    if is_meant:
        return
    for option, address in {
        "listen": config.client_listener,
        "peer-listen": config.peer_listener,
    }.items():
        if is_loopback(address.host):
            log.warning(
                "other machines cannot reach this server: its host name resolves to a "
                "loopback address here",
                address=address,
                remedy=f"set `{option}` to 0.0.0.0:{address.port}, or correct /etc/hosts",
            )


def _tell_log(config: ServerConfig, status: LogStatus) -> None:
    """Warn about a truncated log: acknowledged entries are lost unless other servers have them."""
    mine = next((one for one in status.members if one.name == config.name), None)
    if mine is not None and mine.cut is not None:
        log.warning(
            "the end of the log was missing: changes that no other server has are lost",
            bytes_cut=mine.cut.bytes,
            data=str(config.data),
            remedy="check the disk and the latest changes",
        )


def _tell_beginning(beginning: Beginning | None) -> None:
    """Log why a server with an empty folder waits."""
    if beginning is None:
        return
    why = why_not_begun(beginning)
    tell = log.error if beginning.holders else log.info
    tell(why.message, remedy=why.remedy)


def _role_words(status: LogStatus) -> str:
    if status.role is Role.LEADER:
        return "leads"
    if status.leader is not None:
        return f"follows {status.leader}"
    if not status.members:
        return "waits to be added: `orbctl server add`"
    if status.beginning is not None:
        return "waits to begin a cluster"
    return "knows no leader"
