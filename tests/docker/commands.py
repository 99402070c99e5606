"""Runs a command in a container, beside Orb."""

import struct

from docker.models.containers import Container, ExecResult

_HEAD = struct.Struct(">4xI")


def run_in(container: Container, *words: str) -> ExecResult:
    """The exit code, and both outputs together. `exec_run` of the SDK loses the output that arrives
    with the headers of the answer, as on a busy machine."""
    api = container.client.api
    identity = api.exec_create(container.id, list(words))["Id"]
    answer = api.post(f"{api.base_url}/exec/{identity}/start", json={"Tty": False})
    answer.raise_for_status()
    output, rest = b"", answer.content
    while rest:
        end = _HEAD.size + _HEAD.unpack_from(rest)[0]
        output, rest = output + rest[_HEAD.size : end], rest[end:]
    return ExecResult(api.exec_inspect(identity)["ExitCode"], output)
