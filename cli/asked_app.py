"""Finds the app that COMPOSE_PROJECT_NAME names in a folder without a manifest."""

import os
from collections.abc import Collection

from orb.errors import NotFound


def asked_app(apps: Collection[str], environment: str, service: str = "") -> str:
    """The app that the variable names; empty if it is not set. Raises NotFound unless it is one of
    *apps*, which are those with the *service* if there is one."""
    from orb.manifest.load import asked_name

    name = asked_name(os.environ, environment)
    if name and name not in apps:
        what = f"has no service {service!r}" if service else "is not"
        raise NotFound(
            f"COMPOSE_PROJECT_NAME names the app {name!r}, which {what} in the environment "
            f"{environment!r}",
            remedy=f"for another app, write {f'APP.{service}' if service else 'its name'}; "
            "`orbctl get services` lists them",
        )
    return name
