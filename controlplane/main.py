"""`orb-server`: assembles the parts of a server, runs them, and stops them cleanly."""

import asyncio
import gc
import os
import random
import secrets
import signal
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # else it writes a line for each refused caller

from controlplane.config import ServerConfig, options_among_servers, read_config
from controlplane.event_loop import ServerLoop
from controlplane.raft.backup import back_up
from controlplane.raft.founding import recover, runs_at
from controlplane.raft.log import NotMember
from controlplane.raft.snapshots import MemberRecord
from orb import log_output, logs, telemetry
from orb.clock import SteadyClock, SystemClock
from orb.errors import InvalidInput, NotFound, OrbError, StorageDamaged
from orb.extras import check_extra
from orb.ids import ServerName
from orb.logs import Logger
from orb.open_files import raise_limit
from orb.standard_streams import say
from orb.tls import Credentials

EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2
EXIT_DAMAGED: Final = 4
"""The data on disk is damaged: a restart does not help, and an operator must act."""
EXIT_NOT_MEMBER: Final = 5
"""The cluster has removed this server, or knows it with another data folder: a restart does not
help. The service manager must not try (deploy/systemd/orb-server.service)."""
THREAD_TURN_S: Final = 0.001
"""How long another thread may hold the GIL while the event loop waits."""

RECOVER: Final = "recover"
"""`orb-server recover …` edits the data folder of a stopped server."""
BACKUP: Final = "backup"
"""`orb-server backup FOLDER …` copies the data folder of a server, which may run."""

log = Logger("server")


def main(arguments: Sequence[str] | None = None, environ: Mapping[str, str] = os.environ) -> None:
    """Run a server until it is told to stop; then exit with its exit code."""
    words = sys.argv[1:] if arguments is None else arguments
    is_recovery = list(words[:1]) == [RECOVER]
    try:
        check_extra("server", "orb-server")
        target = _backup_target(words)
        config = read_config(words[2:] if target else words[is_recovery:], environ)
    except (InvalidInput, NotFound) as error:
        say(f"orb-server: {error}", "stderr")
        sys.exit(EXIT_USAGE)
    logs.configure(config.log_level, config.log_format)
    for name in options_among_servers(config):
        log.warning("a server is named like an option: put options before [servers]", server=name)
    if target:
        sys.exit(_back_up(config, target))
    if is_recovery:
        sys.exit(_recover(config))
    try:
        exporting = telemetry.start("orb-server", config.name, config.otlp_endpoint)
    except InvalidInput as error:
        say(f"orb-server: {error}", "stderr")
        sys.exit(EXIT_USAGE)
    with log_output.in_background(config.log_level, config.log_format):
        try:
            with asyncio.Runner(loop_factory=ServerLoop) as runner:
                code = runner.run(_serve(config, environ))
        finally:
            exporting.close()
    sys.exit(code)


def _backup_target(words: Sequence[str]) -> Path | None:
    """The folder after the word `backup`; None without that word. Raises InvalidInput."""
    if list(words[:1]) != [BACKUP] or {"-h", "--help"} & set(words):
        return None
    if len(words) < 2 or words[1][:1] in {"", "-"}:
        remedy = "write `orb-server backup FOLDER --config FILE`"
        raise InvalidInput("`backup` needs a new folder for the copy", remedy=remedy)
    return Path(words[1])


def _back_up(config: ServerConfig, target: Path) -> int:
    """Copy the data of this server; returns the exit code."""
    _exit_at_signals()
    try:
        index = back_up(config.data, target)
    except (OrbError, OSError) as error:
        say(f"orb-server: cannot back up to {target}: {error}", "stderr")
        return EXIT_DAMAGED if isinstance(error, StorageDamaged) else EXIT_FAILED
    say(f"{target} has the data of server {config.name} up to entry {index:,}")
    return 0


def _exit_at_signals() -> None:
    """Let signals raise SystemExit, so that an unfinished copy is deleted. Ignored ones stay so."""
    numbers = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
    is_ending = False

    def end(number: int, _frame: object) -> None:
        nonlocal is_ending
        if not is_ending:  # `timeout` sends its signal twice
            is_ending = True
            sys.exit(128 + number)

    for number in numbers:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, end)


def _recover(config: ServerConfig) -> int:
    """Make this server the only member of its cluster; returns the exit code."""
    place = config.members[ServerName(config.name)]
    member = MemberRecord(str(place.peer), votes=True, client=str(place.client))
    listed = [(name, str(one.peer)) for name, one in config.members.items()]
    try:
        runs = partial(runs_at, Credentials.in_directory(config.certs))
        salt = partial(secrets.token_bytes, 8)
        index = recover(config.data, config.name, member, salt, runs, listed)
    except (OrbError, OSError) as error:
        say(f"orb-server: {error}", "stderr")
        return EXIT_DAMAGED if isinstance(error, StorageDamaged) else EXIT_FAILED
    say(
        f"server {config.name} is now the only server of its cluster, with the data up to "
        f"entry {index:,}. Start it, and add the others with empty folders and `join`; do not "
        "recover them too"
    )
    return 0


async def _serve(config: ServerConfig, environ: Mapping[str, str]) -> int:
    """Run until a signal (0) or an error (its exit code) ends the server."""
    from controlplane.server import Server  # noqa: PLC0415 - it needs what an extra brings

    loop = asyncio.get_running_loop()
    raise_limit()
    try:
        server = Server(config, environ, SteadyClock(SystemClock()), random.SystemRandom())
        tune()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, server.stop)
        await server.run()
    except Exception as error:  # noqa: BLE001 - the last thing a process can do: say why it ends
        return _say_why(error)
    log.info("this server has stopped")
    return 0


def _say_why(error: Exception) -> int:
    """Log the error that ended the server; returns the exit code."""
    match error:
        case StorageDamaged():
            told, code = "the storage of this server is damaged", EXIT_DAMAGED
        case NotMember():
            told, code = "this server is not a member of its cluster", EXIT_NOT_MEMBER
        case InvalidInput() | NotFound():
            told, code = "this server cannot start", EXIT_USAGE
        case OrbError():
            told, code = "this server must stop", EXIT_FAILED
        case OSError():
            log.error("this server must stop", why=str(error))
            return EXIT_FAILED
        case _:
            log.failure("internal error: this server stops", error)
            return EXIT_FAILED
    log.error(told, why=error.message, remedy=error.remedy)
    return code


def tune() -> None:
    """Exclude imported objects from garbage collection, and collect less often.

    Records have no circular references, so rarer collections free as much. A thread that encodes a
    snapshot also yields to the event loop sooner than after the default 5 ms.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(50_000, 20, 50)
    sys.setswitchinterval(THREAD_TURN_S)


if __name__ == "__main__":
    main()
