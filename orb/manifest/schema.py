"""The JSON Schema (draft 2020-12) of a manifest, for editors, generated from the loader's tables
and shapes.

It covers every key, and every value of `x-orb` and of the short form's own keys. All values that it
accepts there are valid. It is stricter where a schema cannot express a rule: it accepts `90m`, but
not `1s1h`, which the loader accepts too.
"""

from collections.abc import Mapping
from typing import Final, assert_never

from orb.manifest import x_orb_shapes
from orb.manifest.keys import Key, Support
from orb.manifest.other_keys import SHORT_FORM, TOP
from orb.manifest.service_keys import SERVICE
from orb.manifest.shapes import (
    TEXT_CHARACTERS_MAX,
    Count,
    Duration,
    Each,
    Either,
    Field,
    Fields,
    Flag,
    Named,
    Percent,
    Shape,
    Size,
    Text,
    Word,
)
from orb.manifest.tables import EVERY, SECTIONS

DIALECT: Final = "https://json-schema.org/draft/2020-12/schema"
BYTES_WRITTEN_MAX: Final = 2**53 - 1
"""The largest integer that all JSON parsers represent exactly."""

Schema = Mapping[str, object]

_END: Final = r"$(?!\n)"
"""The end of the text, also in Python."""
_PERCENTAGE: Final = r"^(100(\.0{1,6})?|[0-9]{1,2}(\.[0-9]{1,6})?)%"
_WHOLE_PARTS: Final = "".join(
    f"([0-9]{{1,{digits}}}{unit})?" for digits, unit in ((2, "d"), (3, "h"), (5, "m"))
)
_LENGTH: Final = (
    r"^(?=.)([0-2]?[0-9]?[0-9]d|"
    + _WHOLE_PARTS
    + r"([0-9]{1,7}(\.[0-9]{1,3})?s)?([0-9]{1,7}ms)?|[0-9]{1,3}(\.[0-9]{1,3})?[mh]|0)"
)
_AMOUNT: Final = (
    r"^([0-9]{1,9}(\.[0-9]{1,3})? ?([kKmMgG]([iI]?[bB])?|[bB])|"
    r"[0-9]{1,3}(\.[0-9]{1,3})? ?[tT]([iI]?[bB])?|[0-9]{1,15})"
)
_VARIABLE: Final[Schema] = {"type": "string", "pattern": r"\$"}
_FOREIGN: Final = "^x-"
_NOTHING_ELSE: Final[Schema] = {
    "patternProperties": {_FOREIGN: True},
    "additionalProperties": False,
}


def schema() -> Schema:
    """The complete schema."""
    is_short = {"anyOf": [{"required": [name]} for name in _only_short()]}
    return {
        "$schema": DIALECT,
        "title": "Orb manifest",
        "description": "A Compose file, with what only Orb knows in x-orb; or the short form.",
        "type": "object",
        "if": {"required": ["services"]},
        "then": _at(()),
        "else": {"if": is_short, "then": _ref("short"), "else": _at(())},
        "$defs": {
            "variable": {
                "description": "Text with variables in it: `${NAME:-default}`",
                **_VARIABLE,
            },
            "short": _short(),
            **{_name(section.path): _section(section.path) for section in SECTIONS},
        },
    }


_X_ORB: Final[Mapping[tuple[str, ...], Fields]] = {
    ("services", EVERY, "x-orb"): x_orb_shapes.SERVICE,
    ("volumes", EVERY, "x-orb"): x_orb_shapes.VOLUME,
    ("x-orb",): x_orb_shapes.TOP,
}
_TABLES: Final = {section.path: section.table for section in SECTIONS}


def _name(path: tuple[str, ...]) -> str:
    return ".".join(path) or "file"


def _ref(name: str) -> Schema:
    return {"$ref": f"#/$defs/{name}"}


def _at(path: tuple[str, ...]) -> Schema:
    return _ref(_name(path))


def _section(path: tuple[str, ...]) -> Schema:
    """The map at a path: its keys, and the schemas of their values, as in Compose."""
    if path in _X_ORB:
        return shape_schema(_X_ORB[path], can_be_off=True)
    return {
        "properties": {key.name: _key(key, (*path, key.name)) for key in _TABLES[path].values()},
        **_NOTHING_ELSE,
    }


def _key(key: Key, path: tuple[str, ...]) -> Schema:
    found: dict[str, object] = {"description": _description(key)}
    if key.support is Support.REFUSED:
        found["deprecated"] = True
    if path in _TABLES:
        found |= _at(path)
    if (inner := (*path, EVERY)) in _TABLES:
        found |= {"items": _at(inner), "additionalProperties": _at(inner)}
        found["patternProperties"] = {_FOREIGN: True}
    return found


def _description(key: Key) -> str:
    word = "" if key.support is Support.HONOURED else f" ({key.support.label})"
    return f"{key.says[:1].upper()}{key.says[1:]}{word}. {key.remedy}".strip()


def _only_short() -> list[str]:
    """The top-level keys that only the short form has."""
    return [name for name in {**SHORT_FORM, **SERVICE} if name in SHORT_FORM or name not in TOP]


def _short() -> Schema:
    """The short form: the keys of a service, those of a file that are not also keys of a service,
    and its own."""
    service = {name: _ref(f"{_name(('services', EVERY))}/properties/{name}") for name in SERVICE}
    both = {name: True for name in SERVICE if name in TOP and name != "x-orb"}
    file = {name: _ref(f"{_name(())}/properties/{name}") for name in ("name", "version")}
    own = {
        name: {
            "description": _description(key),
            **shape_schema(x_orb_shapes.SHORT_FORM.fields[name].shape),
        }
        for name, key in SHORT_FORM.items()
    }
    return {"properties": {**service, **both, **file, **own}, **_NOTHING_ELSE}


# ---- shapes -------------------------------------------------------------------------------------


def shape_schema(shape: Shape, *, can_be_off: bool = False) -> Schema:
    """The schema of a shape; with *can_be_off* each key may be `false`, which removes it."""
    match shape:
        case Fields():
            return _fields(shape, can_be_off=can_be_off)
        case Named():
            return {"type": "object", "additionalProperties": shape_schema(shape.value)}
        case Each():
            item = shape_schema(shape.item)
            items: Schema = {"type": "array", "items": item}
            return {"anyOf": [items, item]} if shape.or_one else items
        case Either():
            return {"anyOf": [shape_schema(shape.special), shape_schema(shape.other)]}
        case _:
            return {"anyOf": [_scalar(shape), {"$ref": "#/$defs/variable"}]}


def _fields(shape: Fields, *, can_be_off: bool) -> Schema:
    found: dict[str, object] = {
        "type": "object",
        "properties": {
            name: _field(field, can_be_off=can_be_off) for name, field in shape.fields.items()
        },
        "additionalProperties": False,
    }
    if shape.required:
        found["required"] = list(shape.required)
    return found


def _field(field: Field, *, can_be_off: bool) -> Schema:
    inner = shape_schema(field.shape)
    if can_be_off and not isinstance(field.shape, Flag):
        inner = {"anyOf": [inner, {"const": False}]}
    return {"description": f"{field.says[:1].upper()}{field.says[1:]}.", **inner}


def _scalar(shape: Text | Flag | Duration | Size | Count | Percent | Word) -> Schema:
    match shape:
        case Text():
            pattern: Schema = {"pattern": f"^({shape.pattern}){_END}"} if shape.pattern else {}
            return {"type": "string", "maxLength": TEXT_CHARACTERS_MAX, **pattern, **_like(shape)}
        case Flag():
            return {"type": "boolean"}
        case Duration():
            return {"type": "string", "pattern": _LENGTH + _END, "examples": ["1m30s"]}
        case Size():
            text = {"type": "string", "pattern": _AMOUNT + _END, "examples": ["20G"]}
            number = {"type": "integer", "minimum": 0, "maximum": BYTES_WRITTEN_MAX}
            return {"anyOf": [text, number]}
        case Count():
            return {"type": "integer", "minimum": shape.least, "maximum": shape.most}
        case Percent():
            return {"type": "string", "pattern": _PERCENTAGE + _END, "examples": ["50%"]}
        case Word():
            return {"enum": list(shape.words)}
        case _:
            assert_never(shape)


def _like(shape: Text) -> Schema:
    return {"examples": [shape.example]} if shape.example else {}
