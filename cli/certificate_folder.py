"""Creates the certificates of a cluster in one folder, keeps them, and adds new ones."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from cli.replaced_files import warning_of_losses
from orb.certificate_files import owner_of
from orb.errors import NotFound
from orb.ids import Millis
from orb.tls import Authority, Credentials, Identity, addresses_of, validity

_IGNORED: Final = "/ca/\n/nodes/\n/servers/\n/users/\n"


def folder_of(directory: Path, identity: Identity) -> Path:
    """The folder of a certificate: `servers/s1`, `nodes/n1`, `users/admin`."""
    return directory / f"{identity.kind}s" / identity.name


def cluster_in(directory: Path) -> str:
    """The name of the cluster whose CA is in *directory*/ca; empty if there is none."""
    try:
        return Authority.load(directory / "ca").cluster
    except NotFound:
        return ""


def authority_in(directory: Path, cluster: str, *, renew: bool = False) -> tuple[Authority, str]:
    """The cluster's CA in *directory*/ca, and whether it is new, renewed or kept.

    It is created if missing. With *renew*, it is renewed if it would expire before the certificates
    that it signs, or if it is not valid yet, as after a renewal with a wrong clock. Raises NotFound
    if it was removed: a new CA would create certificates of another cluster.
    """
    folder = directory / "ca"
    try:
        authority = Authority.load(folder)
    except NotFound:
        _refuse_other(directory, renew=renew)
        # An attempt on a full disk leaves the folder of the CA empty.
        is_own = all(path == folder for path in (*directory.glob("*"), *folder.glob("*")))
        authority = Authority.create(cluster)
        authority.save(folder)
        if is_own:  # it is often made inside a project
            (directory / ".gitignore").write_text(_IGNORED, encoding="utf-8")
        return authority, "new"
    begins_later = validity(folder / "ca.pem")[0].timestamp() * 1000 > _now()
    if not renew or not (authority.ends_too_soon or begins_later):
        return authority, "kept"
    renewed = authority.renewed()
    with warning_of_losses(folder / "ca.pem"):
        renewed.save_renewed(folder)
    return renewed, "renewed"


def _refuse_other(directory: Path, *, renew: bool) -> None:
    """Raise NotFound if the folder has certificates but no CA, or one of its two files."""
    is_half = any((directory / "ca" / name).exists() for name in ("ca.pem", "ca-key.pem"))
    if renew or is_half or any(directory.glob("*s/*/cert.pem")):
        raise NotFound(
            f"{directory / 'ca'} lacks the CA that signed the cluster's certificates: nothing was "
            "changed",
            remedy=(
                f"copy its ca.pem and ca-key.pem back to {directory / 'ca'}, or name the folder "
                "that has them; for a new cluster choose an empty folder"
            ),
        )


def present(directory: Path) -> dict[Identity, Sequence[str]]:
    """The identities with a certificate in their folder of *directory*, with their addresses."""
    found: dict[Identity, Sequence[str]] = {}
    for kind in ("server", "node", "user"):
        for path in sorted(directory.glob(f"{kind}s/*/cert.pem")):
            identity = Identity(kind, path.parent.name)
            if owner_of(path) == str(identity):
                found[identity] = addresses_of(path, identity)
    return found


def misplaced(directory: Path) -> dict[Path, str]:
    """The copied or renamed folders in *directory*, with the owner of the certificate in each."""
    return {
        path.parent: owner
        for kind in ("server", "node", "user")
        for path in sorted(directory.glob(f"{kind}s/*/cert.pem"))
        if (owner := owner_of(path)) != f"{kind}:{path.parent.name}"
    }


def ensure(
    directory: Path,
    authority: Authority,
    wanted: Mapping[Identity, Sequence[str]],
    *,
    renew: bool = False,
) -> list[Identity]:
    """Create missing certificates (all with *renew*), each valid for its addresses.

    Returns the created ones.
    """
    made = []
    for identity, addresses in wanted.items():
        folder = folder_of(directory, identity)
        if renew or not _is_there(folder):
            files = Credentials.in_directory(folder)
            with warning_of_losses(files.ca, files.certificate, files.key):
                authority.issue(identity, folder, addresses)
            made.append(identity)
    return made


def is_due(folder: Path) -> bool:
    """Whether the certificate in *folder*, or its CA, is not valid now or expires soon."""
    from orb.tls_renewal import ends_soon, period_of  # imports asyncio, like the clock

    start, end = period_of(Credentials.in_directory(folder))
    now = _now()
    return now < start or ends_soon(end, now)


def _now() -> Millis:
    from orb.clock import SystemClock  # imports asyncio, which would slow down `--help`

    return SystemClock().now()


def _is_there(folder: Path) -> bool:
    try:
        Credentials.in_directory(folder).check()
    except NotFound:
        return False
    return True
