"""Turns the steps of `pre_start`, which run before a service in containers of their own, into
jobs."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from orb.manifest.diagnostics import Place, Problems
from orb.manifest.merge import merge_maps
from orb.manifest.nodes import Entry, ListNode, MapNode, Node, Scalar, is_null, text_scalar
from orb.manifest.resources import amounts_in
from orb.manifest.service_keys import OF_CONTAINER, PRE_START
from orb.manifest.values import Values

_IDENTITY: Final = (
    "aliases", "hostname", "ipv4_address", "ipv6_address", "link_local_ips", "mac_address",
)  # fmt: skip
"""Names and addresses of a service, also in its `networks`. A step does not inherit them: it runs
beside the old replicas, and its job would share the names for as long as the app exists."""
_SHARED: Final = (*OF_CONTAINER, "build", "depends_on", "profiles")
"""Settings that a step inherits from its service by default."""
_OF_IMAGE: Final = ("build", "command", "entrypoint")
"""Settings that belong to the image of the service: a step with another image does not inherit
them."""
_STEP: Final = "-pre_start-"
_COMPLETED: Final = "service_completed_successfully"

Entries = Mapping[str, Entry]


def with_jobs(root: MapNode, problems: Problems) -> MapNode:
    """The services with a job for each step of `pre_start`, on which its service depends."""
    section = root.entries.get("services")
    if section is None or not isinstance(section.node, MapNode):
        return root
    found: dict[str, Entry] = {}
    for name, entry in section.node.entries.items():
        node = entry.node
        steps = node.entries.get("pre_start") if isinstance(node, MapNode) else None
        if steps is None or not isinstance(node, MapNode):
            found[name] = entry
            continue
        rest = {key: inner for key, inner in node.entries.items() if key != "pre_start"}
        plain = service = replace(node, entries=rest)
        for number, step in enumerate(Values(problems).items(steps.node, "`pre_start`"), 1):
            job_name = f"{name}{_STEP}{number}"
            found[job_name] = Entry(step.place, _job(service, step, problems))
            service = _with_dependency(plain, job_name, step.place)
            problems.note(step.place, f"this step runs as the job {job_name} before {name}")
        if service is not plain:
            _warn_of_anonymous_volumes(name, plain, problems)
        found[name] = Entry(entry.key_place, service)
    inner = Entry(section.key_place, replace(section.node, entries=found))
    return replace(root, entries={**root.entries, "services": inner})


def is_step_of(job: str, service: str) -> bool:
    """Whether the job is a step of the service."""
    owner, _, number = job.rpartition(_STEP)
    return owner == service and number.isdecimal()


def _warn_of_anonymous_volumes(name: str, service: MapNode, problems: Problems) -> None:
    """In Compose a step writes to those of its service. A job has its own."""
    volumes = service.entries["volumes"].node if "volumes" in service.entries else None
    for item in volumes.items if isinstance(volumes, ListNode) else ():
        if _is_anonymous(item):
            message = f"{name} does not get what its `pre_start` writes to this anonymous volume"
            problems.warn(item.place, message, "If it must, use a named volume.")


def _is_anonymous(volume: Node) -> bool:
    if not isinstance(volume, MapNode):
        return isinstance(volume, Scalar) and ":" not in volume.text
    nodes = {key: entry.node for key, entry in volume.entries.items() if not is_null(entry.node)}
    texts = {key: node.text for key, node in nodes.items() if isinstance(node, Scalar)}
    return not texts.get("source") and texts.get("type", "volume") == "volume"


def _job(service: MapNode, step: Node, problems: Problems) -> MapNode:
    entries = Values(problems).section(step, PRE_START, "a step of `pre_start`")
    if "per_replica" in entries and not _is_false(entries["per_replica"].node):
        message = "`per_replica` is not supported: a step runs once, before the first replica"
        problems.error(
            entries["per_replica"].key_place,
            message,
            "Remove it: Compose supports only `false` too.",
        )
    own = {key: entry for key, entry in entries.items() if key != "per_replica"}
    shared = {key: service.entries[key] for key in _SHARED if key in service.entries}
    if "image" in own:
        for key in _OF_IMAGE:
            shared.pop(key, None)
    if "networks" in shared:
        shared["networks"] = _anonymous_on(shared["networks"])
    if priority := _inside(service.entries, "x-orb").get("priority"):
        shared["x-orb"] = Entry(step.place, MapNode(step.place, {"priority": priority}))
    if _limits_swap({**shared, **own}) and (memory := _memory_limit(service)):
        shared.setdefault("mem_limit", memory)
    base, over = MapNode(step.place, _anonymous(shared)), MapNode(step.place, own)
    job = merge_maps(base, over, ("services", ""), problems)
    return replace(job, entries={**job.entries, "deploy": _once(service, step.place)})


def _anonymous(entries: Entries) -> dict[str, Entry]:
    return {key: entry for key, entry in entries.items() if key not in _IDENTITY}


def _anonymous_on(networks: Entry) -> Entry:
    """The `networks` of a service without its names and addresses there."""
    if not isinstance(networks.node, MapNode):
        return networks
    joined = {
        name: Entry(entry.key_place, replace(entry.node, entries=_anonymous(entry.node.entries)))
        if isinstance(entry.node, MapNode)
        else entry
        for name, entry in networks.node.entries.items()
    }
    return Entry(networks.key_place, replace(networks.node, entries=joined))


def _limits_swap(entries: Entries) -> bool:
    """Whether `memswap_limit` is an amount, which is only valid beside a limit of memory."""
    node = entries["memswap_limit"].node if "memswap_limit" in entries else None
    return isinstance(node, Scalar) and not is_null(node) and node.text not in {"-1", "0"}


def _memory_limit(service: MapNode) -> Entry | None:
    return amounts_in(_inside(service.entries, "deploy"), "limits").get("memory")


def _is_false(node: Node) -> bool:
    return isinstance(node, Scalar) and node.text.lower() in {"false", "no", "off", "n"}


def _once(service: MapNode, place: Place) -> Entry:
    """`deploy` of a step: it runs once, on a node where its service may run."""
    condition = Entry(place, text_scalar(place, "none"))
    policy = MapNode(place, {"condition": condition})
    mode = Entry(place, text_scalar(place, "replicated-job"))
    deploy = {"mode": mode, "restart_policy": Entry(place, policy)}
    placement = _inside(_inside(service.entries, "deploy"), "placement")
    if "constraints" in placement:
        constraints = MapNode(place, {"constraints": placement["constraints"]})
        deploy["placement"] = Entry(place, constraints)
    return Entry(place, MapNode(place, deploy))


def _inside(entries: Entries, key: str) -> Entries:
    node = entries[key].node if key in entries else None
    return node.entries if isinstance(node, MapNode) else {}


def _with_dependency(service: MapNode, job: str, place: Place) -> MapNode:
    """The service with an additional dependency on the job."""
    entry = service.entries.get("depends_on")
    known: Entries = {}
    if entry is not None and isinstance(entry.node, MapNode):
        known = entry.node.entries
    elif entry is not None and isinstance(entry.node, ListNode):
        texts = (item for item in entry.node.items if isinstance(item, Scalar))
        known = {item.text: Entry(item.place, MapNode(item.place)) for item in texts}
    elif entry is not None and not is_null(entry.node):
        return service
    condition = Entry(place, text_scalar(place, _COMPLETED))
    waited = {**known, job: Entry(place, MapNode(place, {"condition": condition}))}
    key_place = place if entry is None else entry.key_place
    depends = Entry(key_place, MapNode(key_place, waited))
    return replace(service, entries={**service.entries, "depends_on": depends})
