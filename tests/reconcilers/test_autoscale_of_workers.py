"""A service that works without requests does not scale to zero."""

from dataclasses import replace

import pytest

from controlplane.autoscale.load import Load, Metric, Workload
from orb.resources import Resources
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_autoscale_after_failure import SLEEPS, WEB, web


@pytest.mark.parametrize(
    ("cpu", "milli_cpus", "used", "replicas"),
    [(0.5, 1_000, 510, 1), (0.5, 1_000, 490, 0), (0.5, 10, 50, 0), (None, 1_000, 900, 0)],
    ids=["at its target", "below it", "only health checks", "no target"],
)
def test_it_sleeps_unless_it_uses_the_cpu_of_its_target(cpu, milli_cpus, used, replicas):
    spec = web("worker")
    task = replace(spec.task, reservations=Resources(milli_cpus=milli_cpus))
    load = Load()
    load.add(0, used, noise=1, keep_s=60)
    toy = Toy(workloads={WEB: Workload(can_wake=True, idle_since_s=0, loads={Metric.CPU: load})})
    toy.apply_app(replace(spec, task=task, autoscale=replace(SLEEPS, cpu=cpu, most=1)))
    toy.run(300, 5_000)
    assert toy.state.services[WEB].spec.replicas == replicas


def replicas_after(samples, milli_cpus, replicas):
    """Each sample is the CPU of all replicas in 10 s; they have never had a request."""
    spec, load = web("worker"), Load()
    task = replace(spec.task, reservations=Resources(milli_cpus=milli_cpus))
    scaling = replace(SLEEPS, requests=None, cpu=0.5, most=replicas)
    toy = Toy(workloads={WEB: Workload(can_wake=True, idle_since_s=0, loads={Metric.CPU: load})})
    toy.apply_app(replace(spec, task=task, replicas=replicas, autoscale=scaling))
    for used in samples:
        load.add(toy.now / 1000, used, noise=1, keep_s=60)
        toy.run(10, 5_000)
    return toy.state.services[WEB].spec.replicas


def test_a_worker_stays_whose_replicas_each_use_little():
    assert replicas_after([3 * 50] * 30, milli_cpus=10, replicas=3) == 3


@pytest.mark.parametrize(("quiet", "replicas"), [(2, 1), (12, 0)])
def test_a_worker_sleeps_only_after_a_pause_as_long_as_down_after(quiet, replicas):
    assert replicas_after([900] * 30 + [5] * quiet, milli_cpus=1_000, replicas=1) == replicas
