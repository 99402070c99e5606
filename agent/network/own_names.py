"""Decides when a container gets its own address for the name of its service. Pure.

Programs listen at that name and health checks call it, as under Compose. But replicas also use it
to find each other, and one that finds only itself may start a cluster of its own.
"""

from orb.routes import Route


def is_own_name(name: str, route: Route) -> bool:
    """Whether the service has this name under Compose, on all its networks. A program that listens
    at an alias of one network must not become reachable from the others."""
    key = route.service
    short = name.removesuffix(f".{key.app}.{key.environment}.orb".lower())  # a search domain
    names = (key.service, f"{key.app}-{key.service}-1", f"{key.app}_{key.service}_1", *route.names)
    return short in map(str.lower, names) and all(short != one.name for one in route.aliases)


def leads_to_itself(route: Route, number: int, *, is_balanced: bool) -> bool:
    """Whether replica *number* could reach no other one at the address of its service.

    *is_balanced*: the kernel leads that address to running containers while none is ready. The
    number counts because a further replica may start before its node has the new route.
    """
    if route.is_single and number == 1:
        return True
    return not route.targets and (route.on_demand or not is_balanced)
