"""The records in the tables of keys, from which the loader and docs/compose.md are made."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum


class Support(StrEnum):
    """How a key is treated."""

    HONOURED = "honoured"
    PARTLY = "partly"
    """Some of its values have an effect; the others are reported at their place."""
    HARMLESS = "harmless"
    """It has no meaning in a cluster, so it is ignored silently."""
    IGNORED = "ignored"
    """It has no effect, and a warning explains the consequence."""
    REFUSED = "refused"
    """The app would behave differently without it, so the manifest is refused."""

    @property
    def label(self) -> str:
        """The word for people. The values stay as they were released."""
        return {Support.HONOURED: "supported", Support.HARMLESS: "not needed"}.get(self, self.value)


@dataclass(frozen=True, slots=True)
class Key:
    """A key: its meaning, or the consequence of its being ignored."""

    name: str
    support: Support
    says: str
    remedy: str = ""


Table = Mapping[str, Key]


def honoured(name: str, says: str) -> Key:
    """A key with its full effect."""
    return Key(name, Support.HONOURED, says)


def partly(name: str, says: str) -> Key:
    """A key of which some values have an effect."""
    return Key(name, Support.PARTLY, says)


def harmless(name: str, says: str) -> Key:
    """A key without any meaning here."""
    return Key(name, Support.HARMLESS, says)


def ignored(name: str, consequence: str, remedy: str = "") -> Key:
    """A key without effect."""
    return Key(name, Support.IGNORED, consequence, remedy)


def refused(name: str, why: str, remedy: str = "") -> Key:
    """A key that cannot be supported yet and must not be ignored."""
    return Key(name, Support.REFUSED, why, remedy)


def table(*keys: Key) -> Table:
    """Keys by name."""
    return {key.name: key for key in keys}
