"""Makes modules importable by their former paths.

Programs outside of this repository import them, and may replace their contents. So a former path
gives the same module object. Add a line to MOVED when you move a module.
"""

import importlib
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import TYPE_CHECKING, Final, cast

if TYPE_CHECKING:
    from importlib.abc import Loader

SIMULATION: Final = ("controlplane.sim", "tests.simulation")
"""The former and the present package. It exists only in a checkout."""
MOVED: Final = {
    "agent.fitting": "agent.task_reports",
    "agent.forwarding": "",
    "agent.forwarding.forwarding": "agent.log_forwarding",
    "agent.forwarding.tail": "agent.log_tail",
    "agent.hints": "agent.task_reports",
    "agent.image_ledger": "agent.image_cleanup",
    "agent.lasting": "agent.restarts",
    "agent.left_behind": "agent.previous_runtime",
    "agent.mesh.balance": "agent.mesh.table",
    "agent.mesh.card": "agent.mesh.routes",
    "agent.mesh.kernel": "agent.mesh.requirements",
    "agent.mesh.lost": "agent.mesh.connections",
    "agent.mesh.obstacles": "agent.mesh.requirements",
    "agent.mesh.rules": "agent.mesh.firewall",
    "agent.mesh.sole": "agent.mesh.ownership",
    "agent.mesh.stale": "agent.mesh.connections",
    "agent.mesh.traces": "agent.mesh.ownership",
    "agent.mesh.ways": "agent.mesh.routes",
    "agent.metrics.counts": "agent.metrics.groups",
    "agent.metrics.disks": "agent.metrics.node",
    "agent.metrics.newest": "agent.metrics.gauge",
    "agent.metrics.processes": "agent.metrics.tasks",
    "agent.network.checked": "agent.network.route_table",
    "agent.network.circles": "agent.network.problems",
    "agent.network.haproxy": "agent.network.proxy.haproxy",
    "agent.network.haproxy_busy": "agent.network.proxy.busy_servers",
    "agent.network.haproxy_config": "agent.network.proxy.config",
    "agent.network.haproxy_entrance": "agent.network.proxy.entrance",
    "agent.network.haproxy_former": "agent.network.proxy.former_workers",
    "agent.network.haproxy_forwarded": "agent.network.proxy.forwarded_headers",
    "agent.network.haproxy_half_closed": "agent.network.proxy.half_closed",
    "agent.network.haproxy_hold": "agent.network.proxy.held_requests",
    "agent.network.haproxy_lists": "agent.network.proxy.lists",
    "agent.network.haproxy_process": "agent.network.proxy.process",
    "agent.network.haproxy_sniffing": "agent.network.proxy.protocol_detection",
    "agent.network.haproxy_socket": "agent.network.proxy.socket",
    "agent.network.haproxy_sticky": "agent.network.proxy.sticky_sessions",
    "agent.network.held_sockets": "agent.network.proxy.held_sockets",
    "agent.network.intake": "agent.network.route_table",
    "agent.network.lacking": "agent.network.problems",
    "agent.network.leaving": "agent.network.setup",
    "agent.network.left_proxies": "agent.network.proxy.left_proxies",
    "agent.network.making": "agent.network.setup",
    "agent.network.mesh_store": "agent.network.store",
    "agent.network.mesh_table": "agent.network.mesh_plan",
    "agent.network.own_address": "agent.network.addresses",
    "agent.network.plan": "agent.network.proxy.changes",
    "agent.network.routes_store": "agent.network.store",
    "agent.network.waiting": "agent.network.proxy.held_requests",
    "agent.network.way_in": "agent.network.service_firewall",
    "agent.runtime.docker": "agent.runtime.containers.runtime",
    "agent.runtime.docker_attach": "agent.runtime.containers.attachments",
    "agent.runtime.docker_callers": "agent.runtime.containers.tasks",
    "agent.runtime.docker_container": "agent.runtime.containers.body",
    "agent.runtime.docker_engine": "agent.runtime.containers.engine",
    "agent.runtime.docker_files": "agent.runtime.containers.mounts",
    "agent.runtime.docker_health": "agent.runtime.containers.health",
    "agent.runtime.docker_hooks": "agent.runtime.containers.hooks",
    "agent.runtime.docker_host": "agent.runtime.containers.host_config",
    "agent.runtime.docker_images": "agent.runtime.containers.images",
    "agent.runtime.docker_joins": "agent.runtime.containers.joined",
    "agent.runtime.docker_lines": "agent.runtime.containers.logs",
    "agent.runtime.docker_logs": "agent.runtime.containers.logs",
    "agent.runtime.docker_mounts": "agent.runtime.containers.mounts",
    "agent.runtime.docker_nameless": "agent.runtime.containers.anonymous_volumes",
    "agent.runtime.docker_network": "agent.runtime.containers.networks",
    "agent.runtime.docker_openings": "agent.runtime.containers.open_ports",
    "agent.runtime.docker_orphans": "agent.runtime.containers.observed",
    "agent.runtime.docker_parts": "agent.runtime.containers.segments",
    "agent.runtime.docker_ports": "agent.runtime.containers.host_config",
    "agent.runtime.docker_rules": "agent.runtime.containers.firewall_rules",
    "agent.runtime.docker_seen": "agent.runtime.containers.observed",
    "agent.runtime.docker_stopping": "agent.runtime.containers.hooks",
    "agent.runtime.docker_streams": "agent.runtime.containers.streams",
    "agent.runtime.docker_subnets": "agent.runtime.containers.subnets",
    "agent.runtime.docker_tasks": "agent.runtime.containers.tasks",
    "agent.runtime.docker_versions": "agent.runtime.containers.engine",
    "agent.runtime.docker_volumes": "agent.runtime.containers.volumes",
    "agent.runtime.fake_terminal": "agent.runtime.fake",
    "agent.runtime.hidden_reach": "agent.runtime.containers.hidden_reach",
    "agent.runtime.listening": "agent.runtime.containers.open_ports",
    "agent.runtime.lookups": "orb.lookups",
    "agent.runtime.machine_files": "agent.runtime.task_files",
    "agent.runtime.memory_kills": "agent.runtime.containers.observed",
    "agent.runtime.mount_table": "orb.mount_table",
    "agent.runtime.moving": "agent.runtime.containers.moving",
    "agent.runtime.network_names": "agent.runtime.containers.network_names",
    "agent.runtime.pcre": "agent.runtime.log_patterns",
    "agent.runtime.places": "agent.runtime.task_files",
    "agent.runtime.process": "agent.runtime.processes.runtime",
    "agent.runtime.process_folder": "agent.runtime.processes.folder",
    "agent.runtime.process_lacks": "agent.runtime.processes.unsupported",
    "agent.runtime.process_logs": "agent.runtime.processes.folder",
    "agent.runtime.process_plan": "agent.runtime.processes.plan",
    "agent.runtime.process_terminal": "agent.runtime.processes.terminal",
    "agent.runtime.reserved": "agent.runtime.containers.subnets",
    "agent.runtime.subnets": "agent.runtime.blocks",
    "agent.runtime.supervisor": "agent.runtime.processes.supervisor",
    "agent.server_names": "orb.server_names",
    "agent.usage": "agent.facts",
    "cli.apps": "cli.naming",
    "cli.asking": "cli.queries",
    "cli.certificates": "cli.certificate_folder",
    "cli.chart": "cli.graph",
    "cli.config": "cli.manifest_commands",
    "cli.container_words": "cli.describe",
    "cli.declare": "cli.apply_release",
    "cli.delete": "cli.app_commands",
    "cli.devparts": "cli.devplan",
    "cli.ending": "cli.following",
    "cli.env": "cli.environment_commands",
    "cli.events": "cli.get",
    "cli.harmless": "cli.safe_output",
    "cli.keeping": "cli.kept_services",
    "cli.new": "cli.manifest_commands",
    "cli.offering": "cli.completion",
    "cli.picture": "cli.release_state",
    "cli.pushing": "cli.image_push",
    "cli.records": "cli.output",
    "cli.rollouts": "cli.following",
    "cli.scale": "cli.app_commands",
    "cli.schema": "cli.manifest_commands",
    "cli.searching": "cli.logs",
    "cli.secret": "cli.environment_commands",
    "cli.selecting": "cli.apply_arguments",
    "cli.supervise": "cli.dev_supervisor",
    "cli.tailing": "cli.dev_logs",
    "cli.timeouts": "cli.scope",
    "cli.wait": "cli.app_commands",
    "cli.words": "cli.formatting",
    "controlplane.api.declared": "controlplane.api.checks",
    "controlplane.api.drains": "controlplane.api.nodes",
    "controlplane.api.faulty": "controlplane.api.look",
    "controlplane.api.files": "controlplane.api.environments",
    "controlplane.api.idle": "controlplane.api.capacity",
    "controlplane.api.missing_nodes": "controlplane.api.capacity",
    "controlplane.api.origins": "controlplane.api.checks",
    "controlplane.api.pairs": "controlplane.api.checks",
    "controlplane.api.reserved": "controlplane.api.kept_settings",
    "controlplane.api.targets": "controlplane.api.names",
    "controlplane.api.then": "controlplane.api.releases",
    "controlplane.api.volumes": "controlplane.api.checks",
    "controlplane.certificates.issuer": "controlplane.certificates.renewals",
    "controlplane.dispatcher.belonging": "controlplane.dispatcher.foreign_agents",
    "controlplane.dispatcher.contents": "controlplane.dispatcher.messages",
    "controlplane.dispatcher.handover": "controlplane.dispatcher.connection_draining",
    "controlplane.dispatcher.image_needs": "controlplane.dispatcher.image_questions",
    "controlplane.dispatcher.lasting": "controlplane.dispatcher.background",
    "controlplane.dispatcher.paths": "controlplane.dispatcher.assignments",
    "controlplane.dispatcher.pipe": "controlplane.dispatcher.relays",
    "controlplane.dispatcher.questions": "controlplane.dispatcher.image_questions",
    "controlplane.dispatcher.twins": "controlplane.dispatcher.cloned_machines",
    "controlplane.ends": "controlplane.edge",
    "controlplane.exposition.sending": "controlplane.exposition.source",
    "controlplane.identity": "controlplane.cluster_settings",
    "controlplane.intact": "controlplane.edge",
    "controlplane.knocks": "controlplane.rejected_connections",
    "controlplane.metrics.averages": "controlplane.metrics.packing",
    "controlplane.metrics.bounds": "controlplane.metrics.backlog",
    "controlplane.metrics.sample": "controlplane.metrics.recorder",
    "controlplane.metrics.totals": "controlplane.metrics.latest",
    "controlplane.networks": "controlplane.cluster_settings",
    "controlplane.raft.door": "controlplane.raft.peer_listener",
    "controlplane.raft.formats": "controlplane.raft.disk",
    "controlplane.raft.receiver": "controlplane.raft.replication",
    "controlplane.raft.recovery": "controlplane.raft.founding",
    "controlplane.reconcilers.creation": "controlplane.reconcilers.replica_tasks",
    "controlplane.reconcilers.exchange": "controlplane.reconcilers.dependencies",
    "controlplane.reconcilers.explain": "controlplane.reconcilers.dependencies",
    "controlplane.reconcilers.handover": "controlplane.reconcilers.surplus_tasks",
    "controlplane.reconcilers.losses": "controlplane.reconcilers.silent_nodes",
    "controlplane.reconcilers.node_health": "controlplane.reconcilers.silent_nodes",
    "controlplane.reconcilers.places": "controlplane.reconcilers.replica_tasks",
    "controlplane.reconcilers.sizes": "controlplane.reconcilers.isolation",
    "controlplane.reconcilers.stand_ins": "controlplane.reconcilers.silent_nodes",
    "controlplane.reconcilers.suitability": "controlplane.state.suitability",
    "controlplane.reconcilers.together": "controlplane.reconcilers.joined_containers",
    "controlplane.reconcilers.tries": "controlplane.reconcilers.replica_tasks",
    "controlplane.rehearse.fork": "controlplane.rehearse.play",
    "controlplane.routing.handing": "controlplane.routing.moved_entry_points",
    "controlplane.routing.waiting": "controlplane.routing.traffic",
    "controlplane.routing.weights": "controlplane.routing.derive",
    "controlplane.scheduler.ask": "controlplane.scheduler.placement_request",
    "controlplane.scheduler.held": "controlplane.scheduler.reservations",
    "controlplane.scheduler.together": "controlplane.scheduler.affinity",
    "controlplane.scheduler.words": "controlplane.scheduler.amounts",
    "controlplane.sim.addresses": "tests.simulation.corrections",
    "controlplane.sim.clocks": "tests.simulation.corrections",
    "controlplane.sim.crowded": "tests.simulation.placements",
    "controlplane.sim.engines": "tests.simulation.machines",
    "controlplane.sim.exam": "tests.simulation.outages",
    "controlplane.sim.machine_faults": "tests.simulation.faults",
    "controlplane.sim.manifests": "tests.simulation.features",
    "controlplane.sim.measures": "tests.simulation.rollouts",
    "controlplane.sim.proxy_faults": "tests.simulation.proxies",
    "controlplane.sim.surge": "tests.simulation.served",
    "controlplane.sim.tied": "tests.simulation.placements",
    "controlplane.state.certificate_commands": "controlplane.state.own_commands",
    "controlplane.state.cluster_commands": "controlplane.state.own_commands",
    "controlplane.state.finished": "controlplane.state.release_tasks",
    "controlplane.state.outgoing": "controlplane.state.former_revisions",
    "controlplane.state.places": "controlplane.state.service_addresses",
    "controlplane.state.progress": "controlplane.state.records",
    "controlplane.state.released_texts": "controlplane.state.first_release",
    "controlplane.state.restarts": "controlplane.state.release_tasks",
    "controlplane.state.standing": "controlplane.state.former_revisions",
    "controlplane.state.stored_secret": "controlplane.state.records",
    "controlplane.state.task": "controlplane.state.records",
    "controlplane.state.task_commands": "controlplane.state.own_commands",
    "controlplane.state.together": "controlplane.state.colocation",
    "controlplane.upgrade": "controlplane.cluster_settings",
    "orb.blocks": "orb.address_blocks",
    "orb.history": "orb.metric_history",
    "orb.image_parts": "orb.image_archive",
    "orb.labels": "orb.constraints",
    "orb.manifest.anchor": "orb.manifest.relative_paths",
    "orb.manifest.build_keys": "orb.manifest.other_keys",
    "orb.manifest.devices": "orb.manifest.resources",
    "orb.manifest.dotted": "orb.manifest.dotted_names",
    "orb.manifest.grammar": "orb.manifest.yaml_errors",
    "orb.manifest.health": "orb.manifest.commands",
    "orb.manifest.hooks": "orb.manifest.commands",
    "orb.manifest.host_names": "orb.manifest.x_orb",
    "orb.manifest.proxied": "orb.manifest.proxy_suggestions",
    "orb.manifest.render_build": "orb.manifest.render_sources",
    "orb.manifest.render_files": "orb.manifest.render_sources",
    "orb.manifest.rights": "orb.manifest.privileges",
    "orb.manifest.secret_files": "orb.manifest.contents",
    "orb.manifest.shape_check": "orb.manifest.shapes",
    "orb.manifest.starting": "orb.manifest.new_manifest",
    "orb.manifest.together": "orb.manifest.shared_namespaces",
    "orb.manifest.words": "orb.manifest.command_words",
    "orb.manifest.written": "orb.manifest.emit",
    "orb.manifest.x_orb_traffic": "orb.manifest.x_orb",
    "orb.parts": "orb.combined_specs",
    "orb.private": "orb.file_permissions",
    "orb.race": "orb.concurrency",
    "orb.reach": "orb.trust",
    "orb.renewal": "orb.tls_renewal",
    "orb.reserved": "orb.equivalent_specs",
    "orb.resumed": "orb.resumable_stream",
    "orb.series": "orb.metric_tables",
    "orb.together": "orb.colocation",
    "orb.use": "orb.usage_views",
    "orb.validate.autoscale": "orb.validate.x_orb",
    "orb.validate.mounts": "orb.validate.container",
    "orb.validate.rights": "orb.validate.privileges",
    "orb.validate.together": "orb.validate.service",
    "orb.validate.traffic": "orb.validate.x_orb",
}
"""From former to present paths; empty: a package that had nothing but its modules."""


def install() -> None:
    """Make the former paths importable. Each of Orb's packages calls this first."""
    if not any(isinstance(finder, FormerPaths) for finder in sys.meta_path):
        # First, because a search by path would load the modules of a moved package once more.
        sys.meta_path.insert(0, FormerPaths())


def present_path(name: str) -> str | None:
    """The current path of the module *name*; None: it has not moved."""
    former, present = SIMULATION
    if name == former or (name.startswith(f"{former}.") and name not in MOVED):
        return present + name.removeprefix(former)
    return MOVED.get(name)


class FormerPaths:
    """Finds modules by their former paths, and loads the current ones. Its base classes would be in
    `importlib.abc`, whose import takes a tenth of the time in which `orbctl` starts."""

    def __init__(self) -> None:
        self._own: dict[str, ModuleSpec | None] = {}

    def find_spec(
        self,
        fullname: str,
        path: Sequence[str] | None = None,  # noqa: ARG002 - importlib passes it
        target: ModuleType | None = None,  # noqa: ARG002 - importlib passes it
    ) -> ModuleSpec | None:
        """The spec of a module with a former path; None: it is not one."""
        present = present_path(fullname)
        if present is None:
            return None
        if not present:
            return ModuleSpec(fullname, cast("Loader", self), is_package=True)
        try:
            found = find_spec(present)
        except ModuleNotFoundError:  # `tests` is not installed
            return None
        if found is None:
            return None
        spec = ModuleSpec(fullname, cast("Loader", self), origin=found.origin)
        spec.submodule_search_locations = found.submodule_search_locations
        return spec

    def create_module(self, spec: ModuleSpec) -> ModuleType | None:
        """The present module, which importlib then gives the *spec* of the former path."""
        present = present_path(spec.name)
        if not present:
            return None
        module = importlib.import_module(present)
        self._own[spec.name] = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Give the module its own spec back. It was run when it was imported."""
        if module.__spec__ is not None and module.__spec__.name in self._own:
            module.__spec__ = self._own.pop(module.__spec__.name)

    def get_code(self, fullname: str) -> CodeType | None:
        """For `python -m` with a former path."""
        found = find_spec(present_path(fullname) or fullname)
        get_code = getattr(found.loader, "get_code", None) if found else None
        return get_code(found.name) if found and get_code else None

    def get_source(self, fullname: str) -> str | None:
        """For tracebacks."""
        found = find_spec(present_path(fullname) or fullname)
        get_source = getattr(found.loader, "get_source", None) if found else None
        return get_source(found.name) if found and get_source else None
