"""Services that autoscale: only the number of replicas changes.

Releases store the declared number, and `Service.spec` the current one.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from controlplane.state import choices, events, indexes, own_copies, replicas, unclear_copies
from controlplane.state.choices import Choice, ChooseReplicas
from controlplane.state.commands import Answer, Applied, Refused
from controlplane.state.former_revisions import data_of, is_outgoing
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Release, Service, State
from orb.autoscale import Lag
from orb.colocation import joined_by
from orb.data_folders import runs_alone
from orb.ids import AppKey, ServiceKey
from orb.placeholders import has_common_host_name
from orb.sidecars import inside_of, outnumbered_by, owners_of
from orb.spec import AppSpec, Mode, Protocol, PublishMode, ServiceSpec

FEWER_THAN_MIN_RULES: Final = 3
"""Since these rules, there may be fewer replicas than `min` if more would be idle."""
SIDECARS_FOLLOW_RULES: Final = 3
"""Since these rules, each replica of a service that autoscales gets its sidecars."""
TURNED_OFF: Final = "with `replicas: 0` and without `x-orb.autoscale`"
"""How a manifest stops a service that autoscales; `scale` cannot keep it at 0."""
_IDLERS: Final = "more would find nothing to do"


def all_in_force(
    state: State, app: AppKey, declared: Iterable[ServiceSpec]
) -> dict[str, ServiceSpec]:
    """The specs of an app's services by name, with the numbers of replicas that apply to them."""
    specs = [in_force(state.services.get(ServiceKey(*app, one.name)), one) for one in declared]
    return _with_sidecars(state, specs)


def _with_sidecars(state: State, specs: Iterable[ServiceSpec]) -> dict[str, ServiceSpec]:
    """The specs by name, with a sidecar for each replica of a service that autoscales. A sidecar
    keeps at least one replica, because none means that a person has turned it off."""
    found = {one.name: one for one in specs}
    for name, owner in _owners(state, found.values()).items():
        found[name] = replace(found[name], replicas=max(1, found[owner].replicas))
    return found


def _owners(state: State, specs: Iterable[ServiceSpec]) -> Mapping[str, str]:
    return owners_of(specs) if state.rules >= SIDECARS_FOLLOW_RULES else {}


def _specs_of(state: State, app: AppKey) -> list[ServiceSpec]:
    names = state.services_of_app.get(app, ())
    return [state.services[ServiceKey(*app, name)].spec for name in names]


def _follow(state: State, app: AppKey) -> None:
    """Give sidecars the present numbers of the autoscaling services that they join."""
    for name, spec in _with_sidecars(state, _specs_of(state, app)).items():
        old = state.services[ServiceKey(*app, name)]
        if old.spec.replicas != spec.replicas:
            now = replace(old, spec=spec)
            indexes.put_service(state, now)
            replicas.begin_anew(state, old, now)
    indexes.tie(state, app)


def in_force(old: Service | None, spec: ServiceSpec) -> ServiceSpec:
    """The service's spec in a release: an automatically chosen number of replicas stays. A new
    version gets at least one, so that its failure is noticed."""
    if spec.autoscale is None:
        return spec
    has_number = old is not None and old.spec.mode is Mode.REPLICATED
    number = old.spec.replicas if old is not None and has_number else spec.replicas
    if old is not None and not number and not old.spec.task.runs_as(spec.task):
        number = 1
    replicas = spec.autoscale.bounded(number)
    if old is not None and _is_below(old) and _lag(old.spec) == _lag(spec):
        replicas = min(replicas, number)  # more would still be idle
    return replace(spec, replicas=replicas)


def after_release(old: Service, spec: ServiceSpec) -> Service:
    """The service with the reason for its number of replicas once a release gives it *spec*."""
    if old.choice is None or old.spec.replicas == spec.replicas:
        return old
    choice = Choice(at=old.choice.at, old=old.spec.replicas, metric=choices.RELEASED)
    return replace(old, choice=choice)


def _lag(spec: ServiceSpec) -> Lag | None:
    return None if spec.autoscale is None else spec.autoscale.lag


def _is_below(service: Service) -> bool:
    """Whether the service has fewer replicas than `min` because more would be idle."""
    autoscale, replicas = service.spec.autoscale, service.spec.replicas
    return autoscale is not None and replicas < autoscale.bounded(replicas)


def about_replicas(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """Messages about what the numbers of replicas mean for a new release."""
    yield from that_stay(state, release)
    yield from left_without(state, release, earlier)
    yield from own_copies.warnings(state, release, earlier)
    yield from own_copies.of_unused(state, release, earlier)
    yield from unclear_copies.warnings(state, release, earlier)


def that_stay(state: State, release: Release) -> Iterator[str]:
    """Messages about numbers of replicas that autoscaling chose, unlike the release."""
    owners = _owners(state, release.spec.services)
    for declared in release.spec.services:
        service = state.services.get(ServiceKey(*release.app, declared.name))
        if service is not None and declared.name in owners:
            yield f"{declared.name}: {_as_many(owners[declared.name])}, now {service.spec.replicas}"
        if service is None or declared.autoscale is None or service.choice is None:
            continue
        if service.spec.replicas != declared.replicas:
            count = service.spec.replicas
            told = f"{declared.name}: keeps the {count} replicas that autoscaling has chosen"
            if service.choice.metric == choices.RELEASED:
                told = f"{declared.name}: autoscaling goes on from {count} replicas"
            if _is_below(service):
                told += f": `min` asks for {declared.autoscale.bounded(count)}, but {_IDLERS}"
            yield told


def left_without(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """Warnings about replicas that lose their sidecar because the release ends autoscaling, or
    moves the sidecar to another service."""
    fixed = {one.name for one in release.spec.services if one.autoscale is None}
    owners = _owners(state, () if earlier is None else earlier.services)
    sidecars = [name for name, owner in owners.items() if owner in fixed]
    yield from lacking_sidecars(state, release.app, sidecars)
    if earlier is not None and state.rules >= SIDECARS_FOLLOW_RULES:
        yield from _moved_sidecars(earlier, release.spec)


def _moved_sidecars(earlier: AppSpec, spec: AppSpec) -> Iterator[str]:
    """Warnings about sidecars of a renamed service that cannot stay beside the old one too: they
    stop first, or others have joined them."""
    before, after = ({one.name: one for one in app.services} for app in (earlier, spec))
    joined = {each for one in spec.services for each, _ in inside_of(one)}
    for name, sidecar in after.items():
        stops_first = sidecar.is_stateful or runs_alone(sidecar)
        moves = stops_first or name in joined
        if moves and name in before and sidecar.replicas and not sidecar.is_job:
            old = next((each for each, _ in inside_of(before[name]) if each not in after), None)
            new = next((each for each, _ in inside_of(sidecar) if each not in before), None)
            if old and new:
                yield (
                    f"warning: replicas of {old} and {new} can get requests without {name} while "
                    f"it moves; rename {name} too"
                )


def _as_many(owner: str) -> str:
    return f"has as many replicas as {owner}"


def choose(state: State, stamp: Stamp, command: ChooseReplicas) -> Answer:
    """Change the number of replicas without a release."""
    service = state.services.get(command.service)
    name = command.service.service
    if service is None:
        return Refused(f"there is no service {name}", missing=True)
    if service.spec.autoscale is None:
        return Refused(f"{name} does not autoscale")
    if service.spec.replicas != command.old:
        return Refused(f"{name} has {service.spec.replicas} replicas, not {command.old}")
    is_useless = command.useful == command.new < service.spec.autoscale.bounded(command.new)
    if not is_useless and (refused := objection(service, command.new)) is not None:
        return refused
    if command.new == command.old:
        return Applied(changed=False)
    choice = Choice(
        at=stamp.now,
        old=command.old,
        metric=command.metric,
        amount=command.amount,
        expected=command.expected,
        target=command.target,
        useful=command.useful,
    )
    _put(state, stamp, service, command.new, choice)
    return Applied(number=command.new)


def objection(service: Service, count: int) -> Refused | None:
    """Why a service cannot have that many replicas; None if it can."""
    autoscale, name = service.spec.autoscale, service.key.service
    if autoscale is None or autoscale.bounded(count) == count:
        return None
    bounds = f"{autoscale.bounded(0)} to {autoscale.bounded(2**31)} replicas"
    return Refused(f"{name} autoscales with {bounds}, not {count}: change `x-orb.autoscale`")


def without_followers(
    state: State, app: AppKey, counts: Mapping[str, int]
) -> Mapping[str, int] | Refused:
    """The *counts* without those of sidecars that get them by following an autoscaling service.
    The only other number that such a sidecar can get is 0."""
    owners = _owners(state, _specs_of(state, app))
    following = [name for name, count in counts.items() if count and name in owners]
    for name in following:
        owner = owners[name]
        if counts[name] != counts.get(owner, state.services[ServiceKey(*app, name)].spec.replicas):
            return Refused(f"{name} {_as_many(owner)}, which autoscales: scale {owner} instead")
    return {name: count for name, count in counts.items() if name not in following}


def by_hand(state: State, stamp: Stamp, app: AppKey, counts: Mapping[str, int]) -> Iterator[str]:
    """Set the numbers of autoscaling services, from which they continue. Yields messages."""
    for name, count in counts.items():
        service = state.services[ServiceKey(*app, name)]
        old = service.spec.replicas
        if service.spec.autoscale is not None and old != count:
            choice = Choice(at=stamp.now, old=old, author=stamp.author)
            _put(state, stamp, service, count, choice)
            yield f"{name}: replicas {old} -> {count}, and autoscaling goes on from there"
        if service.spec.autoscale is not None and not count:
            again = f"a request or other load starts {name} again"
            yield f"warning: {again}, unless you apply it {TURNED_OFF}"


def lacking_sidecars(state: State, app: AppKey, scaled: Iterable[str]) -> Iterator[str]:
    """Warnings about unequal numbers of a service and its sidecar, if one of them is *scaled*."""
    specs = {one.name: one for one in _specs_of(state, app)}
    for sidecar in specs.values() if state.rules >= SIDECARS_FOLLOW_RULES else ():
        if (
            sidecar.is_job
            or sidecar.is_global
            or is_outgoing(state, ServiceKey(*app, sidecar.name))
        ):
            continue
        for name, _ in inside_of(sidecar):
            count = specs[name].replicas if name in specs else 0
            if 0 < sidecar.replicas < count and not {name, sidecar.name}.isdisjoint(scaled):
                yield (
                    f"warning: only {sidecar.replicas} of the {count} replicas of {name} will have "
                    f"{sidecar.name}; if each needs it, scale {sidecar.name} to {count} too"
                )
        for name in outnumbered_by(sidecar, specs):
            if not {name, sidecar.name}.isdisjoint(scaled):
                yield (
                    f"warning: {sidecar.name} has a volume and more replicas than {name}, so those "
                    "with data on another node can stay down; give both the same number"
                )


def _put(state: State, stamp: Stamp, service: Service, count: int, choice: Choice) -> None:
    spec = replace(service.spec, replicas=count)
    changed = replace(service, spec=spec, choice=choice)
    indexes.put_service(state, changed)
    replicas.begin_anew(state, service, changed)
    if service.key.service in state.ties.get(service.key.owner, ()):
        _follow(state, service.key.owner)
    about = replace(events.of_app(service.key.owner), service=service.key.service)
    told = f"{service.key.service}: {choice.old} → {count} replicas: {why(choice)}"
    if choice.metric and choice.useful is not None:
        told += f"; {_IDLERS}"
    autoscale = service.spec.autoscale
    is_most = autoscale is not None and count == autoscale.most and choice.useful is None
    is_load = choice.metric in {"requests", "cpu", "memory", "lag"}
    if is_most and is_load and max(choice.amount, choice.expected) > (count + 1) * choice.target:
        told += f"; `max` allows no more than {count}"
    events.record(state, stamp, "autoscale.replicas", told, about)


def why(choice: Choice) -> str:
    """The reason as text: `412 requests/s, target 50/s per replica`."""
    amount, target = choice.amount, choice.target
    match choice.metric:
        case "requests":
            rising = f", rising to {_number(choice.expected)}" if choice.expected else ""
            return f"{_number(amount)} requests/s{rising}, target {_number(target)}/s per replica"
        case "cpu":
            return f"{_number(amount / 1000)} CPUs used, target {target / 1000:.3g} per replica"
        case "memory":
            return f"{_size(amount)} of memory used, target {_size(target)} per replica"
        case "latency":
            seen = f"answers took {_number(amount)} ms" if amount else "no answer was measured"
            return f"{seen}, target {_number(target)} ms"
        case "lag":
            return f"{_number(amount)} waiting, target {_number(target)} per replica"
        case choices.IDLE:
            return "nobody asks for it"
        case choices.CALLED:
            return "somebody asks for it"
        case _:
            return _without_metric(choice)


def _without_metric(choice: Choice) -> str:
    if choice.metric == choices.RELEASED:
        return "by a release"
    if choice.useful is not None:
        return _IDLERS
    return f"by {choice.author}" if choice.author else "the bounds of `x-orb.autoscale`"


def of_sidecar(state: State, service: Service) -> Iterator[str]:
    """Explains the number of replicas of a sidecar that follows an autoscaling service."""
    owner = _owners(state, _specs_of(state, service.key.owner)).get(service.key.service)
    if owner is not None:
        yield f"it {_as_many(owner)}, which autoscales"


def scaled_sidecars(state: State, service: Service) -> list[Service]:
    """The sidecars that have as many replicas as this autoscaling service."""
    app, name = service.key.owner, service.key.service
    owners = _owners(state, _specs_of(state, app)) if followers_of(state, service) else {}
    return [state.services[ServiceKey(*app, one)] for one in owners if owners[one] == name]


def followers_of(state: State, service: Service) -> Sequence[str]:
    """The services that join the containers of this one."""
    ties = state.ties.get(service.key.owner)
    return () if ties is None else ties.followers.get(service.key.service, ())


def why_one_stays(spec: ServiceSpec, followers: Sequence[str] = ()) -> str:
    """Why a service keeps its last replica although its limits allow none; empty if it need not."""
    ports, container = spec.task.ports, spec.task.container
    if spec.autoscale is not None and spec.autoscale.lag is not None:
        return "it says how much work waits"
    if followers:
        return f"{', '.join(followers)} cannot run without it"
    if container.networking.mode or any(port.mode is not PublishMode.INGRESS for port in ports):
        return "it is asked past the proxies, which could not start it again"
    if joined_by(container) and (data_of(spec.task) or spec.task.placement.constraints):
        return "the service that it joins could move to a node where it cannot run"
    if any(one.ipv4_address or one.ipv6_address for one in container.networking.endpoints):
        return "requests to its fixed address pass no proxy"
    if any(port.protocol is not Protocol.TCP for port in ports):
        return "datagrams could not start it again"
    if not ports and not any(rule.port for rule in spec.ingress):
        return "nobody could start it again: `expose` its port"
    return "requests to its `hostname` may pass no proxy" if has_common_host_name(container) else ""


def explained(service: Service, followers: Sequence[str] = ()) -> Iterator[str]:
    """Explains the number of replicas of a service."""
    autoscale, choice = service.spec.autoscale, service.choice
    if autoscale is None:
        return
    bounds = f"autoscaling keeps {autoscale.least} to {autoscale.most} replicas"
    if autoscale.may_be_none and (reason := why_one_stays(service.spec, followers)):
        bounds += f", but always one: {reason}"
    if _is_below(service):
        bounds += ", but fewer now"
    if choice is None:
        yield f"{bounds}, and has not had to change their number yet"
    else:
        yield f"{bounds}; last it went from {choice.old} to {service.spec.replicas}: {why(choice)}"


def _number(amount: float) -> str:
    return f"{amount:.0f}" if amount >= 10 else f"{amount:.2g}"


def _size(amount: float) -> str:
    return f"{amount / 2**20:.0f}M" if amount < 2**30 else f"{amount / 2**30:.1f}G"
