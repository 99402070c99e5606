"""`orbctl init`: creates the CA of a new cluster, and certificates for servers, nodes and users."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import click
from click.core import ParameterSource

from cli.certificate_folder import (
    authority_in,
    cluster_in,
    ensure,
    folder_of,
    is_due,
    misplaced,
    present,
)
from cli.contexts import (
    CONTEXT_NAME,
    SERVERS_PER_CONTEXT_MAX,
    Context,
    all_contexts,
    checked_address,
    current_name,
    save,
    use,
)
from cli.formatting import count, plain
from cli.manifest_options import ManifestPath
from cli.screen import note
from orb.config_kinds import CLIENT_PORT, COMMON_NAME_MAX, parse_name, parse_server
from orb.errors import Conflict, InvalidInput
from orb.file_permissions import reachable
from orb.tls import Identity, cluster_mark

FORGOTTEN_TOO = (
    "Renewed certificates also work for people, nodes and servers that you have removed: delete "
    "their folders before you copy the files."
)


@click.command()
@click.argument("directory", type=ManifestPath(path_type=Path), default=Path("orb-certs"))
@click.option(
    "--cluster",
    "name",
    default="orb",
    show_default=True,
    help="The name of a new cluster, and of the context.",
)
@click.option(
    "--server",
    "servers",
    multiple=True,
    metavar="NAME=HOST[:PORT]",
    help=f"A server and its address; the default port is {CLIENT_PORT}.",
)
@click.option("--node", "nodes", multiple=True, metavar="NAME", help="A machine with an agent.")
@click.option(
    "--user", "users", multiple=True, default=("admin",), metavar="NAME", help="A person."
)
@click.option(
    "--renew",
    is_flag=True,
    help="Renew the named certificates, or all of them, and the CA before it expires.",
)
def init(
    directory: Path,
    *,
    name: str,
    servers: tuple[str, ...],
    nodes: tuple[str, ...],
    users: tuple[str, ...],
    renew: bool,
) -> None:
    """Create the certificates of a cluster in DIRECTORY.

    Run it again with more --server and --node options to add machines; existing certificates stay.
    With servers it also creates a context with the name of the cluster. Certificates are valid for
    825 days, and `orbctl status` warns 30 days before they expire: then run `orbctl init --renew`
    and copy the new files to their machines. Before that date, no restart is needed.
    """
    places = [_server(word) for word in servers]
    if places:  # the context gets this name
        _checked_name(name)
    cluster = cluster_in(directory) or name
    name = cluster if _is_default("name") else name
    wanted: dict[Identity, Sequence[str]] = {
        Identity("server", server): [address.rpartition(":")[0].strip("[]")]
        for server, address in places
    }
    wanted |= {Identity("node", _machine_name("node", node)): [] for node in nodes}
    people = sorted(path.parent.name for path in directory.glob("users/*/cert.pem"))
    if not _is_default("users") or not (people or (renew and wanted)):
        people = [_checked_name(user) for user in users]
        wanted |= {Identity("user", user): [] for user in people}
    renews_all = renew and not servers and not nodes and _is_default("users")
    if renews_all:
        wanted = present(directory) or wanted
    certificates = folder_of(directory, Identity("user", (people or users)[0])).absolute()
    known = _known(name, certificates, directory / "ca" / "ca.pem") if places else None
    if known is not None and _is_default("users"):
        certificates = known.certificates
    authority, state_of_ca = authority_in(directory, name, renew=renew)
    made = ensure(directory, authority, wanted, renew=renew)
    click.echo(f"CA of {cluster}: {directory / 'ca'} ({state_of_ca})")
    _list_certificates(directory, list(wanted), made)
    _warn_of_dates(directory, list(wanted))
    if renews_all:
        note(FORGOTTEN_TOO)
        _warn_of_misplaced(directory)
    if state_of_ca == "new" and not places:
        note(
            f"warning: {directory / 'ca'} is the CA of a new cluster, whose servers are missing\n"
            "  → to add to an existing cluster, name the folder that has its CA"
        )
    _warn_of_other_name(cluster, name)
    if places:
        _write_context(name, [address for _, address in places], certificates, known)


def _list_certificates(directory: Path, wanted: list[Identity], made: list[Identity]) -> None:
    for identity in wanted:
        state = "made" if identity in made else "kept"
        click.echo(f"  {str(identity).ljust(20)} {folder_of(directory, identity)} ({state})")
    click.echo(
        f"{count(len(made), 'certificate')} created. Keep {directory / 'ca'} safe and offline."
    )


def _warn_of_dates(directory: Path, wanted: list[Identity]) -> None:
    """A kept certificate may have expired, and a new one ends with a kept CA."""
    if due := [str(who) for who in wanted if is_due(folder_of(directory, who))]:
        note(
            f"warning: these certificates are not valid now, or expire soon: {', '.join(due)}\n"
            "  → check the clock of this machine, then run the command again with --renew"
        )


def _warn_of_misplaced(directory: Path) -> None:
    """A certificate with the name of such a folder would be that of somebody else."""
    for folder, owner in misplaced(directory).items():
        who = plain(owner)
        kind, _, name = who.partition(":")
        note(
            f"warning: {plain(str(folder))} is not renewed: it has the certificate of {who}\n"
            f"  → if it is in use, name it {kind}s/{name}, or copy the renewed files from there"
        )


def _warn_of_other_name(cluster: str, name: str) -> None:
    """Warn if `--cluster` differs from the cluster of the folder: it then names only a context."""
    if cluster != name:
        note(
            f"warning: these certificates belong to the cluster {cluster}, not to a new one\n"
            f"  → for a new cluster {name}, name an empty folder"
        )


def _is_default(parameter: str) -> bool:
    """Whether the option has its default value."""
    source = click.get_current_context().get_parameter_source(parameter)
    return source is ParameterSource.DEFAULT


def _known(name: str, certificates: Path, ca: Path) -> Context | None:
    """The context with that name, if any. Raises Conflict if it belongs to another cluster, which
    must never receive commands for this one."""
    known = next((each for each in all_contexts() if each.name == name), None)
    if known is None or not reachable(known.certificates).is_dir():
        return None
    is_beside = known.certificates.parents[1:2] == certificates.parents[1:2]
    if not is_beside and not _are_equal(ca, known.certificates / "ca.pem"):
        raise Conflict(
            f"the context {name} belongs to another cluster with certificates in "
            f"{known.certificates}: nothing was changed",
            remedy="give this one another name with --cluster",
        )
    return known


def _are_equal(ca: Path, other: Path) -> bool:
    """Whether both files contain the CA of the same cluster, wherever they are."""
    return ca.is_file() and other.is_file() and cluster_mark(ca) == cluster_mark(other)


def _write_context(
    name: str, addresses: Sequence[str], certificates: Path, known: Context | None
) -> None:
    """Save the context; new servers are added to the known ones."""
    servers = tuple(dict.fromkeys((*addresses, *(known.servers if known else ()))))
    context = known or Context(name=name, servers=servers, certificates=certificates)
    for former in (each for each in all_contexts() if each.name == name and known is None):
        note(
            f"warning: this replaces the context {name} for {', '.join(former.servers)}, whose "
            f"certificates in {former.certificates} are missing"
        )
    save(replace(context, servers=servers[:SERVERS_PER_CONTEXT_MAX], certificates=certificates))
    if not current_name():
        use(name)
    how = "it is the current one" if current_name() == name else f"use it with --context {name}"
    click.echo(f"The context {name} is written; {how}.")
    if known is not None and known.certificates != certificates:
        note(f"warning: the context {name} now uses {certificates}, not {known.certificates}")


def _server(word: str) -> tuple[str, str]:
    name, equals, address = word.partition("=")
    if not equals or not address:
        raise InvalidInput(f"{word!r} is not a server", remedy="write it as s1=host:7400")
    try:
        place = parse_server(address).client
    except ValueError as error:
        remedy = "write it as s1=host:7400, and an IPv6 address as s1=[2001:db8::1]:7400"
        raise InvalidInput(f"{word!r} is not a server: {error}", remedy=remedy) from None
    if not place.host.isascii():
        raise InvalidInput(
            f"{place.host!r} cannot be in a certificate",
            remedy="write it in ASCII, with `xn--` for other letters, or use its IP address",
        )
    return _machine_name("server", name), checked_address(str(place))


def _machine_name(kind: str, name: str) -> str:
    """A name that `orb-server` and `orb-agent` accept too. Raises InvalidInput."""
    try:
        return parse_name(name, COMMON_NAME_MAX - len(f"{kind}:"))
    except ValueError as error:
        raise InvalidInput(str(error)) from None


def _checked_name(name: str) -> str:
    if not CONTEXT_NAME.fullmatch(name):
        raise InvalidInput(f"{name!r} is not a valid name", remedy="use letters, digits and dashes")
    return name
