"""Gives tasks without DNS the addresses of services, in variables. Pure."""

import re
from collections.abc import Callable, Mapping

from agent.network.layout import Place, address_of
from agent.network.route_table import Table
from orb.ids import AppKey


def variables(
    table: Table, network: str, app: AppKey, answers: Callable[[Place], bool]
) -> Mapping[str, str]:
    """Environment variables with the addresses of an app's services, for a task without DNS:
    `ORB_SERVICE_DB_HOST`.

    Only places that answer are included. The first declared TCP port comes first if there is one:
    a route has the ports of former versions last.
    """
    found: dict[str, str] = {}
    for key in sorted(one for one in table.routes if one[:2] == app):
        route = table.routes[key]
        if not route.place:
            continue
        address = address_of(network, route.place)
        in_order = sorted(route.listens, key=lambda listen: listen.protocol)
        targets = dict.fromkeys(listen.target for listen in in_order)
        ports = [port for port in targets if answers(Place(address, port))]
        if ports:
            name = f"ORB_SERVICE_{re.sub(r'[^A-Za-z0-9]+', '_', key.service).upper()}"
            found[f"{name}_HOST"] = address
            found[f"{name}_PORT"] = str(ports[0])
            found |= {f"{name}_PORT_{port}": str(port) for port in ports}
    return found
