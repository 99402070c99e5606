"""Services without reservations hold less than they did; nothing is replaced for that."""

from dataclasses import replace

from controlplane.api.kept_settings import with_kept_reservations, with_kept_settings
from controlplane.state.commands import ApplyApp
from orb.autoscale import Autoscale
from orb.resources import Resources
from orb.spec import (
    DEFAULT_RESERVATION,
    IDLE_RESERVATION,
    Port,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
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
