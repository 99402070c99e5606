"""`orbctl certificate`: the cluster's own CA, and the certificates of host names."""

from typing import TYPE_CHECKING

import click

from cli.output import output_option, print_views
from cli.queries import Query
from cli.scope import Scope, with_scope

if TYPE_CHECKING:
    from cli.client import Client


@click.group()
def certificate() -> None:
    """Show the certificates of host names.

    Every host of `x-orb.ingress` gets a certificate and renewals by default (`tls: auto`). The ACME
    directory in the servers' option `acme-directory` issues it, or the cluster's own authority.
    """


@certificate.command("ls")
@output_option
@with_scope
def ls(scope: Scope, *, output: str) -> None:
    """List the certificates with host, state, expiry and issuer; as `orbctl get certificates`."""
    query = Query(kind="certificates", environment=scope.filter_environment)
    print_views("certificates", scope.run(lambda client: client.get(query)), output)


@certificate.command("authority")
@with_scope
def authority(scope: Scope) -> None:
    """Print the certificate of the cluster's own authority, so that your machines can trust it.

    `orbctl certificate authority > orb.pem`, then `curl --cacert orb.pem https://shop.example.com`.
    """

    async def work(client: Client) -> bytes:
        from orb.v1 import control_pb2 as pb

        call = client.channels.call("Authority", pb.AuthorityRequest(), pb.AuthorityReply)
        return (await call).certificate

    click.echo(scope.run(work), nl=False)
