"""Commands that somebody might well give in this state: right more often than not."""

from dataclasses import replace
from random import Random
from typing import TYPE_CHECKING

from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import (
    AdvanceRollout,
    ApplyApp,
    AssignTasks,
    CreateTasks,
    DeleteApp,
    LoseTasks,
    OpenService,
    ReapReplicas,
    ReapTasks,
    RegisterNode,
    RemoveNode,
    RemoveSecret,
    ReportTasks,
    RestartServices,
    RollBack,
    ScaleService,
    SetNodeStatus,
    SetReleaseStatus,
    SetSecret,
    SetTrust,
    Single,
    Steering,
    SteerRollout,
    StopTasks,
    UndoRelease,
)
from controlplane.state.own_commands import (
    CorrectTimes,
    EndTrial,
    GiveBlocks,
    MarkAnswered,
    MarkWorkers,
    NameCluster,
    NoteRecovery,
    RemovePredecessors,
    SetContainerNetwork,
    SetNetwork,
    SetRules,
)
from controlplane.state.tables import RULES, Service, State
from orb.autoscale import Autoscale
from orb.contents import FileKind, Grant
from orb.ids import AppKey, NodeName, ServiceKey
from orb.lifecycle import NodeStatus, ReleaseStatus, TaskState
from orb.spec import Mode, Port, PublishMode, ServiceSpec
from orb.traffic import Ingress, RolloutSpec
from orb.work import Report
from tests.factories import (
    a_grant,
    a_service_spec,
    a_volume,
    an_app_with_files,
    some_facts,
    some_resources,
    with_files,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

NODES = tuple(NodeName(name) for name in ("n1", "n2", "n3"))


def likely_command(rng: Random, state: State) -> Single:
    """One of everything that people, agents, reconcilers and scheduler do, drawn from *rng*."""
    makers: Sequence[Callable[[Random, State], Single]] = (
        _apply,
        _create,
        _create,
        _assign,
        _assign,
        _report,
        _report,
        _report,
        _report,
        _stop,
        _other,
        _other,
    )
    return rng.choice(makers)(rng, state)


def _named(identity: str) -> Single:
    return (NoteRecovery if identity == "recovery" else NameCluster)(identity=identity)


def _apply(rng: Random, state: State) -> Single:
    names = rng.sample(["db", "web"], rng.randint(1, 2))
    specs = [with_files(_service(rng, name), *_grants(rng)) for name in names]
    if rng.random() < 0.1:
        content = rng.choice([b"one", b"two", b"three"])
        return SetSecret(environment="default", name="pass", content=content)
    if rng.random() < 0.05:
        words = rng.sample(["privileged", "devices", "nonsense"], 2)
        return SetTrust(environment="default", allow=(words[0],), deny=(words[1],))
    if rng.random() < 0.1:
        return _addresses(rng)
    if rng.random() < 0.02:
        return SetRules(rules=rng.randint(1, RULES + 1))
    if rng.random() < 0.04:
        return rng.choice([CorrectTimes(), *map(_named, ["", "one", "two", "recovery"])])
    if rng.random() < 0.05:
        return RemoveSecret(environment="default", name="pass")
    if rng.random() < 0.2 and state.apps:
        return DeleteApp(app=_any(rng, state.apps, AppKey("default", "shop")))
    name = rng.choice(["shop", "shop", "blog"])
    spec = an_app_with_files(*specs, external=("pass",), name=name)
    return ApplyApp(environment="default", spec=spec, contents=(b"one", b"two"))


def _addresses(rng: Random) -> Single:
    if rng.random() < 0.5:
        return SetNetwork(network=rng.choice(["10.210.0.0/16", "10.9.0.0/24", "10.9.0.0/30"]))
    if rng.random() < 0.3:
        return SetContainerNetwork(network=rng.choice(["off", "10.9.0.0/16", "10.9.0.0/30"]))
    blocks = rng.sample(["10.9.0.0/26", "10.9.0.64/26", "10.9.0.0/24", "nonsense"], 2)
    return GiveBlocks(blocks={block: NodeName(rng.choice(["n1", "n2"])) for block in blocks})


def _grants(rng: Random) -> list[Grant]:
    stored = a_grant("pass", b"", kind=FileKind.SECRET)
    return rng.choice([[], [a_grant(content=b"one")], [a_grant(content=b"two"), stored], [stored]])


def _service(rng: Random, name: str) -> ServiceSpec:
    spec = a_service_spec(
        name,
        replicas=rng.randint(0, 4),
        mode=rng.choice([Mode.REPLICATED, Mode.REPLICATED, Mode.GLOBAL]),
        image=rng.choice(["app:v1", "app:v2"]),
        needs=some_resources(cpus=rng.choice([0, 0.5, 1.5]), devices=rng.choice([{}, {"gpu": 1}])),
        mounts=(a_volume(),) if name == "db" else (),
    )
    mode = rng.choice([PublishMode.INGRESS, PublishMode.INGRESS, PublishMode.HOST])
    port = Port(target=80, published=rng.choice([None, 0, 0, 80, 8080, 30_000]), mode=mode)
    ingress = Ingress(host=rng.choice(["a.example", "b.example"]))
    ports = rng.choice([(), (port,), (port,)])
    return replace(
        spec,
        task=replace(spec.task, ports=ports),
        ingress=(ingress,) if ports and rng.random() < 0.2 else (),
        rollout=rng.choice([None, RolloutSpec(steps=(50, 100))]),
        autoscale=rng.choice([None, None, Autoscale(least=1, most=3)]),
        may_finish=not ports and rng.random() < 0.5,
    )


def _create(rng: Random, state: State) -> Single:
    service = state.services.get(_any(rng, state.services, ServiceKey("default", "shop", "web")))
    if service is None:
        return RegisterNode(facts=some_facts(rng.choice(NODES), cpus=2, devices={"gpu": 1}))
    return CreateTasks(
        service=service.key,
        revision=_revision(rng, service),
        numbers=tuple(rng.sample(range(1, 6), 2)),
        reason="new",
        copies=rng.randint(1, 3),
        home=rng.choice([None, *state.nodes]) if service.spec.is_global else None,
        is_restart=rng.random() < 0.3,
    )


def _revision(rng: Random, service: Service) -> int:
    return rng.choice([service.revision, service.revision, service.opened or 1])


def _assign(rng: Random, state: State) -> Single:
    tasks = tuple(rng.sample(list(state.unplaced), min(3, len(state.unplaced))))
    return AssignTasks(tasks=tasks, nodes=tuple(rng.choice(NODES) for _ in tasks))


def _report(rng: Random, state: State) -> Single:
    node = rng.choice(NODES)
    reports = [
        Report(
            task=task.id,
            state=rng.choice(list(TaskState)[task.state - 1 :]),
            ready=rng.random() < 0.5,
            container_id=rng.choice(["", "c1"]),
            exit_code=rng.choice([None, 0, 1]),
            unseen=rng.random() < 0.2,
        )
        for task in state.tasks_at(node)
    ]
    return ReportTasks(node=node, reports=tuple(reports))


def _stop(rng: Random, state: State) -> Single:
    tasks = tuple(rng.sample(list(state.tasks), min(2, len(state.tasks))))
    commands: list[Single] = [
        StopTasks(tasks=tasks, reason="surplus"),
        LoseTasks(tasks=tasks, reason="down"),
        ReapTasks(tasks=tasks),
    ]
    return rng.choice(commands)


def _other(rng: Random, state: State) -> Single:
    node = rng.choice(NODES)
    app = _any(rng, state.apps, AppKey("default", "shop"))
    service = _any(rng, state.services, ServiceKey("default", "shop", "web"))
    known = state.services.get(service)
    here = state.nodes.get(node)
    if rng.random() < 0.4:
        return _rollout(rng, state, app, known)
    commands: list[Single] = [
        RegisterNode(facts=some_facts(node, cpus=rng.choice([1, 2]), devices={"gpu": 1})),
        SetNodeStatus(
            node=node,
            old=here.status if here else NodeStatus.READY,
            new=rng.choice(list(NodeStatus)),
        ),
        RemoveNode(node=node),
        ScaleService(service=service, replicas=rng.randint(0, 4)),
        ChooseReplicas(
            service=service, old=known.spec.replicas if known else 1, new=rng.randint(0, 4)
        ),
        OpenService(service=service, revision=known.revision if known else 1),
        ReapReplicas(replicas=tuple(state.replicas)),
        MarkWorkers(services=(service,)),
        RemovePredecessors(
            app=app,
            release=state.apps[app].release if app in state.apps else 1,
            names=(service.service,),
        ),
        MarkAnswered(service=service, revision=known.revision if known else 1, by=1),
        SetReleaseStatus(
            app=app,
            number=state.apps[app].release if app in state.apps else 1,
            status=rng.choice(list(ReleaseStatus)),
        ),
        ReapTasks(tasks=tuple(state.tasks)),
    ]
    return rng.choice(commands)


def _rollout(rng: Random, state: State, app: AppKey, service: Service | None) -> Single:
    kept = list(state.releases.get(app, {})) or [1]
    commands: list[Single] = [
        UndoRelease(app=app, to=rng.choice([None, *kept])),
        UndoRelease(app=app),
        UndoRelease(app=app, services=("web",), to=rng.choice([None, *kept])),
        RestartServices(app=app, services=rng.choice([(), ("web",), ("nope",)])),
        SteerRollout(app=app, wish=rng.choice(list(Steering))),
        RollBack(app=app, number=rng.choice(kept), cause="it failed"),
        RollBack(app=app, number=max(kept), cause="it failed"),
        RollBack(app=app, number=max(kept), cause="it failed", service="web"),
        RollBack(app=app, number=max(kept), cause="it failed", spares=("web", "unknown")),
        RollBack(app=app, number=max(kept), cause="it failed", upgraded=("web", "unknown")),
    ]
    if service is not None:
        step = service.rollout.step + rng.choice([0, 1])
        reached = service.rollout.reached_at is None
        failure = rng.choice(["", "it failed"])
        commands.append(EndTrial(service=service.key, release=max(kept), failure=failure))
        commands.append(
            AdvanceRollout(
                service=service.key, revision=service.revision, step=step, reached=reached
            )
        )
    return rng.choice(commands)


def _any[T](rng: Random, table: Mapping[T, object], otherwise: T) -> T:
    return rng.choice(list(table)) if table else otherwise
