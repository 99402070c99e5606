"""No change without their profile runs tools again: random manifests and edits, through the real
command line logic and the real decisions."""

import json
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random

import pytest

from cli.apply_arguments import selected
from cli.apply_release import Seen, with_other_services
from controlplane.api.look import Filter
from controlplane.api.services import services
from controlplane.state.commands import ApplyApp, RestartServices
from controlplane.state.tables import Task
from orb.ids import AppKey, TaskId
from orb.lifecycle import ReleaseStatus, TaskState
from orb.manifest import load
from orb.spec import AppSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.reconcilers.settling import Toy, failed
from tests.soak import blocks

APP = AppKey("default", "shop")
KINDS = (
    {"restart": "no"},
    {"restart": "no", "scale": 2},
    {"restart": "no", "scale": 0},
    {"deploy": {"mode": "replicated-job", "restart_policy": {"max_attempts": 1}}},
    {"deploy": {"mode": "global-job", "restart_policy": {"condition": "none"}}},
)
SHARED = ({}, {}, {"configs": ["settings"]}, {"networks": ["back"]}, {"volumes": ["data:/data"]})


def a_manifest(rng: Random) -> dict:
    tools: dict[str, dict] = {}
    for number in range(rng.randint(1, 4)):
        earlier = [name for name, one in tools.items() if one.get("scale") != 0]
        needs = dict.fromkeys(earlier, "service_completed_successfully") | {"db": "service_started"}
        tools[f"tool{number}"] = {
            "image": rng.choice(["succeeds", "succeeds", "fails"]),
            "profiles": ["tools"],
            "depends_on": {
                name: {"condition": condition, "restart": rng.random() < 0.5}
                for name, condition in needs.items()
                if rng.random() < 0.6
            },
            **rng.choice(KINDS),
            **rng.choice(SHARED),
        }
    servers = {
        "db": {"image": "store:0", "volumes": ["data:/data"], "networks": ["back"]},
        "web": {"image": "web", "configs": ["settings"]},
        "admin": {"image": "admin", "profiles": ["tools"], "restart": "always"},
    }
    return {
        "name": "shop",
        "services": servers | tools,
        "configs": {"settings": {"content": "0"}},
        "networks": {"back": {}},
        "volumes": {"data": {}},
    }


def has_idle_dependent(manifest: dict) -> bool:
    """A rollback restores what any service needs, also one without replicas (docs/releases.md)."""
    idle = (one for one in manifest["services"].values() if one.get("scale") == 0)
    return any(one["depends_on"].keys() - {"db"} for one in idle)


def edit(manifest: dict, rng: Random, number: int, *, may_fail: bool) -> None:
    """Change one thing, or nothing."""
    db = manifest["services"]["db"]
    db["image"] = db["image"].removeprefix("crashes-")
    match rng.randrange(5):
        case 0:
            db["image"] = f"store:{number}"
        case 1 if may_fail and not has_idle_dependent(manifest):
            db["image"] = f"crashes-store:{number}"
        case 2:
            manifest["configs"]["settings"]["content"] = str(number)
        case 3:
            manifest["networks"]["back"]["labels"] = {"edit": str(number)}


@dataclass
class Cluster:
    folder: Path
    toy: Toy = field(default_factory=lambda: Toy(nodes=2))
    runs: dict[TaskId, str] = field(default_factory=dict)
    broken: str = ""
    """A tool that fails, whatever its image is."""

    def __post_init__(self) -> None:
        self.toy.behaviour = self._behaviour

    def _behaviour(self, task: Task) -> Report | None:
        image = self.toy.state.spec_of(task).container.image
        if task.replica.service.startswith("tool"):
            self.runs[task.id] = task.replica.name
        if task.replica.service == self.broken:
            return failed(task)
        if image.startswith("succeeds") and task.state is TaskState.RUNNING:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return failed(task) if image.startswith(("fails", "crashes")) else None

    def seen(self) -> Seen:
        state = self.toy.state
        if APP not in state.apps:
            return Seen(0)
        number = state.apps[APP].release
        views = services(replace(a_look(state), now=self.toy.now), Filter())
        return Seen(number, state.releases[APP][number].spec, tuple(views))

    def apply(self, manifest: dict, how: str) -> None:
        if how == "deleted":
            others = {k: v for k, v in manifest["services"].items() if not k.startswith("tool")}
            manifest = manifest | {"services": others}
        (self.folder / "compose.yaml").write_text(json.dumps(manifest))
        loaded = load([self.folder], environment={}, profiles=["tools"] if how == "tools" else [])
        if how == "only":
            loaded = selected(loaded, ["db", "web"], with_needs=True)
        spec = with_other_services(
            self.seen(), loaded.app, loaded, keep=how == "keep", only=how == "only"
        )
        self.toy.do(ApplyApp(environment="default", spec=spec, contents=loaded.contents))
        self.toy.run(120, step_ms=5_000)


def run_again(cluster: Cluster, manifest: dict, rng: Random) -> None:
    """Restart or change a tool, which may fail this time."""
    tools = {k: v for k, v in manifest["services"].items() if k.startswith("tool")}
    cluster.broken = rng.choice(["", *tools, *tools])
    if rng.random() < 0.5:
        cluster.toy.do(RestartServices(app=APP, services=(rng.choice([*tools]),)))
        cluster.toy.run(120, step_ms=5_000)
        return
    action = rng.choice(["pause", "continue", "rollback"])
    for one in rng.sample([*tools.values()], rng.randint(1, len(tools))):
        deploy = one.get("deploy", {})
        update = {} if "mode" in deploy else {"update_config": {"failure_action": action}}
        one.update(image=f"{one['image']}:2", deploy=deploy | update)
    cluster.apply(manifest, "tools")


def has_new_tool_to_undo(cluster: Cluster, first: AppSpec) -> bool:
    """A rollback also undoes an unfinished release, and so runs the former version of its work."""
    seen = cluster.seen()
    new = {one.name for one in seen.spec.services if one not in first.services}
    has_completed = any(view.completed for view in seen.services if view.name in new)
    return has_completed and cluster.toy.release()[1] is not ReleaseStatus.DONE


def play(seed: int, folder: Path) -> None:
    rng, cluster = Random(seed), Cluster(folder)
    manifest = a_manifest(rng)
    for one in manifest["services"].values() if seed % 4 == 1 else ():
        one["image"] = one["image"].replace("fails", "succeeds")
    cluster.apply(manifest, "tools")
    first = cluster.seen().spec
    if seed % 2:
        run_again(cluster, manifest, rng)
    runs = dict(cluster.runs)
    for number in range(1, 4):
        edit(manifest, rng, number, may_fail=not has_new_tool_to_undo(cluster, first))
        cluster.apply(manifest, rng.choice(["plain", "plain", "keep", "only", "deleted"]))
        assert cluster.runs == runs, seed
        assert len(cluster.toy.where("admin/1")) == 1, seed
        if not manifest["services"]["db"]["image"].startswith("crashes"):
            assert cluster.toy.release()[1] is ReleaseStatus.DONE, seed


@pytest.mark.parametrize("block", blocks(20, tested=2))
def test_no_apply_without_their_profile_runs_tools_again(block: int, tmp_path: Path) -> None:
    for seed in range(block * 25, (block + 1) * 25):
        play(seed, tmp_path)
