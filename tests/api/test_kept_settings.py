"""Services without reservations hold less than they did; nothing is replaced for that."""

from dataclasses import replace

import pytest

from controlplane.api.kept_settings import with_kept_reservations, with_kept_settings
from controlplane.state.commands import ApplyApp
from orb.autoscale import Autoscale
from orb.container import Networking
from orb.contents import FOLDER_OPTIONS, ConfigSpec, FileKind, Grant, digest_of
from orb.resources import Resources
from orb.spec import (
    DEFAULT_RESERVATION,
    IDLE_RESERVATION,
    Condition,
    Dependency,
    Port,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import Ingress
from orb.v1 import control_pb2 as pb
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.settling import Toy


def holding(reserved: Resources, image: str = "app:v1") -> ServiceSpec:
    spec = a_service_spec()
    container = replace(spec.task.container, image=image)
    return replace(spec, task=replace(spec.task, container=container, reservations=reserved))


def held_after(before: ServiceSpec, new: ServiceSpec) -> Resources:
    toy = Toy(nodes=1)
    toy.apply_app(before)
    command = ApplyApp(environment="default", spec=an_app_spec(new))
    return with_kept_reservations(toy.state, command).spec.services[0].task.reservations


def test_a_service_holds_what_it_held_until_it_changes() -> None:
    old = holding(DEFAULT_RESERVATION)

    assert held_after(old, holding(IDLE_RESERVATION)) == DEFAULT_RESERVATION
    assert held_after(old, holding(IDLE_RESERVATION, "app:v2")) == IDLE_RESERVATION
    assert held_after(old, holding(Resources(500))) == Resources(500)
    assert held_after(holding(Resources(500)), holding(IDLE_RESERVATION)) == IDLE_RESERVATION
    assert held_after(holding(Resources(50)), holding(IDLE_RESERVATION)) == IDLE_RESERVATION


def test_a_service_that_says_how_much_it_reserves_gets_that() -> None:
    toy = Toy(nodes=1)
    toy.apply_app(holding(DEFAULT_RESERVATION))
    new = an_app_spec(holding(IDLE_RESERVATION))
    command = ApplyApp(environment="default", spec=new)
    assert with_kept_reservations(toy.state, command, reserving=("web",)).spec == new
    request = pb.ApplyRequest(keys_known=1, reserving=["web"])
    assert with_kept_settings(toy.state, command, request).spec == new


def test_an_older_client_removes_no_keys_that_it_does_not_know() -> None:
    """It reads a service without them, and sends it back (`--keep`), maybe with another image."""
    rules = (Ingress(host="a.example", strip=True), Ingress(host="b.example", sticky=True))
    plain = replace(holding(Resources(500)), ingress=tuple(Ingress(host=r.host) for r in rules))
    port = Port(target=80, published=8080)
    task = replace(plain.task, ports=(port,))
    full = replace(
        plain,
        task=replace(task, ports=(replace(port, application="tcp"),)),
        ingress=rules,
        autoscale=Autoscale(most=9, requests=50.0),
    )
    toy = Toy(nodes=1)
    toy.apply_app(full)

    def meant(spec: ServiceSpec, known: int) -> ServiceSpec:
        command = ApplyApp(environment="default", spec=an_app_spec(spec))
        made = with_kept_settings(toy.state, command, pb.ApplyRequest(keys_known=known))
        return made.spec.services[0]

    read = replace(plain, task=task)
    assert meant(read, 0) == full
    assert meant(replace(read, replicas=7, ingress=read.ingress[1:]), 0) == replace(
        full, replicas=7, ingress=rules[1:]
    )
    assert meant(read, 1) == read, "who knows them has removed them"


def test_a_policy_that_an_older_client_changes_is_no_longer_the_unnamed_one() -> None:
    policy = RestartPolicy(condition=RestartCondition.ON_FAILURE)
    migration = a_service_spec("migrate", restart=replace(policy, ends_if_lost=True))
    setup = replace(a_service_spec("setup"), may_finish=True)
    toy = Toy(nodes=1)
    toy.apply_app(migration, setup)

    def meant(*services: ServiceSpec) -> tuple[ServiceSpec, ...]:
        command = ApplyApp(environment="default", spec=an_app_spec(*services))
        return with_kept_settings(toy.state, command, pb.ApplyRequest()).spec.services

    read = a_service_spec("migrate", restart=policy), a_service_spec("setup")
    assert meant(*read) == (migration, setup)
    changed = a_service_spec("migrate"), a_service_spec("setup", restart=policy)
    assert meant(*changed) == changed


def from_older_client(before: list[ServiceSpec], sent: list[ServiceSpec]) -> list[ServiceSpec]:
    """What the services that an `orbctl` of the first release sends are taken for."""
    toy = Toy(nodes=1)
    toy.apply_app(a_service_spec())
    [(key, app)] = toy.state.apps.items()
    configs = (ConfigSpec(name="run", digest=digest_of(b"")),)
    stored = replace(an_app_spec(*before), configs=configs)
    kept = toy.state.releases[key]
    toy.state.releases[key] = {app.release: replace(kept[app.release], spec=stored)}
    command = ApplyApp(environment="default", spec=replace(an_app_spec(*sent), configs=configs))
    return list(with_kept_settings(toy.state, command, pb.ApplyRequest()).spec.services)


def limited(reserved: int, limit: int = 0, image: str = "app:v1") -> ServiceSpec:
    spec = holding(replace(IDLE_RESERVATION, milli_cpus=reserved), image)
    return replace(spec, task=replace(spec.task, limits=Resources(limit)))


def with_file(mode: int, tmpfs: dict[str, str], image: str = "app:v1") -> ServiceSpec:
    spec = limited(500, image=image)
    file = Grant(
        kind=FileKind.CONFIG, name="run", digest=digest_of(b""), target="/init/run", mode=mode
    )
    container = replace(spec.task.container, files=(file,), tmpfs=tmpfs)
    return replace(spec, task=replace(spec.task, container=container))


@pytest.mark.parametrize(
    ("stored", "sent"),
    [
        (limited(10), limited(100)),
        (limited(10, limit=50), limited(50, limit=50)),
        (with_file(0o555, {}), with_file(0o444, {})),
        (with_file(0o644, {}), with_file(0o444, {})),
        (with_file(0o755, {}), with_file(0o444, {})),
        (with_file(0o755, {}), with_file(0o555, {})),
        (with_file(0o444, {"/init": FOLDER_OPTIONS, "/run": ""}), with_file(0o444, {"/run": ""})),
    ],
)
def test_the_defaults_of_an_older_client_are_no_change(
    stored: ServiceSpec, sent: ServiceSpec
) -> None:
    assert from_older_client([stored], [sent]) == [stored]


@pytest.mark.parametrize(
    ("stored", "sent"),
    [
        (limited(10), limited(100, image="app:v2")),
        (limited(10), limited(50)),
        (limited(500), limited(100)),
        (limited(100), limited(10)),
        (with_file(0o400, {}), with_file(0o444, {})),
        (with_file(0o444, {}), with_file(0o555, {})),
        (with_file(0o644, {}), with_file(0o555, {})),
        (with_file(0o600, {}), with_file(0o400, {})),
        (with_file(0o444, {"/in": FOLDER_OPTIONS}), with_file(0o444, {})),
        (with_file(0o555, {"/init": FOLDER_OPTIONS}), with_file(0o444, {}, "app:v2")),
    ],
)
def test_a_change_by_an_older_client_counts(stored: ServiceSpec, sent: ServiceSpec) -> None:
    assert from_older_client([stored], [sent]) == [sent]


def test_an_older_client_lets_nothing_run_beside_itself_that_must_run_alone() -> None:
    need = Dependency(service="migrate", condition=Condition.COMPLETED)
    task = a_service_spec().task
    container = replace(task.container, networking=Networking(mode="host"))
    sent = [
        replace(a_service_spec("exporter"), task=replace(task, container=container)),
        a_service_spec("migrate"),
        replace(a_service_spec(), depends_on=(need,)),
    ]
    stored = [replace(one, update=UpdateConfig(order=UpdateOrder.STOP_FIRST)) for one in sent]
    assert from_older_client(stored, sent) == [stored[0], stored[1], sent[2]]
