"""Names of images, and the digests that pin them. Pure text functions, no engine.

A *pin* has one of two forms. `sha256:…` is the ID that an engine gives an image; it is used for
images that were built or loaded, which nodes copy from each other. `name@sha256:…` is a digest in a
registry, from which every node pulls the image.
"""

import base64
import binascii
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from orb.errors import InvalidInput

DEFAULT_HOST: Final = "docker.io"
"""The registry of names without a host."""
_NAMES_CACHED: Final = 4_096
LOGIN_PREFIX: Final = "registry/"
"""The prefix of stored secrets with registry credentials, followed by the host. Apps cannot use
such a secret, because the name contains a slash."""
IPV6_HOST: Final = r"\[(?=[A-Fa-f0-9]*:)[A-Fa-f0-9:]{2,39}\]"
"""The pattern of a registry's IPv6 address: `[2001:db8::1]`."""
LOGIN_NAME: Final = re.compile(
    rf"registry/([A-Za-z0-9]([A-Za-z0-9.-]{{0,250}}[A-Za-z0-9])?|{IPV6_HOST})(:\d{{1,5}})?"
)
LOGIN_CHARACTERS_MAX: Final = 16 * 1024
"""The length of user and password together; some passwords are long tokens."""
SHORT_DIGITS: Final = 12
RECEIVED: Final = "orb-received-"
"""The prefix of the tags of received images; a tag may have 128 characters."""
UNNAMED: Final = "orb.invalid/image"
"""The repository of received images that are in no registry; nothing can be pulled from it."""

_ID: Final = re.compile(r"sha256:[0-9a-f]{64}")
_PIN: Final = re.compile(r"(?:[^\s@]{1,400}@)?sha256:[0-9a-f]{64}")
_OTHER_NAMES: Final = {"index.docker.io": DEFAULT_HOST, "registry-1.docker.io": DEFAULT_HOST}


def is_pin(text: str) -> bool:
    """Whether the text is a pin."""
    return _PIN.fullmatch(text) is not None


def is_identity(pin: str) -> bool:
    """Whether the pin is an engine's image ID, so that no registry has the image."""
    return _ID.fullmatch(pin) is not None


def repository_of(image: str) -> str:
    """The name as written, without tag and digest."""
    name = image.partition("@")[0]
    folder, slash, last = name.rpartition("/")
    return f"{folder}{slash}{last.partition(':')[0]}"


def with_tag(image: str) -> str:
    """The name with the default tag if it has neither tag nor digest."""
    repository = repository_of(image)
    return f"{repository}:latest" if image == repository else image


def digest_in(image: str) -> str:
    """The digest in the name; empty if there is none."""
    return image.partition("@")[2]


def host_of(image: str) -> str:
    """The registry of a name: `docker.io` if it names none."""
    return canonical_host(image.partition("/")[0]) if names_host(image) else DEFAULT_HOST


def names_host(image: str) -> bool:
    """Whether the name includes a registry."""
    first, slash, _ = repository_of(image).partition("/")
    return bool(slash) and ("." in first or ":" in first or first == "localhost")


def canonical_host(host: str) -> str:
    """The canonical name of a registry."""
    return _OTHER_NAMES.get(host.lower(), host.lower())


@lru_cache(maxsize=_NAMES_CACHED)  # reconcilers ask for each replica
def full_name(image: str) -> str:
    """The canonical name of the repository: `nginx` is `docker.io/library/nginx`."""
    repository = repository_of(image)
    host = host_of(image)
    first, slash, rest = repository.partition("/")
    path = rest if slash and canonical_host(first) == host else repository
    if host == DEFAULT_HOST and "/" not in path:
        path = f"library/{path}"
    return f"{host}/{path}"


def is_same_name(one: str, other: str) -> bool:
    """Whether both have the same repository and tag. An engine lists `docker.io/a/b` as `a/b`."""
    ends = {name.removeprefix(repository_of(name)) for name in (one, other)}
    return len(ends) == 1 and full_name(one) == full_name(other)


def platform_of(system: object, arch: object) -> str:
    """The platform of an image, `os/arch`; empty if the image does not name it. As in Docker, it
    then runs on all nodes."""
    return f"{system}/{arch}" if system and arch else ""


def pinned_name(image: str, pin: str) -> str:
    """The reference for an engine: exactly the pinned image, under a readable name.

    Without a pin, the name itself.
    """
    if not pin:
        return image
    if is_identity(pin) or digest_in(image):
        return image if digest_in(image) else pin
    return f"{with_tag(image)}@{pin.partition('@')[2]}"


def received_name(pin: str) -> str:
    """The name of an image that another node has sent: an engine knows a registry's digest only for
    images that it has pulled, and an ID only if it computes the same one."""
    if is_identity(pin):
        return f"{UNNAMED}:{RECEIVED}{pin.rpartition(':')[2]}"
    name, _, digest = pin.partition("@")
    return f"{full_name(name)}:{RECEIVED}{digest.rpartition(':')[2]}"


def registry_pins(image: str, digests: Iterable[str]) -> list[str]:
    """Those of an engine's digests (`name@sha256:…`) that belong to the registry of *image*."""
    wanted = full_name(image)
    return sorted(each for each in digests if is_pin(each) and full_name(each) == wanted)


def short(pin: str) -> str:
    """A shortened pin for display."""
    kind, colon, digits = pin.rpartition("@")[2].partition(":")
    return f"{kind}{colon}{digits[:SHORT_DIGITS]}"


def login_name(host: str) -> str:
    """The name of the secret with the credentials of a registry."""
    return f"{LOGIN_PREFIX}{canonical_host(host)}"


@dataclass(frozen=True, slots=True)
class Login:
    """The credentials for a registry. They never display the password."""

    username: str
    password: str

    def __repr__(self) -> str:
        return f"Login({self.username!r}, ***)"

    @property
    def content(self) -> bytes:
        """The content of the stored secret."""
        return json.dumps({"username": self.username, "password": self.password}).encode()

    def header(self, host: str) -> str:
        """The header for an engine's pull or push request."""
        server = "https://index.docker.io/v1/" if host == DEFAULT_HOST else host
        said = {"username": self.username, "password": self.password, "serveraddress": server}
        return base64.urlsafe_b64encode(json.dumps(said).encode()).decode()


def read_login(content: bytes) -> Login:
    """Parse the credentials in a stored secret. Raises InvalidInput, which never repeats the
    content."""
    wrong = InvalidInput(
        "the stored login for this registry is damaged",
        remedy="store it with `orbctl registry login`",
    )
    if len(content) > LOGIN_CHARACTERS_MAX:
        raise wrong
    try:
        said = json.loads(content)
        name, password = said["username"], said["password"]
    except ValueError, KeyError, TypeError, binascii.Error:
        raise wrong from None
    if not (isinstance(name, str) and isinstance(password, str) and name and password):
        raise wrong
    return Login(name, password)
