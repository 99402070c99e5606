"""Paths that an environment would take from the host name of another one."""

from collections.abc import Iterator

from controlplane.api.overlaps.sides import Overlap, Side


def shared_hosts(now: Side, then: Side, other: Side) -> Iterator[Overlap]:
    """The new rules for host names that *other* serves. They are refused if a copy of that app has
    moved all services of that host away from it: then one override is missing. Otherwise it may be
    meant, as for `example.com/staging`."""
    theirs, ours, had = _served(other), _served(then), _served(now)
    # The state refuses those of the other app.
    known = {rule.where for one in (*now.services, *other.services) for rule in one.ingress}
    names = {one.name for one in then.services if then.key.app == other.key.app}
    for service in then.services:
        for rule in service.ingress:
            if rule.host not in theirs or rule.where in known:
                continue
            is_below = bool(rule.path.strip("/")) and rule.host not in had
            twins = theirs[rule.host] & names if is_below else set()
            yield Overlap(
                f"{service.name} takes the requests for {rule.where}, but {rule.host} is a host "
                f"name of {other.key.app} in {other.key.environment}",
                f"set another `x-orb.ingress` for {service.name} in {then.key.environment}",
                is_refused=bool(twins) and twins.isdisjoint(ours[rule.host]),
            )


def _served(side: Side) -> dict[str, set[str]]:
    """The names of the services at each host name."""
    found: dict[str, set[str]] = {}
    for service in side.services:
        for rule in service.ingress:
            found.setdefault(rule.host, set()).add(service.name)
    return found
