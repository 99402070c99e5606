"""A Docker Engine that only knows images, and a `docker` program that only takes notes."""

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote


@dataclass
class FakeEngine:
    """Images by name, as the engine's API shows them."""

    images: dict[str, dict[str, object]] = field(default_factory=dict)
    archives: dict[str, bytes] = field(default_factory=dict)
    registry: set[str] = field(default_factory=set)
    host: str = ""
    looks_left: int | None = None
    """After so many questions about images it answers with an error."""

    def add(self, name: str, archive: bytes, *digests: str, arch: str = "amd64") -> str:
        identity = f"sha256:{len(self.archives) + 1:064x}"
        self.archives[identity] = archive
        self.images[name] = {
            "Id": identity,
            "RepoDigests": list(digests),
            "Os": "linux",
            "Architecture": arch,
            "Size": len(archive),
            "RootFS": {"Layers": ["sha256:one"]},
        }
        return identity

    def answer(self, path: str) -> tuple[int, bytes]:
        path = unquote(path)
        if path == "/version":
            return 200, b'{"Version": "1.0"}'
        if path.startswith("/images/get?names="):
            return 200, self.archives[path.partition("=")[2]]
        if path.startswith("/distribution/"):
            name = path.removeprefix("/distribution/").removesuffix("/json")
            return (200, b"{}") if name in self.registry else (404, b"{}")
        if self.looks_left is not None:
            self.looks_left -= 1
            if self.looks_left < 0:
                return 500, b"it is stopping"
        name = path.removeprefix("/images/").removesuffix("/json")
        found = ({one["Id"]: one for one in self.images.values()} | self.images).get(name)
        return (404, b"{}") if found is None else (200, json.dumps(found).encode())


@contextmanager
def listening(engine: FakeEngine, tls: ssl.SSLContext | None = None) -> Iterator[FakeEngine]:
    """The engine, at `engine.host`."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, body = engine.answer(self.path)
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_DELETE = do_GET  # noqa: N815 - the names of http.server

        def log_message(self, *_: object) -> None: ...

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        engine.host = f"tcp://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield engine
        finally:  # or a failed test would keep pytest from ending
            server.shutdown()
            thread.join()


def docker_program(
    folder: Path, *, buildx: bool, fails: bool = False, version: str = "28.2.2"
) -> Path:
    """A `docker` that notes its words, a line a call, in the file that is returned, and its
    last variables in `docker-variables` beside it."""
    notes = folder / "docker-calls"
    program = folder / "bin" / "docker"
    program.parent.mkdir(exist_ok=True)
    program.write_text(
        "#!/bin/sh\n"
        f'[ "$1 $2" = "buildx version" ] && {"{ echo 0.1; exit 0; }" if buildx else "exit 1"}\n'
        f'[ "$1" = version ] && echo {version} && exit 0\n'
        f'echo "$DOCKER_BUILDKIT $@" >>{notes}\n'
        f"env >{folder}/docker-variables\n"
        f"exit {1 if fails else 0}\n"
    )
    program.chmod(0o755)
    return notes
