"""The images of an engine that is not there."""

import hashlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence

from agent.runtime.base import RuntimeFailure
from orb.images import Login, digest_in, is_identity, received_name, repository_of, with_tag


def identity_of(archive: bytes) -> str:
    """What an image is known by here: the digest of its archive."""
    return f"sha256:{hashlib.sha256(archive).hexdigest()}"


class FakeImages:
    """Archives by identity, names for them, and a registry that wants a login."""

    def __init__(self, **named: bytes) -> None:
        self.archives: dict[str, bytes] = {}
        self.names: dict[str, str] = {}
        self.reserved: dict[str, str] = {}
        self.registry: dict[str, str] = {}
        """Digests by name."""
        self.login: Login | None = None
        """Whom the registry lets in; None: everybody."""
        self.pulled: list[tuple[str, Login | None]] = []
        self.calls: Callable[[bytes], str] = identity_of
        """The identity of what is loaded: engines differ in that."""
        self.away = False
        self.unknown = False
        """Its registry does not answer."""
        self.breaks_after: int | None = None
        """Bytes after which a save breaks off, once."""
        self.saves = 0
        self.used: set[str] = set()
        """Pins that containers are made of."""
        self.held = 0
        """Layers of others that are here."""
        self.folder = "/"
        """Where the engine keeps them."""
        for name, archive in named.items():
            self.add(f"{name}:v1", archive)

    def add(self, name: str, archive: bytes) -> str:
        identity = identity_of(archive)
        self.archives[identity] = archive
        self.names[name] = identity
        return identity

    async def is_there(self, image: str, platform: str) -> bool:  # noqa: ARG002 - one platform
        return bool(await self.identity(image))

    async def identity(self, image: str) -> str:
        received = received_name(image) if digest_in(image) or is_identity(image) else ""
        return (
            image if image in self.archives else self.names.get(image, self.names.get(received, ""))
        )

    async def find(self, image: str, platform: str) -> tuple[str, str]:  # noqa: ARG002 - one platform
        identity = self.names.get(with_tag(image), "")
        return identity, "linux/amd64" if identity else ""

    async def in_registry(self, image: str, login: Login | None) -> str:
        self._let_in(login)
        if with_tag(image) not in self.registry:
            raise RuntimeFailure("manifest unknown", image_missing=True)
        return f"{repository_of(image)}@{self.registry[with_tag(image)]}"

    async def pull(self, image: str, platform: str, login: Login | None = None) -> None:  # noqa: ARG002 - one platform
        if self.away:
            raise RuntimeFailure("status: 503", image_missing=True, temporary=True)
        if self.unknown:
            raise RuntimeFailure("manifest unknown", image_missing=True, image_unknown=True)
        self._let_in(login)
        self.pulled.append((image, login))
        self.names[image] = "sha256:pulled"

    async def size(self, identity: str) -> int:
        return len(self.archives[identity])

    async def layers(self, identity: str) -> list[str]:
        return [identity]

    async def held_layers(self, layers: Sequence[str]) -> int:
        return min(self.held, len(layers))

    async def save(self, identity: str) -> AsyncGenerator[bytes]:
        self.saves += 1
        archive = self.archives[identity]
        for at in range(0, len(archive), 100_000):
            if self.breaks_after is not None and at >= self.breaks_after:
                self.breaks_after = None
                raise RuntimeFailure("the engine broke off", temporary=True)
            yield archive[at : at + 100_000]

    async def load(self, archive: AsyncIterator[bytes]) -> tuple[str, ...]:
        whole = b"".join([block async for block in archive])
        if whole.startswith(b"no image"):
            raise RuntimeFailure("this is no archive of an image")
        assert is_identity(identity_of(whole))
        identity = self.calls(whole)
        self.archives[identity] = whole
        return (identity,)

    async def tag(self, identity: str, image: str) -> None:
        self.names[image] = await self.identity(identity)

    async def reserve(self, identity: str, image: str) -> None:
        self.reserved[with_tag(image)] = identity

    async def remove(self, pin: str, *names: str) -> bool:  # noqa: ARG002 - as it is called
        if pin in self.used:
            raise RuntimeFailure("a container is made of it")
        identity = await self.identity(pin)
        self.names = {key: one for key, one in self.names.items() if one != identity}
        return self.archives.pop(identity, None) is not None

    async def folders(self) -> tuple[str, str]:
        return self.folder, self.folder

    def _let_in(self, login: Login | None) -> None:
        if self.login is not None and login != self.login:
            raise RuntimeFailure("authentication required", image_missing=True)
