"""Finds the data that a task can reach: what it mounts, and databases inside of its bound folders.

`pg_upgrade` usually binds `/srv/pg` to reach `/srv/pg/15` and `/srv/pg/17`. It must take turns with
the database as if it had bound these two.
"""

from controlplane.state.exclusive import folders_of
from controlplane.state.former_revisions import data_of, volumes_of
from controlplane.state.tables import Service, State
from orb.data_folders import binds_for_databases, own_folders
from orb.ids import AppKey, ServiceKey
from orb.spec import TaskSpec
from orb.work import written_paths


class ReachedData:
    """The results are kept for one pass."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._databases: dict[AppKey, dict[str, set[str]]] = {}

    def of(self, key: ServiceKey, spec: TaskSpec) -> frozenset[str]:
        """All data of a task of this service."""
        return self.inside(key, spec).union(data_of(spec))

    def claimed_by(self, service: Service) -> frozenset[str]:
        """The data of the newest revision that others must have left before it starts."""
        spec = service.spec
        inside = self.inside(service.key, spec.task)
        return inside.union(volumes_of(spec.task), folders_of(spec))

    def inside(self, key: ServiceKey, spec: TaskSpec) -> frozenset[str]:
        """The folders of the app's databases at or below the binds of a database's tool. A bind
        that is read-only counts too: a copy of the files of a running database is damaged.

        Except for jobs, a folder that some revision binds for writing is left to that: a database
        gives it up although it still has the project's folder, for instance."""
        found: set[str] = set()
        for top in binds_for_databases(spec):
            found.update(self._by_top(key.owner).get(top, ()))
        service = self._state.services.get(key) if found else None
        is_lasting = service is not None and not service.spec.is_job
        for revision in self._state.revisions_of_service.get(key, ()) if is_lasting else ():
            found.difference_update(written_paths(self._state.specs[key, revision]))
        return frozenset(found)

    def _by_top(self, app: AppKey) -> dict[str, set[str]]:
        """The folders of databases in all stored revisions, by each folder that contains them."""
        if app not in self._databases:
            state, found = self._state, self._databases.setdefault(app, {})
            keys = (ServiceKey(*app, name) for name in state.services_of_app.get(app, ()))
            revisions = ((key, n) for key in keys for n in state.revisions_of_service.get(key, ()))
            for folder in (each for one in revisions for each in own_folders(state.specs[one])):
                top = folder
                while top:
                    found.setdefault(top, set()).add(folder)
                    top = top.rpartition("/")[0]
        return self._databases[app]
