"""Warns where `restart` does less than that of Compose."""

import os
import posixpath
from collections.abc import Collection, Iterator

from cli.formatting import listed
from orb.contents import Grant
from orb.errors import OrbError
from orb.one_time_work import looks_like_work
from orb.spec import AppSpec, ServiceSpec


def warnings_of_restart(
    app: AppSpec, names: Collection[str], declared: AppSpec | None
) -> Iterator[str]:
    """What a restart of these services, or else of all but jobs, leaves as it is. *declared* is
    the app of the manifest in this folder; the user may have applied it with an override."""
    services = [one for one in app.services if one.name in names or not (names or one.is_job)]
    meant = (one for one in services if not looks_like_work(app.services, one))
    off = [one.name for one in meant if not (one.replicas or one.is_global or one.autoscale)]
    if off:
        yield (
            f"a restart does not start what has 0 replicas: {listed(off)}; "
            f"`orbctl scale {app.name}.{off[0]}=1` does"
        )
    if declared is None or declared.name != app.name:
        return
    here = {one.name: one for one in declared.services}
    if edited := [one.name for one in services if _has_other_files(one, here.get(one.name))]:
        yield (
            f"the files of {listed(edited)} in this folder differ from those in the cluster, and a "
            "restart does not send them; if you have edited them, repeat your last `apply`, with "
            "the same options and variables"
        )


def declared_app(environment: str, *, here: bool) -> AppSpec | None:
    """The app of the manifest in this folder; None if there is no readable one."""
    from orb import manifest

    try:
        loaded = manifest.load(
            (), environment=os.environ, target_environment=environment, here=here
        )
    except OrbError:
        return None
    return loaded.app


def _has_other_files(running: ServiceSpec, declared: ServiceSpec | None) -> bool:
    """Stored secrets do not count: a manifest has no digest of them."""
    grants = declared.task.container.files if declared else ()
    has = {one.target: one.digest for one in running.task.container.files}
    is_edited = any(one.digest not in {"", has.get(one.target)} for one in grants)
    return bool(has) and (is_edited or _has_deleted_file(has.keys(), grants))


def _has_deleted_file(running: Collection[str], grants: Collection[Grant]) -> bool:
    """Whether a file is gone from a sent folder. An override may have added one to the default
    folders of configs and secrets."""
    targets = {one.target for one in grants}
    folders = {posixpath.dirname(one) for one in targets} - {"/", "/run/secrets"}
    return any(posixpath.dirname(one) in folders for one in running if one not in targets)
