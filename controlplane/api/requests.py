"""Checks requests and converts them to commands for the log."""

from controlplane.state.commands import ApplyApp, ScaleService, SetTrust, UndoRelease
from orb import cron, validate
from orb.cluster import REASON_CHARACTERS_MAX
from orb.config_kinds import NAME
from orb.errors import InvalidInput
from orb.ids import AppKey, ServiceKey
from orb.spec import DEFAULT_ENVIRONMENT, REPLICAS_MAX, AppSpec
from orb.trust import Trust
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.validate.contents import check_contents
from orb.wire import to_record


def apply_command(request: pb.ApplyRequest) -> ApplyApp:
    """The command for an apply request. Raises InvalidInput."""
    if not request.HasField("spec"):
        raise InvalidInput("`spec` is missing")
    spec = to_record(request.spec, AppSpec, "spec")
    validate.check(spec)
    check_contents(request.contents)
    _check_times(spec)
    return ApplyApp(
        environment=environment_of(request.environment),
        spec=spec,
        reason=reason_of(request.reason),
        expected_release=request.expected_release if request.HasField("expected_release") else None,
        contents=tuple(request.contents),
    )


def _check_times(app: AppSpec) -> None:
    """Raises unless this server can evaluate the schedules of the autoscaling bounds."""
    for service in app.services:
        for each in () if service.autoscale is None else service.autoscale.schedule:
            cron.parse(each.cron, each.timezone)


def app_named(command: ApplyApp) -> AppKey:
    """The app that the command applies to."""
    return AppKey(command.environment, command.spec.name)


def undo_command(request: pb.UndoRequest) -> UndoRelease:
    """The command for an undo request. Raises InvalidInput."""
    services = [to_record(one, ServiceKey, "services") for one in request.services]
    apps = {one.owner._replace(environment=environment_of(one.environment)) for one in services}
    if len(apps) > 1:
        raise InvalidInput("`services` must be of one app")
    return UndoRelease(
        app=next(iter(apps)) if apps else app_of(request.app),
        services=tuple(one.service for one in services),
        to=request.release if request.HasField("release") else None,
        reason=reason_of(request.reason),
        expected_release=request.expected_release if request.HasField("expected_release") else None,
        with_secrets=request.with_secrets,
    )


def scale_command(request: pb.ScaleRequest) -> ScaleService:
    """The command for a scale request. Raises InvalidInput."""
    others = dict(sorted(request.others.items()))
    if not all(0 <= count <= REPLICAS_MAX for count in (request.replicas, *others.values())):
        raise InvalidInput(f"a service has 0 to {REPLICAS_MAX} replicas")
    service = to_record(request.service, ServiceKey, "service")
    return ScaleService(
        service=service._replace(environment=environment_of(service.environment)),
        replicas=request.replicas,
        reason=reason_of(request.reason),
        others=others,
    )


def trust_command(request: pb.SetTrustRequest) -> SetTrust:
    """The command that grants and revokes permissions. Raises InvalidInput."""
    for word in (*request.allow, *request.deny):
        if word not in set(Trust):
            words = ", ".join(sorted(Trust))
            raise InvalidInput(f"{word[:40]!r} must be one of {words}")
    return SetTrust(
        environment=environment_of(request.environment),
        allow=tuple(request.allow),
        deny=tuple(request.deny),
    )


def app_of(message: types_pb2.AppKey) -> AppKey:
    """The app that the message names. Raises InvalidInput."""
    app = to_record(message, AppKey, "app")
    return app._replace(environment=environment_of(app.environment))


def environment_of(name: str) -> str:
    """The named environment; an empty name means the default one. Raises InvalidInput."""
    try:
        return NAME.parse(name or DEFAULT_ENVIRONMENT)
    except ValueError as error:
        raise InvalidInput(f"the environment: {error}") from None


def reason_of(text: str) -> str:
    """The reason, if it is not too long. Raises InvalidInput."""
    if len(text) > REASON_CHARACTERS_MAX:
        raise InvalidInput(f"the reason is longer than {REASON_CHARACTERS_MAX} characters")
    return text
