"""The CPU time of autoscaling on the leader. Repeat with: python -m bench.autoscaled

2,000 services with 10 replicas each scale by requests, CPU or latency. Each of 200 nodes reports on
100 services every two seconds. The leader makes a pass every 250 ms.
"""

import time
from dataclasses import replace

from controlplane.metrics.workloads import Workloads
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.survey import look
from controlplane.routing.traffic import REPORT_MS
from controlplane.state.view import View
from orb.autoscale import Autoscale
from orb.ids import Millis, NodeName
from orb.metrics import TaskMetrics
from orb.routes import LATENCY_BOUNDS_MS, Traffic
from tests.factories import NOW, a_node, a_service, a_state_with, a_task, some_facts

SERVICES, REPLICAS, NODES, TOLD_BY_EACH = 2_000, 10, 200, 100
PASS_MS = 250
SECONDS = 60
KINDS = (
    Autoscale(most=20, requests=50.0),
    Autoscale(most=20, cpu=0.75),
    Autoscale(most=20, latency_ms=Millis(200)),
)


def main() -> None:
    """Print the figures."""
    services = [a_service(f"web{number}", replicas=REPLICAS) for number in range(SERVICES)]
    chosen = [
        replace(one, spec=replace(one.spec, autoscale=KINDS[number % len(KINDS)]))
        for number, one in enumerate(services)
    ]
    tasks = [
        a_task(
            number, f"web{number // REPLICAS}/{number % REPLICAS + 1}", node=f"n{number % NODES}"
        )
        for number in range(SERVICES * REPLICAS)
    ]
    facts = [replace(some_facts(f"n{one}"), proxy="haproxy", can_hold=True) for one in range(NODES)]
    nodes = [replace(a_node(one.name), facts=one) for one in facts]
    state = a_state_with(*chosen, *tasks, *nodes)
    usage = {task.id: TaskMetrics(task=task.id, cpu_millis=50) for task in tasks}
    counts = (20,) + (0,) * len(LATENCY_BOUNDS_MS)
    traffic = [
        Traffic(service=one.key, revision=1, requests=20, latency_ms=counts) for one in chosen
    ]
    workloads, listening = Workloads(), 0.0
    passes: list[float] = []
    for now in range(NOW, NOW + SECONDS * 1_000, PASS_MS):
        at = Millis(now)
        began = time.process_time()
        for number in range(NODES) if now % REPORT_MS == 0 else ():
            first = number * TOLD_BY_EACH % SERVICES
            told = traffic[first : first + TOLD_BY_EACH]
            workloads.counted(NodeName(f"n{number}"), told, at)
        listening += time.process_time() - began
        heard = dict.fromkeys((one.name for one in nodes), at)
        view = View(state=state, heard=heard, usage=usage, workloads=workloads.known)
        survey = look(view, at)
        began = time.process_time()
        workloads.sample(view, at)
        list(autoscale(survey))
        passes.append(time.process_time() - began)
    longest = max(passes)
    share = 100 * (listening + sum(passes)) / SECONDS
    print(f"{SERVICES} services: {share:.1f} % of a core, {1_000 * longest:.0f} ms at most at once")


if __name__ == "__main__":
    main()
