"""Applies commands to the state: the only way to change it. Deterministic, and never raises."""

from typing import assert_never

from controlplane.state import (
    apps,
    blocks,
    certificates,
    clients,
    environments,
    events,
    finishing,
    forgotten,
    identity,
    node_names,
    nodes,
    releases,
    replicas,
    reports,
    rollouts,
    rules,
    scaling,
    secrets,
    service_addresses,
    steering,
    taken_copies,
    tasks,
    times,
)
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import (
    COMMANDS_PER_BATCH_MAX,
    AdvanceRollout,
    Answer,
    Applied,
    ApplyApp,
    AssignTasks,
    Batch,
    CreateTasks,
    DeleteApp,
    Entry,
    ForgetUser,
    LoseTasks,
    OpenService,
    ReapReplicas,
    ReapTasks,
    Refusal,
    Refused,
    RegisterNode,
    RemoveNode,
    RemoveSecret,
    RenameNode,
    ReportTasks,
    RestartServices,
    RollBack,
    ScaleService,
    SetAvailability,
    SetLabels,
    SetNodeStatus,
    SetReleaseStatus,
    SetSecret,
    SetTrust,
    Single,
    SteerRollout,
    StopTasks,
    UndoRelease,
)
from controlplane.state.own_commands import (
    CorrectTimes,
    EndTrial,
    FailCertificate,
    GiveBlocks,
    HandOverCopy,
    Happened,
    MarkAnswered,
    MarkCertificates,
    MarkWorkers,
    NameCluster,
    NoteRecovery,
    PutAccount,
    PutAuthority,
    PutCertificate,
    RemovePredecessors,
    SetBrake,
    SetContainerNetwork,
    SetIssuer,
    SetNetwork,
    SetRules,
)
from controlplane.state.stamp import Stamp
from controlplane.state.tables import State


def apply(state: State, entry: Entry, index: int) -> Answer:
    """Apply an agreed entry, or return the reason for refusing it. Never raises, and never depends
    on time, server or process. A repeated numbered request changes nothing."""
    state.index = index
    earlier = clients.replayed(state, entry)
    if earlier is not None:
        return earlier
    stamp = Stamp(index, entry.now, entry.author, entry.trace)
    if state.rules >= 2:
        state.latest = max(state.latest, entry.now)
    if isinstance(entry.command, Batch):
        answer = _batch(state, stamp, entry.command)
    else:
        answer = _single(state, stamp, entry.command)
    clients.remember(state, entry, answer)
    return answer


def _batch(state: State, stamp: Stamp, batch: Batch) -> Answer:
    if len(batch.commands) > COMMANDS_PER_BATCH_MAX:
        return Refused(f"a batch of more than {COMMANDS_PER_BATCH_MAX} commands")
    parts = tuple(_single(state, stamp, command) for command in batch.commands)
    done = [part for part in parts if isinstance(part, Applied)]
    return Applied(number=len(done), changed=any(part.changed for part in done), parts=parts)


def _single(state: State, stamp: Stamp, command: Single) -> Answer:
    """Apply one command. Each handler checks everything first, so that it cannot fail half-way."""
    try:
        return _handled(state, stamp, command)
    except Exception as error:  # noqa: BLE001 - a bug must not stop agreement; it is told, and tested for
        why = f"internal: {type(command).__name__}: {type(error).__name__}: {error}"
        events.record(state, stamp, "internal", why)
        return Refused(why, kind=Refusal.INTERNAL)


def _handled(state: State, stamp: Stamp, command: Single) -> Answer:
    match command:
        case (
            ApplyApp()
            | ScaleService()
            | DeleteApp()
            | OpenService()
            | ChooseReplicas()
            | MarkWorkers()
            | RemovePredecessors()
        ):
            return _on_apps(state, stamp, command)
        case (
            SetReleaseStatus()
            | UndoRelease()
            | RollBack()
            | RestartServices()
            | SteerRollout()
            | AdvanceRollout()
            | MarkAnswered()
            | EndTrial()
        ):
            return _on_rollouts(state, stamp, command)
        case _ if isinstance(command, _NodeCommand):
            return _on_nodes(state, stamp, command)
        case SetSecret() | RemoveSecret() | SetTrust() | ForgetUser():
            return _on_access(state, stamp, command)
        case (
            SetBrake()
            | SetNetwork()
            | SetContainerNetwork()
            | GiveBlocks()
            | SetRules()
            | NameCluster()
            | NoteRecovery()
            | CorrectTimes()
            | Happened()
        ):
            return _on_cluster(state, stamp, command)
        case (
            CreateTasks()
            | StopTasks()
            | LoseTasks()
            | AssignTasks()
            | ReportTasks()
            | ReapTasks()
            | ReapReplicas()
        ):
            return _on_tasks(state, stamp, command)
        case (
            SetIssuer()
            | MarkCertificates()
            | PutAuthority()
            | PutAccount()
            | PutCertificate()
            | FailCertificate()
        ):
            return certificates.settle(state, stamp, command)
        case _:
            assert_never(command)


def _on_apps(
    state: State,
    stamp: Stamp,
    command: ApplyApp
    | ScaleService
    | DeleteApp
    | OpenService
    | ChooseReplicas
    | MarkWorkers
    | RemovePredecessors,
) -> Answer:
    match command:
        case ApplyApp():
            return apps.apply_app(state, stamp, command)
        case ScaleService():
            return apps.scale(state, stamp, command)
        case DeleteApp():
            return apps.delete(state, stamp, command)
        case OpenService():
            return apps.open_service(state, stamp, command)
        case ChooseReplicas():
            return scaling.choose(state, stamp, command)
        case MarkWorkers():
            return finishing.mark_workers(state, stamp, command)
        case RemovePredecessors():
            return steering.remove_predecessors(state, stamp, command)
        case _:
            assert_never(command)


def _on_rollouts(
    state: State,
    stamp: Stamp,
    command: SetReleaseStatus
    | UndoRelease
    | RollBack
    | RestartServices
    | EndTrial
    | SteerRollout
    | AdvanceRollout
    | MarkAnswered,
) -> Answer:
    match command:
        case SetReleaseStatus():
            return releases.set_release_status(state, stamp, command)
        case UndoRelease():
            return rollouts.undo(state, stamp, command)
        case RollBack():
            return rollouts.roll_back(state, stamp, command)
        case RestartServices():
            return rollouts.restart(state, stamp, command)
        case EndTrial():
            return rollouts.end_trial(state, stamp, command)
        case SteerRollout() | AdvanceRollout() | MarkAnswered():
            return _on_steps(state, stamp, command)
        case _:
            assert_never(command)


def _on_steps(
    state: State, stamp: Stamp, command: SteerRollout | AdvanceRollout | MarkAnswered
) -> Answer:
    match command:
        case SteerRollout():
            return steering.steer(state, stamp, command)
        case AdvanceRollout():
            return steering.advance(state, stamp, command)
        case MarkAnswered():
            return steering.mark_answered(state, command)
        case _:
            assert_never(command)


def _on_cluster(
    state: State,
    stamp: Stamp,
    command: SetBrake
    | SetNetwork
    | SetContainerNetwork
    | GiveBlocks
    | SetRules
    | NameCluster
    | NoteRecovery
    | CorrectTimes
    | Happened,
) -> Answer:
    match command:
        case SetBrake():
            return nodes.set_brake(state, stamp, command)
        case SetNetwork() | SetContainerNetwork() | GiveBlocks():
            return _on_addresses(state, stamp, command)
        case SetRules():
            return rules.set_rules(state, stamp, command)
        case CorrectTimes():
            return times.correct(state, stamp, command)
        case NameCluster() | NoteRecovery():
            return _on_identity(state, stamp, command)
        case Happened():
            return events.happened(state, stamp, command)
        case _:
            assert_never(command)


def _on_identity(state: State, stamp: Stamp, command: NameCluster | NoteRecovery) -> Answer:
    match command:
        case NameCluster():
            return identity.name_cluster(state, stamp, command)
        case NoteRecovery():
            return identity.note_recovery(state, stamp, command)
        case _:
            assert_never(command)


def _on_addresses(
    state: State, stamp: Stamp, command: SetNetwork | SetContainerNetwork | GiveBlocks
) -> Answer:
    match command:
        case SetNetwork():
            return service_addresses.set_network(state, stamp, command)
        case SetContainerNetwork():
            return blocks.set_network(state, stamp, command)
        case GiveBlocks():
            return blocks.give(state, command)
        case _:
            assert_never(command)


def _on_access(
    state: State, stamp: Stamp, command: SetSecret | RemoveSecret | SetTrust | ForgetUser
) -> Answer:
    match command:
        case SetSecret():
            return secrets.set_secret(state, stamp, command)
        case RemoveSecret():
            return secrets.remove(state, stamp, command)
        case SetTrust():
            return environments.set_trust(state, stamp, command)
        case ForgetUser():
            return forgotten.forget_user(state, stamp, command)
        case _:
            assert_never(command)


_NodeCommand = (
    SetAvailability
    | SetLabels
    | RemoveNode
    | RenameNode
    | RegisterNode
    | SetNodeStatus
    | HandOverCopy
)


def _on_nodes(state: State, stamp: Stamp, command: _NodeCommand) -> Answer:
    match command:
        case SetAvailability():
            return nodes.set_availability(state, stamp, command)
        case SetLabels():
            return nodes.set_labels(state, stamp, command)
        case RemoveNode():
            return nodes.remove(state, stamp, command)
        case RenameNode():
            return node_names.rename(state, stamp, command)
        case RegisterNode():
            return nodes.register(state, stamp, command)
        case HandOverCopy():
            return taken_copies.hand_over(state, command)
        case SetNodeStatus():
            return nodes.set_status(state, stamp, command)
        case _:
            assert_never(command)


def _on_tasks(
    state: State,
    stamp: Stamp,
    command: CreateTasks
    | StopTasks
    | LoseTasks
    | AssignTasks
    | ReportTasks
    | ReapTasks
    | ReapReplicas,
) -> Answer:
    match command:
        case CreateTasks():
            return tasks.create(state, stamp, command)
        case StopTasks():
            return tasks.stop(state, stamp, command)
        case LoseTasks():
            return tasks.lose(state, stamp, command)
        case AssignTasks():
            return tasks.assign(state, stamp, command)
        case ReportTasks():
            return reports.report(state, stamp, command)
        case ReapTasks():
            return tasks.reap(state, command)
        case ReapReplicas():
            return replicas.reap(state, command)
        case _:
            assert_never(command)
