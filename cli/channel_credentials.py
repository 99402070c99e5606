"""Reads the certificates of a context for gRPC."""

import grpc

from cli.contexts import FROM_VARIABLES, Context
from orb.certificate_files import read_pem
from orb.errors import NotFound
from orb.tls import Credentials


def _remedy_without_certificates(context: Context) -> str:
    if context.name == FROM_VARIABLES:
        return "set ORB_CERTS to the folder with ca.pem, cert.pem and key.pem"
    return (
        f"copy your certificate there; if the cluster of the context {context.name} is gone, "
        f"run `orbctl context remove {context.name}`"
    )


def channel_credentials(context: Context) -> grpc.ChannelCredentials:
    """Raises NotFound if a file is missing."""
    credentials = Credentials.in_directory(context.certificates)
    try:
        credentials.check()
    except NotFound as error:
        raise NotFound(error.message, remedy=_remedy_without_certificates(context)) from None
    return grpc.ssl_channel_credentials(
        root_certificates=read_pem(credentials.ca),
        private_key=read_pem(credentials.key),
        certificate_chain=read_pem(credentials.certificate),
    )
