"""Builds the AppSpec from the merged tree of the whole manifest."""

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from orb.data_folders import database_volumes, runs_database
from orb.errors import InvalidInput
from orb.manifest import x_orb_shapes
from orb.manifest.container_hostname import warn_of_called_host_names
from orb.manifest.context import Context
from orb.manifest.deploy import with_safe_order
from orb.manifest.diagnostics import Place, Problems, did_you_mean, excerpt
from orb.manifest.doubled_databases import warn_of_doubled_databases
from orb.manifest.engine_folders import warn_of_missed_volumes
from orb.manifest.grants import read_declared
from orb.manifest.interpolate import Substitution
from orb.manifest.mounts import written_paths
from orb.manifest.networks import read_external, read_network_specs, with_links
from orb.manifest.nodes import Entry, MapNode, Node, Scalar, is_null, looks_like_service
from orb.manifest.other_keys import (
    TOP,
    VOLUME,
    X_ORB_VOLUME,
)
from orb.manifest.own_names import warn_of_own_names
from orb.manifest.relations import completions, links_in
from orb.manifest.relative_paths import has_bound_device
from orb.manifest.service import read_service
from orb.manifest.service_keys import SERVICE
from orb.manifest.service_volumes import with_own_volumes
from orb.manifest.shared_namespaces import with_others
from orb.manifest.top_x_orb import read_top_x_orb
from orb.manifest.unseen_databases import warn_of_unseen_databases
from orb.manifest.unshared_files import warn_of_unshared_files
from orb.manifest.variables import read_labels
from orb.manifest.x_orb import read_block
from orb.sidecars import inside_of, outnumbered_by, owners_of, why_confining, why_own_number
from orb.spec import (
    IDLE_RESERVATION,
    NAME_LENGTH_MAX,
    REPLICAS_MAX,
    AppSpec,
    Protocol,
    ServiceSpec,
    VolumeSpec,
)
from orb.volumes import own_data

ALL_PROFILES: Final = "*"
_NOT_IN_A_NAME: Final = re.compile(r"[^a-z0-9_-]+")

Entries = Mapping[str, Entry]


def read_app(name: str, root: Node, profiles: Iterable[str], context: Context) -> AppSpec:
    """The spec of an app; errors are added to the problems of the run."""
    context.mark(root.place)
    entries = context.values.section(root, TOP, "a manifest")
    context.mark(entries["name"].node.place if "name" in entries else root.place, "name")
    volumes = _volumes(entries, context)
    context.app = name
    context.volumes = {volume.name: volume for volume in volumes}
    context.networks = read_network_specs(entries, context)
    read_declared(entries, context)
    unselected = read_top_x_orb(entries.get("x-orb"), context)
    services = _services(root, entries, frozenset(profiles), context)
    warn_of_called_host_names(AppSpec(name=name, services=services), context)
    warn_of_own_names(services, context)
    warn_of_unshared_files(services, context)
    warn_of_missed_volumes(services, context)
    warn_of_unseen_databases(services, context)
    warn_of_doubled_databases(AppSpec(name=name, services=services), context)
    selected = {one.name for one in services}
    for other, place in unselected.items():
        if other not in selected:
            context.disabled.setdefault(other, place)
    return AppSpec(
        name=name,
        services=services,
        volumes=tuple(sorted(context.volumes.values(), key=lambda volume: volume.name)),
        configs=context.given.configs(),
        secrets=context.given.secrets(),
    )


def _services(
    root: Node, entries: Entries, profiles: frozenset[str], context: Context
) -> tuple[ServiceSpec, ...]:
    named = _service_entries(root, entries, context)
    if named is None:
        return ()
    context.awaited |= frozenset(completions(entry.node for entry in named.values()))
    context.written = frozenset(written_paths((entry.node for entry in named.values()), context))
    found = []
    for name, entry in named.items():
        if name.startswith("x-") and name not in SERVICE and not looks_like_service(entry.node):
            continue
        context.mark(entry.key_place, "services", name)
        if _is_wanted(name, entry.node, profiles, context):
            found.append(read_service(name, entry.node, context))
        else:
            context.disabled[name] = entry.key_place
            context.unselected_links[name] = links_in(entry.node)
    if not found and not context.problems.has_errors:
        remedy = "Enable a profile with --profile, or remove `profiles`."
        context.problems.error(root.place, "no service is left to run", remedy)
    services = with_own_volumes(sorted(found, key=lambda service: service.name), context)
    services = with_others(with_links(services, context.links, context), context)
    return tuple(with_safe_order(service, context) for service in services)


def _service_entries(root: Node, entries: Entries, context: Context) -> Entries | None:
    """The entries under `services`; None, with an error, if there are none."""
    if "services" not in entries:
        if (empty := getattr(root, "entries", {}).get("services")) is not None:
            remedy = "Indent each service under it."
            context.problems.error(empty.key_place, "`services` is empty", remedy)
            return None
        remedy = "Write `services:`, or the short form: `application: web`, `image: web:1`."
        context.problems.error(root.place, "the manifest has no services", remedy)
        return None
    context.mark(entries["services"].key_place, "services")
    named = context.values.entries(entries["services"].node, "`services`")
    beside = [name for name, entry in named.items() if name in SERVICE and not _is_map(entry)]
    for name in beside:
        message = f"`{name}` is a key of a service but is at the level of the services"
        remedy = "Indent it under the service that it belongs to."
        context.problems.error(named[name].key_place, message, remedy)
    if beside:  # further errors would only follow from that
        return {name: entry for name, entry in named.items() if looks_like_service(entry.node)}
    return named


def _is_map(entry: Entry) -> bool:
    return isinstance(entry.node, MapNode)


def _is_wanted(name: str, node: Node, profiles: frozenset[str], context: Context) -> bool:
    entry = getattr(node, "entries", {}).get("profiles")
    if entry is None or is_null(entry.node):
        return True
    named = {text for text, _ in context.values.texts(entry.node, "`profiles`")}
    context.profiles[name] = tuple(sorted(named))
    enabled = profiles or {""}  # `profiles: ["${WITHOUT_DB:+never}"]`: as in Compose
    return not named or ALL_PROFILES in profiles or bool(named & enabled)


def _volumes(entries: Entries, context: Context) -> tuple[VolumeSpec, ...]:
    if "volumes" not in entries:
        return ()
    context.mark(entries["volumes"].key_place, "volumes")
    found = []
    for name, entry in context.values.entries(entries["volumes"].node, "`volumes`").items():
        context.mark(entry.key_place, "volumes", name)
        found.append(_volume(name, entry.node, context))
    return tuple(sorted(found, key=lambda volume: volume.name))


def _volume(name: str, node: Node, context: Context) -> VolumeSpec:
    values = context.values
    if is_null(node):
        return VolumeSpec(name=name)
    entries = values.section(node, VOLUME, f"the volume {excerpt(name)}")
    if "x-orb" in entries:
        read_block(
            entries["x-orb"], X_ORB_VOLUME, x_orb_shapes.VOLUME, "`x-orb` of a volume", context
        )
    external, old_name = read_external(entries, context)
    driver = values.optional(entries, "driver", values.text) or ""
    outside = old_name or values.optional(entries, "name", values.text) or ""
    options = read_labels(entries.get("driver_opts"), None, context)
    if isinstance(node, MapNode) and has_bound_device(node):
        options["device"] = str(context.path(options["device"]))
    return VolumeSpec(
        name=name,
        external=external,
        labels=read_labels(entries.get("labels"), None, context),
        outside_name=outside,
        driver="" if driver == "local" else driver,
        driver_opts=options,
    )


def check_dependencies(app: AppSpec, context: Context) -> AppSpec:
    """The app without dependencies on missing services; missing required ones are reported."""
    names = {service.name for service in app.services}
    services = []
    for service in app.services:
        kept = tuple(each for each in service.depends_on if each.service in names)
        for dependency in service.depends_on:
            if dependency.required and dependency.service not in names:
                _refuse_missing_dependency(service.name, dependency.service, names, context)
        services.append(replace(service, depends_on=kept))
    return replace(app, services=tuple(services))


def _refuse_missing_dependency(service: str, other: str, names: set[str], context: Context) -> None:
    place = context.place(("services", service, "depends_on", other))
    if other in context.disabled:
        message = f"{service} depends on {excerpt(other)}, whose profiles are not enabled"
        context.problems.error(place, message, "Enable its profile with --profile.")
    else:
        message = f"{service} depends on {excerpt(other)}, which is not a service here"
        context.problems.error(place, message, did_you_mean(other, names))


def note_own_data(app: AppSpec, context: Context) -> None:
    """Note where replicas of a service write to different volumes or folders of one name."""
    for service in (one for one in app.services if not one.is_job):
        place, are_several = context.place(("services", service.name)), _most_replicas(service) > 1
        if are_several and (said := own_data(service)):
            context.problems.note(place, said)
        elif (are_several or service.is_global) and _has_local_database(service):
            said = f"{service.name} has other data on each node, and its name leads to any of them"
            remedy = "Run a single replica, unless the database replicates its data itself."
            context.problems.note(place, said, remedy)


def _has_local_database(service: ServiceSpec) -> bool:
    task = service.task
    return runs_database(task) or any(one.is_local for one in database_volumes(task))


def _most_replicas(service: ServiceSpec) -> int:
    autoscale = service.autoscale
    return service.replicas if autoscale is None else autoscale.bounded(REPLICAS_MAX)


def _first_replicas(service: ServiceSpec) -> int:
    autoscale = service.autoscale
    return service.replicas if autoscale is None else autoscale.bounded(service.replicas)


def warn_of_missing_sidecars(app: AppSpec, context: Context) -> None:
    """Warn where autoscaling can give a service more replicas than its sidecar has."""
    owners = owners_of(app.services)
    most = {one.name: _most_replicas(one) for one in app.services if one.autoscale}
    most |= {name: most[owner] for name, owner in owners.items()}
    for sidecar in app.services:
        if (
            sidecar.is_job
            or sidecar.is_global
            or sidecar.name in owners
            or not _most_replicas(sidecar)
        ):
            continue
        least = max(1, sidecar.autoscale.bounded(0)) if sidecar.autoscale else sidecar.replicas
        for name, key in inside_of(sidecar):
            if most.get(name, 0) > least:
                message = f"replicas that autoscaling adds to {name} may run without {sidecar.name}"
                why = why_own_number(sidecar) or "it joins several services"
                remedy = (
                    f"It keeps its number because {why}. If each replica needs it, change that, "
                    "or give both the same fixed number of replicas."
                )
                place = context.place(("services", sidecar.name, key))
                context.problems.warn(place, message, remedy)


def warn_of_surplus_sidecars(app: AppSpec, context: Context) -> None:
    """Warn of sidecars with data that have more replicas than their service."""
    services = {one.name: replace(one, replicas=_first_replicas(one)) for one in app.services}
    for sidecar in services.values():
        for name in outnumbered_by(sidecar, services):
            message = f"{sidecar.name} has a volume and more replicas than {name}"
            remedy = "Give both the same number, or those with data on another node can stay down."
            context.problems.warn(context.place(("services", sidecar.name)), message, remedy)


def note_confining_sidecars(app: AppSpec, context: Context) -> None:
    """Note sidecars that limit the nodes of all replicas that autoscaling adds."""
    services = {one.name: one for one in app.services}
    for name, owner in owners_of(app.services).items():
        why = why_confining(services[name], services)
        if why and _most_replicas(services[owner]) > 1:
            said = f"all replicas of {owner} run only where its sidecar {name} can, which {why}"
            context.problems.note(context.place(("services", name)), said)


def warn_of_shared_addresses(app: AppSpec, context: Context) -> None:
    """Warn of services with the same fixed address in a network: only one of them can start on a
    node."""
    owners: dict[tuple[str, str], str] = {}
    for service in app.services:
        for endpoint in () if service.is_job else service.task.container.networking.endpoints:
            for address in filter(None, (endpoint.ipv4_address, endpoint.ipv6_address)):
                owner = owners.setdefault((endpoint.network, address), service.name)
                if owner != service.name:
                    steps = ("services", service.name, "networks", endpoint.network)
                    message = f"{owner} and {service.name} have the same address {address}"
                    remedy = "Only one of them can run on a node: change one address."
                    context.problems.warn(context.place(steps), message, remedy)


def warn_of_unreachable(app: AppSpec, context: Context) -> None:
    """Warn of an `ingress` that leads to a service without a network or a TCP port."""
    for service in app.services:
        is_udp = {port.protocol for port in service.task.ports} == {Protocol.UDP}
        if service.ingress and service.task.container.networking.mode == "none":
            place = context.place(("services", service.name, "x-orb", "ingress"))
            message = f"requests do not reach {service.name}: it has an `ingress`, but no network"
            context.problems.warn(place, message, "Remove `network_mode: none`, or the `ingress`.")
        elif is_udp and not all(rule.port for rule in service.ingress):
            place = context.place(("services", service.name, "x-orb", "ingress"))
            why = "its `ingress` has no `port`, and all its ports are UDP"
            message = f"requests do not reach {service.name}: {why}"
            context.problems.warn(place, message, "Write the TCP `port` in the `ingress`.")


def note_defaults(app: AppSpec, context: Context) -> None:
    """Note each default that the manifest does not mention, once."""
    unsaid = [s.name for s in app.services if s.task.reservations == IDLE_RESERVATION]
    if unsaid:
        cpus, memory = IDLE_RESERVATION.milli_cpus / 1000, IDLE_RESERVATION.memory_bytes
        shown = ", ".join(unsaid[:5]) + (f" and {len(unsaid) - 5} more" if unsaid[5:] else "")
        context.problems.note(
            context.place(("services",)),
            f"each replica of {shown} reserves {cpus:g} CPU and {memory >> 20}M",
            "Change this under `deploy.resources.reservations`.",
        )


def written_name(
    documents: Sequence[MapNode], variables: Mapping[str, str], problems: Problems
) -> str:
    """The name of the app in the last file that has one; empty if none has.

    A name that variables leave empty is an error: the app that is named after the folder may be
    production. COMPOSE_PROJECT_NAME stands for that name anyway.
    """
    for document in reversed(documents):
        for key in ("name", "application"):
            entry = document.entries.get(key)
            if entry and isinstance(entry.node, Scalar) and entry.node.value not in {None, ""}:
                substitution = Substitution(variables)
                try:
                    found = substitution.text(entry.node.text, entry.node.place)
                except InvalidInput:
                    # It is reported when variables are inserted into the whole file.
                    return entry.node.text
                if not found and "COMPOSE_PROJECT_NAME" not in substitution.blank:
                    message = f"`{key}` is empty once its variables are inserted"
                    remedy = "Set them, or write a default: `${APP:-shop}`."
                    problems.error(entry.node.place, message, remedy)
                if key == "name":
                    warn_if_cut(found, entry.node.place, problems)
                return (as_name(found) if key == "name" else "") or found
    return ""


def as_name(text: str) -> str:
    """The project name that Compose derives from any text: `My_App.v2` becomes my_appv2; may be
    empty."""
    return _whole_name(text)[:NAME_LENGTH_MAX]


def _whole_name(text: str) -> str:
    return _NOT_IN_A_NAME.sub("", text.lower()).lstrip("-_")


def is_cut(text: str) -> bool:
    """Whether `as_name` drops the end of the text."""
    return _whole_name(text) != as_name(text)


def warn_if_cut(text: str, place: Place, problems: Problems) -> None:
    """Warn if `as_name` cuts the text. It is no error: apps run under such names."""
    if is_cut(text):
        message = (
            f"the name of the app is cut to {NAME_LENGTH_MAX} characters: all names that begin "
            "with these are one app"
        )
        problems.warn(place, message, "Put what differs first. A new name is a new app.")


def name_of_folder(folder: Path) -> str:
    """The project name that Compose derives from a folder, also from `..`; may be empty."""
    return as_name(Path(os.path.normpath(folder.absolute())).name)
