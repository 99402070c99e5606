"""Warns of two services that run one database on the same data, as after copying a service.

An agent cannot tell a start script with another service name from a backup, so it starts both.
"""

from orb.manifest.context import Context
from orb.second_writers import doubled_databases
from orb.spec import AppSpec


def warn_of_doubled_databases(app: AppSpec, context: Context) -> None:
    """It is no error: variables may give a script another role or folder."""
    for second, first, data in doubled_databases(app):
        context.problems.warn(
            context.place(("services", second.name)),
            f"{first.name} and {second.name} run the same program on {data}: two database servers "
            "can destroy its data",
            "Give each server its own volume or folder, and a backup its own `command`.",
        )
