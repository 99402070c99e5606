"""Reads and writes the files of the cluster's certificates and keys.

Like `orb.tls`, it wraps the cryptography library.
"""

import os
import stat
from codecs import BOM_UTF8
from pathlib import Path

lazy from cryptography import x509
lazy from cryptography.exceptions import InvalidSignature
lazy from cryptography.hazmat.primitives.asymmetric import ec
lazy from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
lazy from cryptography.x509.oid import NameOID

from orb.errors import InvalidInput
from orb.file_owners import keep_owner, keep_readers


def read_pem(path: Path) -> bytes:
    """A file for gRPC, which unlike OpenSSL refuses the byte order mark that some editors write.
    Raises OSError."""
    return path.read_bytes().removeprefix(BOM_UTF8)


def read_certificate(path: Path) -> x509.Certificate:
    """Read a certificate file. Raises InvalidInput or OSError."""
    try:
        return x509.load_pem_x509_certificate(path.read_bytes())
    except ValueError:
        raise InvalidInput(
            f"{path} is not a certificate",
            remedy="restore the file from a copy",
        ) from None


def owner_of(path: Path) -> str:
    """The common name of a certificate, such as `server:s1`. Raises InvalidInput or OSError."""
    names = read_certificate(path).subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(names[0].value) if names else ""


def is_issued_to(certificate: bytes, owner: str, ca: bytes) -> bool:
    """Whether this CA has signed the certificate for an *owner* such as `node:n1`."""
    try:
        read = x509.load_pem_x509_certificate(certificate)
        read.verify_directly_issued_by(x509.load_pem_x509_certificate(ca))
    except ValueError, TypeError, InvalidSignature:
        return False
    return [one.value for one in read.subject.get_attributes_for_oid(NameOID.COMMON_NAME)] == [
        owner
    ]


def is_in_own_folder(path: Path) -> bool:
    """Whether it is a certificate of a cluster where `orbctl init` has put it: `users/ann`."""
    try:
        kind, _, name = owner_of(path).partition(":") if path.is_file() else ("", "", "")
    except OSError, InvalidInput:
        return False
    return path.parent.parts[-2:] == (f"{kind}s", name)


def is_of_init(folder: Path) -> bool:
    """Whether `orbctl init` has put a certificate of any kind there, and it is still there."""
    kinds = ("users", "servers", "nodes")
    return any(is_in_own_folder(one) for kind in kinds for one in folder.glob(f"{kind}/*/cert.pem"))


def is_signed_by(certificate: Path, ca: Path) -> bool:
    """Whether the CA has signed the certificate. Raises InvalidInput or OSError."""
    try:
        read_certificate(certificate).verify_directly_issued_by(read_certificate(ca))
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def read_ca_key(path: Path) -> ec.EllipticCurvePrivateKey:
    """Read the CA's key file. Raises InvalidInput or OSError."""
    try:
        key = load_pem_private_key(path.read_bytes(), password=None)
    except TypeError:
        raise InvalidInput(
            f"{path} is encrypted with a password", remedy=f"decrypt it: `openssl ec -in {path}`"
        ) from None
    except ValueError:
        raise InvalidInput(f"{path} is damaged", remedy="restore the file from a copy") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise InvalidInput(f"{path} is not the key of an Orb CA")
    return key


def certificate_pem(certificate: x509.Certificate) -> bytes:
    """The certificate as PEM."""
    return certificate.public_bytes(Encoding.PEM)


def key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    """The private key as PEM, unencrypted."""
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def write_together(*files: tuple[Path, bytes, int]) -> None:
    """Replace files (path, content, permissions) that belong together. If the disk is full, all of
    them stay unchanged. A link stays if it leads to that content; else it is replaced, because its
    target may belong to others. Raises OSError with the path."""
    files = tuple(file for file in files if not _leads_to(file[0], file[1]))
    partials = [path.with_name(path.name + ".partial") for path, _, _ in files]
    try:
        for partial, (path, content, mode) in zip(partials, files, strict=True):
            path.parent.mkdir(parents=True, exist_ok=True)
            _write(partial, content, mode, replaced=path)
        for partial, (path, _, _) in zip(partials, files, strict=True):
            partial.replace(path)
    except OSError:
        for partial in partials:
            partial.unlink(missing_ok=True)
        raise


def _leads_to(link: Path, content: bytes) -> bool:
    try:
        return link.is_symlink() and link.is_file() and link.read_bytes() == content
    except OSError:
        return False


def _write(path: Path, content: bytes, mode: int, replaced: Path) -> None:
    path.unlink(missing_ok=True)
    try:
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
            keep_owner(file.fileno(), replaced)
            keep_readers(file.fileno(), replaced, is_secret=not mode & stat.S_IROTH)
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
    except OSError as error:  # only the error of `open` names the file
        error.filename = error.filename or str(path)
        raise
