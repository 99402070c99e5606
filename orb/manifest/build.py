"""Reads `build` of a service: how its image is built. Only `orbctl` uses it, never a server."""

from collections.abc import Mapping

from orb.contents import FileKind
from orb.manifest.build_spec import (
    DEFAULT_CONTEXT,
    SERVICE_CONTEXT,
    BuildSecret,
    BuildSpec,
    is_fetched,
)
from orb.manifest.context import Context
from orb.manifest.diagnostics import excerpt
from orb.manifest.dotted_names import plain_name
from orb.manifest.kernel import read_ulimits
from orb.manifest.nodes import Entry, ListNode, MapNode, Node, Scalar, is_null, pairs
from orb.manifest.other_keys import BUILD, BUILD_SECRET
from orb.manifest.variables import check_pairs, read_labels

Entries = Mapping[str, Entry]


def read_build(entries: Entries, context: Context) -> BuildSpec | None:
    """The build settings; None if the service has no `build`."""
    if "build" not in entries:
        return None
    entry, values = entries["build"], context.values
    default_platform = context.variables.get("DOCKER_DEFAULT_PLATFORM", "")
    if isinstance(entry.node, Scalar):
        return BuildSpec(
            place=entry.key_place,
            default_platform=default_platform,
            context=_context(values.text(entry.node, "`build`") or DEFAULT_CONTEXT, context),
        )
    keys = values.section(entry.node, BUILD, "`build`")

    def text(key: str) -> str:
        return values.optional(keys, key, values.text) or ""

    def words(key: str) -> tuple[str, ...]:
        found = values.texts(keys[key].node, f"`{key}`") if key in keys else []
        return tuple(word for word, _ in found)

    if "dockerfile" in keys and "dockerfile_inline" in keys:
        place = keys["dockerfile_inline"].key_place
        context.problems.error(place, "`build` has two Dockerfiles", "Keep one of them.")
    return BuildSpec(
        place=entry.key_place,
        context=_context(text("context") or DEFAULT_CONTEXT, context),
        dockerfile=text("dockerfile"),
        dockerfile_inline=text("dockerfile_inline"),
        args=_args(keys, context),
        arg_variables=_arg_variables(keys, context),
        target=text("target"),
        labels=read_labels(keys.get("labels"), None, context),
        cache_from=words("cache_from"),
        cache_to=words("cache_to"),
        network=text("network"),
        shm_size_bytes=values.optional(keys, "shm_size", values.size_bytes) or 0,
        platforms=_platforms(keys, words("platforms"), context),
        default_platform=default_platform,
        secrets=_secrets(keys, context),
        ssh=tuple(_ssh_key(word, context) for word in _named(keys, "ssh", context)),
        extra_hosts=_hosts(keys, context),
        additional_contexts=_contexts(keys, context),
        ulimits=read_ulimits(keys, context),
        tags=words("tags"),
        entitlements=words("entitlements"),
        provenance=text("provenance"),
        sbom=text("sbom"),
        no_cache=values.optional(keys, "no_cache", values.boolean) or False,
        pull=values.optional(keys, "pull", values.boolean) or False,
    )


def image_name(app: str, service: str) -> str:
    """Compose's default name for the image of a service that is built."""
    return f"{app}-{service}".lower()


def _context(text: str, context: Context) -> str:
    return text if is_fetched(text) else str(context.path(text))


def _args(keys: Entries, context: Context) -> Mapping[str, str]:
    """Build arguments by name; one without a value comes from the environment of `orbctl`, or is
    omitted."""
    if "args" not in keys:
        return {}
    found: dict[str, str] = {}
    check_pairs(keys["args"].node, "`args`", context)
    for name, _, value in pairs(keys["args"].node):
        if not is_null(value):
            found[name] = context.values.text(value, f"the argument {excerpt(name)}") or ""
        elif name in context.variables:
            found[name] = context.variables[name]
    return found


def _arg_variables(keys: Entries, context: Context) -> Mapping[str, set[str]]:
    return {
        name: {name} if is_null(value) else context.named.get(value.place, set())
        for name, _, value in (pairs(keys["args"].node) if "args" in keys else ())
    }


def _platforms(keys: Entries, asked: tuple[str, ...], context: Context) -> tuple[str, ...]:
    if len(asked) > 1:
        context.problems.warn(
            keys["platforms"].key_place,
            f"it is built only for {asked[0]}: nodes cannot copy images for several platforms",
            "Name one, or build it elsewhere and push it to a registry.",
        )
    return asked[:1]


def _secrets(keys: Entries, context: Context) -> tuple[BuildSecret, ...]:
    if "secrets" not in keys:
        return ()
    items = context.values.items(keys["secrets"].node, "`secrets` of `build`")
    read = [_secret(item, context) for item in items]
    return tuple(secret for secret in read if secret is not None)


def _secret(item: Node, context: Context) -> BuildSecret | None:
    values = context.values
    target = None
    if isinstance(item, MapNode):
        parts = values.section(item, BUILD_SECRET, "a secret of `build`")
        source = values.optional(parts, "source", values.text)
        target = values.optional(parts, "target", values.text)
    else:
        source = values.text(item, "a secret of `build`")
    declared = context.given.declared.get((FileKind.SECRET, source or ""))
    if source is None or declared is None:
        what = f"the secret {excerpt(source or '')} is not declared"
        context.problems.error(item.place, what, "Declare it at the top level: `secrets`.")
        return None
    name = target or source
    path = values.optional(declared.entries, "file", values.text)
    variable = values.optional(declared.entries, "environment", values.text)
    if path:
        return BuildSecret(name=name, source=source, path=str(context.path(path)))
    if variable:
        place = declared.entries["environment"].node.place
        value = context.scopes.get(place, context.variables).get(variable)
        return BuildSecret(name=name, source=source, variable=variable, value=value)
    what = f"the secret {excerpt(source)} is not on this machine: a build cannot read it"
    context.problems.warn(item.place, what, "Give it a `file` or `environment`.")
    return None


def _named(keys: Entries, key: str, context: Context, *, lists: bool = False) -> tuple[str, ...]:
    """A list of words, or a map, whose entries become `name=value`; with *lists* also
    `name=value,value`."""
    if key not in keys:
        return ()
    node = keys[key].node
    if not isinstance(node, MapNode):
        return tuple(text for text, _ in context.values.texts(node, f"`{key}`"))
    found = []
    for name, _, value in pairs(node):
        items = value.items if lists and isinstance(value, ListNode) else (value,)
        texts = (context.values.text(item, f"`{name}`") for item in items if not is_null(item))
        text = ",".join(filter(None, texts))
        found.append(f"{name}={text}" if text else name)
    return tuple(found)


def _ssh_key(word: str, context: Context) -> str:
    """`name`, or `name=path,path` with absolute paths."""
    name, _, paths = word.partition("=")
    whole = ",".join(str(context.path(path)) for path in paths.split(",") if path)
    return f"{name}={whole}" if whole else name


def _hosts(keys: Entries, context: Context) -> tuple[str, ...]:
    """`name=address` for each address, in any notation."""
    found = []
    for word in _named(keys, "extra_hosts", context, lists=True):
        name, _, addresses = word.partition("=" if "=" in word else ":")
        found += [f"{name}={address.strip(' []')}" for address in addresses.split(",")]
    return tuple(found)


def _contexts(keys: Entries, context: Context) -> Mapping[str, str]:
    found = {}
    for word in _named(keys, "additional_contexts", context):
        name, _, where = word.partition("=")
        is_service = where.startswith(SERVICE_CONTEXT)
        found[name] = plain_name(where) if is_service else _context(where, context)
    return found
