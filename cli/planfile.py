"""A saved plan: the planned request and its expected effects."""

import json
import os
from base64 import b64decode, b64encode
from pathlib import Path
from typing import Final, NamedTuple, cast

import click
from click.core import ParameterSource
from google.protobuf.message import DecodeError

from cli.output import JSON_VERSION, as_json
from cli.scope import Scope
from cli.screen import note
from cli.suggestions import suggest_environment
from orb.cluster import PlanView
from orb.errors import InvalidInput
from orb.saved_plans import KIND, START_BYTES, names_kind
from orb.spec import AppSpec
from orb.tls import Credentials, cluster_mark
from orb.v1 import types_pb2
from orb.v1.control_pb2 import ApplyRequest
from orb.wire import to_message, to_record

BYTES_MAX: Final = 128 * 1024 * 1024
"""The largest plan file that is read."""
_SAID: Final = ParameterSource.COMMANDLINE


class Planned(NamedTuple):
    """A request, and the app for which it was planned."""

    request: ApplyRequest
    base: AppSpec | None
    """The app's spec at that time; None if unknown."""
    services: tuple[str, ...] = ()
    """Those of the manifest, without the ones that only stay as they run; empty if unknown."""


def write(path: Path, scope: Scope, planned: Planned, view: PlanView) -> None:
    """Save a plan, readable only by the user: it may contain secrets."""
    request, base, services = planned
    body = {
        "version": JSON_VERSION,
        "kind": KIND,
        "cluster": _cluster(scope),
        "plan": as_json(view),
        "request": b64encode(request.SerializeToString()).decode(),
        "services": list(services),
    }
    if base is not None:
        message = to_message(base, types_pb2.AppSpec)
        body["base"] = b64encode(message.SerializeToString()).decode()
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
    with os.fdopen(os.open(path, flags, 0o600), "w") as file:
        path.chmod(0o600)
        json.dump(body, file, indent=1)
        file.write("\n")


def chosen(given: tuple[Path, ...], beside: tuple[str, ...]) -> Path | None:
    """The plan, if the files of a command are one; *beside* lists the options that are allowed with
    it. Raises InvalidInput for options that a plan would ignore."""
    path = next((each for each in given if each.is_file() and is_plan(each)), None)
    if path is None:
        return None
    context = click.get_current_context()
    said = [one for one in context.command.params if isinstance(one, click.Option)]
    said = [one for one in said if context.get_parameter_source(one.name or "") is _SAID]
    idle = [max(one.opts, key=len) for one in said if one.name not in {"files", *beside}]
    if len(given) > 1 or idle:
        what = "another file" if len(given) > 1 else " and ".join(idle)
        raise InvalidInput(
            f"{path} is a plan and contains all options: {what} would have no effect",
            remedy="remove it, or plan again with it",
        )
    return path


def is_plan(path: Path) -> bool:
    """Whether the file is a plan; others may be manifests."""
    with path.open("rb") as file:
        start = file.read(START_BYTES)
        return _is_plan(start + file.read(BYTES_MAX) if b"{" in start else start)


def _is_plan(content: bytes) -> bool:
    """The start shows a plan even if it is cut off; tools such as `jq` may have changed that."""
    if names_kind(content):
        return True
    try:
        return bool(json.loads(content)["kind"] == KIND)
    except ValueError, KeyError, TypeError, RecursionError:
        return False


def refuse_piped_plan(given: tuple[Path, ...]) -> None:
    """Raise InvalidInput if one of the files is a pipe with a plan. Needs `pipes_kept`."""
    from orb.manifest.diagnostics import Place, Problems
    from orb.manifest.files import Files, is_stream

    for path in filter(is_stream, given):
        if _is_plan(Files(Problems()).content(path, Place(str(path))) or b""):
            raise InvalidInput(
                "a saved plan cannot be read from a pipe",
                remedy="save it in a file, and name that: `orbctl apply my.plan`",
            )


def read(path: Path, scope: Scope) -> Planned:
    """Read a plan. Raises InvalidInput, also if it is for another cluster or environment."""
    if path.stat().st_size > BYTES_MAX:
        raise InvalidInput(f"{path} is too large for a plan")
    try:
        body = cast("dict[str, object]", json.loads(path.read_bytes()))
        request = ApplyRequest.FromString(b64decode(str(body["request"]), validate=True))
        base = _base(str(body["base"])) if "base" in body else None
        services = tuple(map(str, cast("list[object]", body.get("services", []))))
    except (ValueError, KeyError, TypeError, DecodeError) as error:
        raise InvalidInput(
            f"{path} is not a plan, or is damaged", remedy="create it again with `orbctl plan -o`"
        ) from error
    if body.get("version") != JSON_VERSION or not request.HasField("expected_release"):
        raise InvalidInput(f"{path} is a plan of another version of orbctl")
    if body.get("cluster") != _cluster(scope):
        raise InvalidInput(
            f"{path} is a plan for another cluster than {scope.context().name}",
            remedy="choose that cluster with --context, or plan again",
        )
    environment = scope.environment_name
    if environment not in {None, request.environment}:
        raise InvalidInput(
            f"{path} is a plan for the environment {request.environment!r}",
            remedy=f"plan for {environment!r}, or remove -e",
        )
    if request.environment != scope.environment:
        note(f"{path} is a plan for the environment {request.environment}, not {scope.environment}")
        suggest_environment(request.environment)
    return Planned(request, base, services)


def _base(text: str) -> AppSpec:
    message = types_pb2.AppSpec.FromString(b64decode(text, validate=True))
    return to_record(message, AppSpec, "base")


def _cluster(scope: Scope) -> str:
    """Identifies the cluster: two clusters may have the same app at the same release."""
    return cluster_mark(Credentials.in_directory(scope.context().certificates).ca)
