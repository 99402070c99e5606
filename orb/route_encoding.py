"""Turns routes into messages."""

from collections.abc import Iterable

from orb.ids import ServiceKey
from orb.routes import Detour, Route, Target
from orb.v1 import types_pb2


def encoded(route: Route) -> types_pb2.Route:
    """The route as a message: the same as `orb.wire.to_message`, in a tenth of the time."""
    return types_pb2.Route(
        service=encoded_key(route.service),
        place=route.place,
        names=route.names,
        networks=route.networks,
        aliases=[types_pb2.Alias(name=one.name, networks=one.networks) for one in route.aliases],
        on_node=route.on_node,
        on_demand=route.on_demand,
        counts_requests=route.counts_requests,
        listens=[
            types_pb2.Listen(
                target=one.target,
                protocol=one.protocol,
                published=one.published,
                host_ip=one.host_ip,
                application=one.application,
                detours=_detours(one.detours),
            )
            for one in route.listens
        ],
        rules=[
            types_pb2.Rule(
                host=one.host,
                path=one.path,
                target=one.target,
                certificate=one.certificate,
                challenge=one.challenge,
                sticky=one.sticky,
                strip=one.strip,
                awaits_certificate=one.awaits_certificate,
                detours=_detours(one.detours),
            )
            for one in route.rules
        ],
        targets=map(encoded_target, route.targets),
    )


def encoded_target(one: Target) -> types_pb2.Target:
    """A target as a message."""
    return types_pb2.Target(
        task=one.task,
        number=one.number,
        revision=one.revision,
        node=one.node,
        weight=one.weight,
        proxy_protocol=one.proxy_protocol,
        http2=one.http2,
        ports=[
            types_pb2.BoundPort(
                container=port.container,
                host=port.host,
                address=port.address,
                protocol=port.protocol,
                direct=port.direct,
            )
            for port in one.ports
        ],
    )


def _detours(detours: Iterable[Detour]) -> list[types_pb2.Detour]:
    return [types_pb2.Detour(revision=one.revision, port=one.port) for one in detours]


def encoded_key(key: ServiceKey) -> types_pb2.ServiceKey:
    """The key of a service as a message."""
    return types_pb2.ServiceKey(environment=key.environment, app=key.app, service=key.service)
