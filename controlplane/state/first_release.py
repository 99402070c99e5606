"""The first release: its fixed vocabulary, and fields that it only had as text.

Its log entries, snapshots and answers have messages where newer ones also have fields. Only this
module parses them. While servers of that release run, these fields are left out of the log
(`vocabulary.IN_TEXT_TOO`).
"""

import re
from dataclasses import replace
from typing import Final

from controlplane.state.commands import Refusal
from controlplane.state.drafts import changed
from controlplane.state.former_revisions import HELD
from controlplane.state.records import Cause
from controlplane.state.tables import Release, Task
from orb.ids import TaskId
from orb.lifecycle import ReleaseStatus

RECORDS: Final = """\
Account directory url digest thumbprint
AdvanceRollout service revision step reached judged
App key release created_at outgoing
AppSpec name services volumes configs secrets
ApplyApp environment spec reason expected_release contents
AssignTasks tasks nodes why
Authority digest span
Availability 1 2 3
Batch commands
BlockIo weight weight_device device_read_bps device_write_bps device_read_iops device_write_iops
BoundPort container host address protocol
Certificate host digest source span failures retry_at message unwanted_since
Client sequence answer used_at
Condition 1 2 3
ConfigSpec name digest
ContainerSpec image entrypoint command environment user working_dir hostname container_name labels
ContainerSpec mounts stop_grace_period_ms stop_signal networks init tty stdin_open read_only tmpfs
ContainerSpec pull_policy annotations security kernel logging networking post_start pre_stop files
ContainerSpec image_digest volumes_from
CreateTasks service revision numbers reason copies home avoid is_restart beside
DeleteApp app
Dependency service condition required restart
Desired 1 2
Device source target permissions
DeviceRate path rate
DeviceRequest driver count device_ids capabilities options
Endpoint network aliases ipv4_address ipv6_address link_local_ips mac_address driver_opts priority
Endpoint gw_priority interface_name
Entry command now author trace client sequence
Environment name created_at allowed
Event sequence at kind message environment app service replica node author
FailCertificate host message after_ms
FailureAction 1 2 3
FileKind 1 2
Gate errors p99_ms min_requests
Grant kind name digest target uid gid mode
Happened kind message environment app service node
Healthcheck test interval_ms timeout_ms retries start_period_ms start_interval_ms
Hook command user privileged working_dir environment
Ingress host path port tls
Ipam driver options pools
IpamPool subnet gateway ip_range aux_addresses
Kernel ulimits sysctls shm_size_bytes pids_limit memswap_limit_bytes mem_swappiness
Kernel oom_kill_disable oom_score_adj cpuset cpu_shares cpu_period_us cpu_quota_us
Kernel cpu_rt_period_us cpu_rt_runtime_us cgroup_parent storage_opt blkio
Logging driver options
LoseTasks tasks reason
MarkCertificates wanted unwanted forget
Mode 1 2 3 4
Mount kind target source read_only size_bytes mode volume no_copy subpath propagation
Mount create_host_path selinux recursive
MountKind 1 2 3 4
NetworkSpec name outside_name external driver driver_opts internal attachable enable_ipv6 labels
NetworkSpec ipam
Networking mode endpoints networks dns dns_search dns_opt extra_hosts domainname mac_address
Node name facts status status_since availability labels joined_at squeezed
NodeFacts name address os arch capacity disk_bytes labels runtime runtime_version agent_version
NodeFacts kernel volumes trouble proxy
NodeStatus 1 2 3
OpenService service revision
Placement constraints spread max_replicas_per_node platform
Port target protocol published mode host_ip name proxy_protocol http2
Priority 1 2 3 4
Protocol 1 2
PublishMode 1 2
PutAccount directory url key thumbprint
PutAuthority replaces pem span
PutCertificate host source pem span
ReapReplicas replicas
ReapTasks tasks
RegisterNode facts
Release app number spec author at reason status status_since message changes restores automatic
ReleaseStatus 1 2 3 4 5
RemoveNode node
RemoveSecret environment name
Replica key home restarts failures failed_on lacks bound
Report task state ready message exit_code oom_killed image_missing path_missing unseen
Report container_id image_id ports started_at finished_at
ReportTasks node reports
Resources milli_cpus memory_bytes devices
RestartCondition 1 2 3
RestartPolicy condition delay_ms delay_max_ms attempts_max window_ms
RestartServices app services reason
RollBack app number cause
Rollout step began_at reached_at approved judged
RolloutSpec steps bake_ms gate approve deadline_ms
ScaleService service replicas reason others
SecretSpec name digest external outside_name
Security privileged cap_add cap_drop security_opt devices device_requests device_cgroup_rules
Security group_add ipc pid uts userns_mode cgroup runtime
Service key spec release revision opened created_at trace since was_failing rollout place chosen
ServiceSpec name task mode replicas restart update depends_on priority labels ingress rollout
SetAvailability node availability
SetBrake on reason
SetIssuer directory
SetLabels node labels remove
SetNetwork network
SetNodeStatus node old new reason
SetReleaseStatus app number status message
SetSecret environment name content
SetTrust environment allow deny
Span not_before not_after
State index events_seen brake_since network last_place issuer authority account certificates
State environments apps releases services specs replicas tasks nodes events lasting clients
State secrets blobs tasks_of_replica tasks_on_node replicas_of_service services_of_app unplaced
State reserved tasks_of_spec revisions_of_service blob_uses ties assigned_at places published
State hosted routed_at routes_forgotten_at
SteerRollout app wish
Steering 1 2 3 4
StopTasks tasks reason
StoredSecret key digest changed_at author
Task id replica revision priority desired state since created_at node avoid reason placed
Task stop_reason ready ready_since served_since message exit_code oom_killed image_missing
Task container_id image_id ports started_at finished_at trace beside
TaskSpec container reservations limits ports healthcheck healthcheck_disabled placement
TaskState 1 2 3 4 5 6 7 8 9
Ties follows followers shares counts
Ulimit name soft hard
UndoRelease app to reason expected_release
UpdateConfig parallelism delay_ms order failure_action monitor_ms max_failure_ratio
UpdateOrder 1 2
VolumeSpec name external labels outside_name driver driver_opts
"""
"""One record or enumeration per line, with its fields or values; a long one has several lines."""

_DRAIN: Final = "drain of "
_CAUSES: Final = (
    ("new", Cause.NEW),
    ("restart", Cause.RESTART),
    ("lost with ", Cause.RESTART),
    ("update to ", Cause.UPDATE),
    ("stays at ", Cause.UPDATE),
    ("stand-in", Cause.STAND_IN),
    (_DRAIN, Cause.DRAIN),
    ("rebalance", Cause.REBALANCE),
    ("follows ", Cause.FOLLOW),
)
"""The first words of the reasons for new tasks."""
_MAKES_ROOM: Final = re.compile(r"preempted by .+ \(task (?P<task>\d+)\)")
_FAILED: Final = re.compile(
    r"(?:going back has failed too: )?(?:it came no further: )?(?P<replica>[\w.-]+/\d+) .+",
    re.DOTALL,
)
_BY: Final = "by "
_INTERNAL: Final = "internal: "
_OUTDATED: Final = re.compile(r"\S+ is at release \d+, not \d+")


def cause_of(reason: str) -> Cause:
    """The cause of a task, parsed from its reason."""
    return next((cause for start, cause in _CAUSES if reason.startswith(start)), Cause.UNKNOWN)


def makes_room_for(stop_reason: str) -> TaskId:
    """The task for which this one was preempted; 0 if there is none."""
    found = _MAKES_ROOM.fullmatch(stop_reason)
    return TaskId(int(found["task"]) if found else 0)


def is_drain(stop_reason: str) -> bool:
    """Whether a drain has stopped the task."""
    return stop_reason.startswith(_DRAIN)


def failed_replica(message: str) -> str:
    """The replica that made a release fail, such as `web/1`; empty if the message names none."""
    found = _FAILED.fullmatch(message)
    return found["replica"] if found else ""


def parts_of(record: Release) -> tuple[str, ...]:
    """The parts that a release has changed; empty if an older one does not list all changes."""
    if record.parts is not None:
        return record.parts
    found = [line.partition(": ") for line in record.changes]
    return tuple(dict.fromkeys(part for part, _, _ in found)) if all(c for _, c, _ in found) else ()


def refusal_of(why: str) -> Refusal:
    """The kind of a refusal, parsed from its text."""
    if why.startswith(_INTERNAL):
        return Refusal.INTERNAL
    return Refusal.OUTDATED if _OUTDATED.fullmatch(why) else Refusal.RULE


def task(record: Task) -> Task:
    """A task of a snapshot, with fields that an older writer did not know."""
    cause = record.cause or cause_of(record.reason)
    room_for = record.makes_room_for or makes_room_for(record.stop_reason)
    drained = record.drained or is_drain(record.stop_reason)
    if (cause, room_for, drained) == (record.cause, record.makes_room_for, record.drained):
        return record
    return changed(record, cause=cause, makes_room_for=room_for, drained=drained)


def release(record: Release) -> Release:
    """A release, with fields that only its message contains."""
    if record.status not in HELD or record.failed_replica is not None:
        return record
    is_paused = record.status is ReleaseStatus.PAUSED and record.message.startswith(_BY)
    return replace(
        record,
        paused_by=record.message.removeprefix(_BY) if is_paused else "",
        failed_replica=failed_replica(record.message),
    )
