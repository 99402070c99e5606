"""`orbctl dev`: plans that are kept, processes that are known, and a real cluster (slow)."""

import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from agent.config import read_config as read_agent
from cli import contexts, devplan
from cli.contexts import Context, resolve, save, use
from cli.dev_logs import Tail
from cli.dev_supervisor import LOG_BYTES_MAX, how_it_ended, limit_log_size, write_configs
from cli.devcluster import Wish, plan_for, prepare, stop
from cli.devplan import Plan, claim, directory_of, new_nodes, new_servers
from cli.main import main
from cli.processes import Process, end, process, start_mark
from controlplane.config import read_config as read_server
from orb.errors import Conflict, InvalidInput, NotFound
from tests.cluster.harness import PATIENCE_SECONDS


def a_plan(directory: Path) -> Plan:
    return Plan(
        directory=directory,
        context="dev",
        runtime="fake",
        reason="as asked for",
        docker_host="unix:///none",
        servers=new_servers(3, directory),
        nodes=new_nodes(4),
    )


# --- the plan ---------------------------------------------------------------------------------
def test_a_plan_is_read_as_it_was_written(tmp_path: Path) -> None:
    plan = a_plan(tmp_path)
    devplan.save(plan)
    assert devplan.load(tmp_path) == plan


@pytest.mark.usefixtures("home")
def test_agents_accept_their_folders_with_a_umask_for_groups(tmp_path: Path) -> None:
    plan = a_plan(tmp_path / ".orb" / "dev")
    before = os.umask(0o002)
    try:
        prepare(plan)
        write_configs(plan)
    finally:
        os.umask(before)
    modes = [folder.stat().st_mode & 0o777 for folder in plan.data("n1").parents[:3]]
    assert modes == [0o755, 0o700, 0o755]


def test_two_local_clusters_have_different_addresses_for_services(tmp_path: Path) -> None:
    first = a_plan(tmp_path)
    names = ("dev", "dev-2", "dev-16", "dev-17")
    assert [replace(first, context=name).service_network for name in names] == [
        "10.210.0.0/20",
        "10.210.16.0/20",
        "10.210.240.0/20",
        "10.210.0.0/20",
    ]


def test_local_clusters_of_two_people_have_different_addresses_and_keep_them(
    tmp_path: Path,
) -> None:
    ann, bob = a_plan(tmp_path / "ann"), a_plan(tmp_path / "bob")
    hers, lock = claim(ann)
    his, other = claim(bob)
    assert lock is not None
    assert other is not None
    with lock, other:
        assert hers != his
    again, lock = claim(bob)
    assert lock is not None
    with lock:
        assert again == his


def test_all_ports_differ_and_zones_take_turns(tmp_path: Path) -> None:
    plan = a_plan(tmp_path)
    ports = [port for one in plan.servers for port in (one.client_port, one.peer_port)]
    assert len(set(ports)) == 6
    assert [node.zone for node in plan.nodes] == ["a", "b", "c", "a"]


@pytest.mark.parametrize("count", [0, 2, 7, -1])
def test_counts_without_sense_are_refused(count: int, tmp_path: Path) -> None:
    with pytest.raises(InvalidInput):
        new_servers(count, tmp_path)


def test_the_nearest_cluster_above_is_meant(tmp_path: Path) -> None:
    deep = tmp_path / "a" / "b"
    deep.mkdir(parents=True)
    assert directory_of(None, deep) == deep / ".orb/dev"
    devplan.save(a_plan(tmp_path / ".orb/dev"))
    assert directory_of(None, deep) == tmp_path / ".orb/dev"
    assert directory_of(Path("/else"), deep) == Path("/else")


def test_a_second_start_keeps_the_plan_but_for_what_was_asked(home: Path) -> None:
    directory = home / ".orb/dev"
    old = a_plan(directory)
    devplan.save(old)
    same = plan_for(Wish(directory=directory))
    assert (same.servers, same.nodes, same.runtime) == (old.servers, old.nodes, "fake")
    grown = plan_for(Wish(directory=directory, nodes=5))
    assert (grown.servers, grown.nodes) == (old.servers, new_nodes(5))
    with pytest.raises(InvalidInput, match="cannot be changed"):
        plan_for(Wish(directory=directory, servers=5))


def test_options_that_a_running_cluster_does_not_follow_are_named(tmp_path: Path) -> None:
    plan = a_plan(tmp_path)
    same = Wish(directory=tmp_path, servers=3, nodes=4, runtime="fake")
    other = Wish(directory=tmp_path, servers=1, nodes=5, runtime="process")
    assert [wish.unmet_by(plan) for wish in (Wish(directory=tmp_path), same, other)] == [
        [],
        [],
        ["--servers 1", "--nodes 5", "--runtime process"],
    ]


def test_the_name_of_a_cluster_whose_folder_was_removed_is_free(home: Path) -> None:
    wish = Wish(directory=home / "dev", runtime="fake")
    prepare(plan_for(wish))
    assert plan_for(replace(wish, directory=home / "other")).context == "dev-2"
    shutil.rmtree(home / "dev")
    assert plan_for(wish).context == "dev"


def test_nodes_and_the_user_that_were_forgotten_are_back_after_the_next_start(home: Path) -> None:
    plan = a_plan(home / "shop/.orb/dev")
    prepare(plan)
    before = {path: path.read_bytes() for path in plan.certificates.glob("*/*/cert.pem")}
    prepare(plan)
    new = {path.parent.parent.name for path, old in before.items() if path.read_bytes() != old}
    assert new == {"nodes", "users"}


def test_a_copy_of_a_local_cluster_ends_and_deletes_nothing_of_the_original(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    prepare(a_plan(home / "shop/.orb/dev"))
    shutil.copytree(home / "shop", home / "copy")
    monkeypatch.chdir(home / "copy")
    for words in (("dev", "-d"), ("dev", "stop", "--wipe", "-y"), ("dev", "status")):
        result = CliRunner().invoke(main, words)
        assert result.exit_code == 1
        assert f"is a copy of the local cluster in {home / 'shop/.orb/dev'}" in result.output
    assert (home / "copy/.orb/dev/cluster.json").is_file()


def test_the_command_that_deletes_a_copy_names_nothing_else(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    prepare(a_plan(home / "shop/.orb/dev"))
    monkeypatch.chdir(shutil.copytree(home / "shop", home / "shop copy"))
    command = CliRunner().invoke(main, ["dev", "status"]).output.split("`")[1]
    assert shlex.split(command) == ["rm", "-r", str(home / "shop copy/.orb/dev")]


def test_a_suggested_wipe_names_the_folder_of_the_command(home: Path) -> None:
    prepare(a_plan(home / "project/.orb/dev"))
    prepare(a_plan(other := home / "other one"))
    shown = CliRunner().invoke(main, ["dev", "--servers", "1", "--dir", str(other)]).output
    assert shlex.split(shown.split("`")[1])[1:] == ["dev", "stop", "--wipe", "--dir", str(other)]


def test_a_stop_says_how_the_same_cluster_starts_again(home: Path) -> None:
    prepare(a_plan(other := home / "other one"))
    shown = CliRunner().invoke(main, ["dev", "stop", "--dir", str(other)]).output
    assert shlex.split(shown.split("`")[1]) == ["orbctl", "dev", "--dir", str(other)]


def test_the_cluster_here_is_not_wiped_in_place_of_a_named_one(home: Path) -> None:
    prepare(plan := a_plan(home / "project/.orb/dev"))
    for name, expected in (("other", (2, True)), ("", (2, True)), (plan.context, (0, False))):
        result = CliRunner().invoke(main, ["--context", name, "dev", "stop", "--wipe", "-y"])
        assert (result.exit_code, plan.directory.exists()) == expected


def test_what_is_meant_for_a_local_cluster_that_was_moved_reaches_no_other_one(home: Path) -> None:
    prepare(a_plan(home / "shop/.orb/dev"))
    save(Context(name="prod", servers=("127.0.0.1:1",), certificates=home))
    use("prod")
    (home / "shop").rename(home / "moved")
    with pytest.raises(NotFound, match="was moved or copied there"):
        resolve(None, os.environ, home / "moved")
    prepare(devplan.load(home / "moved/.orb/dev"))
    assert resolve(None, os.environ, home / "moved").folder == home / "moved"


def test_a_local_cluster_with_a_damaged_context_is_not_replaced_by_another_one(home: Path) -> None:
    prepare(plan := a_plan(home / "shop/.orb/dev"))
    save(Context(name="prod", servers=("127.0.0.1:1",), certificates=home))
    use("prod")
    (contexts.home() / "contexts" / f"{plan.context}.toml").write_text("")
    with pytest.raises(InvalidInput, match="cannot be read"):
        resolve(None, os.environ, home / "shop")
    assert resolve(None, os.environ, home).name == "prod"
    prepare(plan)
    assert resolve(None, os.environ, home / "shop").name == plan.context


def test_a_local_cluster_leaves_the_context_of_one_that_took_its_name(home: Path) -> None:
    """Commands in the folder of the other one would reach the current context."""
    prepare(a_plan(home / "shop/.orb/dev"))
    save(Context(name="prod", servers=("127.0.0.1:1",), certificates=home))
    use("prod")
    (home / "shop").rename(home / "moved")
    prepare(plan_for(Wish(directory=home / "blog/.orb/dev", runtime="fake")))
    blog = resolve(None, os.environ, home / "blog")
    moved = devplan.load(home / "moved/.orb/dev")
    assert (blog.name, plan_for(Wish(directory=moved.directory)).context) == ("dev", "dev-2")
    stop(moved, keep_tasks=True, wipe=True, tell=lambda _: None)
    assert resolve(None, os.environ, home / "blog") == blog


def test_a_second_start_keeps_the_environment_of_the_context(home: Path) -> None:
    plan = a_plan(home / "shop/.orb/dev")
    prepare(plan)
    save(context := replace(resolve("dev", os.environ, home), environment="test"))
    prepare(plan)
    assert resolve("dev", os.environ, home) == context


def test_a_port_that_another_program_has_is_named(tmp_path: Path) -> None:
    plan = a_plan(tmp_path)
    with socket.socket() as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # as the search for ports does
        other.bind(("127.0.0.1", plan.servers[1].peer_port))
        other.listen()
        with pytest.raises(Conflict, match=f"port {plan.servers[1].peer_port}"):
            devplan.check_ports(plan.servers)


def test_a_cluster_wants_a_folder_of_its_own_and_deletes_nothing_else(home: Path) -> None:
    project = home / "project"
    (project / "main.py").write_text("work")
    plan = a_plan(project)
    with pytest.raises(InvalidInput, match="which does not belong to a local cluster"):
        prepare(plan)
    assert [each.name for each in project.iterdir()] == ["main.py"]
    devplan.save(plan)  # by an older version
    prepare(plan)
    stop(plan, keep_tasks=True, wipe=True, tell=lambda _: None)
    assert [each.name for each in project.iterdir()] == ["main.py"]


@pytest.mark.parametrize("name", ["data", "certs"])
def test_a_new_cluster_takes_over_no_folder_that_is_named_like_one_of_its_own(
    home: Path, name: str
) -> None:
    """Wiping the cluster would delete it."""
    (home / "work" / name).mkdir(parents=True)
    plan = a_plan(home / "work")
    with pytest.raises(InvalidInput, match=f"contains {name}, which does not belong"):
        prepare(plan)
    (home / "work/.gitignore").write_text("*\n")  # a first start that was interrupted
    prepare(plan)
    assert devplan.load(home / "work") == plan


def test_a_damaged_plan_is_refused_with_its_file(tmp_path: Path) -> None:
    (tmp_path / "cluster.json").write_text("{}")
    with pytest.raises(InvalidInput, match=r"cluster\.json cannot be read"):
        devplan.load(tmp_path)
    with pytest.raises(NotFound):
        devplan.load(tmp_path / "none")


def test_the_programs_understand_their_configuration(tmp_path: Path) -> None:
    plan = a_plan(tmp_path)
    children = {child.name: child for child in write_configs(plan)}
    server = read_server(["--config", str(children["s2"].config)], {})
    assert str(server.client_listener) == plan.servers[1].address
    assert sorted(server.servers) == ["s1", "s2", "s3"]
    assert server.service_network == plan.service_network
    agent = read_agent(["--config", str(children["n3"].config)], {})
    assert [str(address) for address in agent.servers] == list(plan.addresses)
    assert (agent.runtime.value, agent.labels) == ("fake", {"zone": "c"})


# --- processes --------------------------------------------------------------------------------
def test_a_process_is_known_by_its_start_too() -> None:
    own = process(os.getpid())
    assert own.is_running
    assert not Process(own.pid, "another start").is_running
    assert not replace(own, started="another start").send(signal.SIGKILL)
    assert start_mark(2**22 - 1) == ""


@pytest.mark.slow
def test_what_does_not_end_when_asked_is_killed() -> None:
    code = "import signal, time\nsignal.signal(15, signal.SIG_IGN)\nprint()\ntime.sleep(60)"
    with subprocess.Popen([sys.executable, "-u", "-c", code], stdout=subprocess.PIPE) as stubborn:
        assert stubborn.stdout is not None
        stubborn.stdout.readline()
        end([process(stubborn.pid)], within_s=0.2)
        assert stubborn.wait() == -signal.SIGKILL


def test_an_end_is_told_in_words() -> None:
    assert [how_it_ended(code) for code in (0, 3, -9)] == [
        "ended with exit code 0",
        "ended with exit code 3",
        "was ended by SIGKILL",
    ]


# --- logs -------------------------------------------------------------------------------------
def test_a_tail_gives_whole_lines_and_survives_a_cut(tmp_path: Path) -> None:
    log = tmp_path / "s1.log"
    log.write_bytes(b"old\n")
    tail = Tail(log, "s1", "cyan")
    with log.open("ab") as file:
        file.write(b"one\ntw")
        file.flush()
        assert list(tail.lines()) == ["one"]
        file.write(b"o\n")
        file.flush()
        assert list(tail.lines()) == ["two"]
        os.truncate(log, 0)
        assert list(tail.lines()) == []
        file.write(b"new\n")
        file.flush()
        assert list(tail.lines()) == ["new"]


def test_a_log_that_grows_too_large_is_set_aside(tmp_path: Path) -> None:
    log = tmp_path / "s1.log"
    log.write_bytes(b"x" * (LOG_BYTES_MAX + 1))
    limit_log_size(log)
    assert log.stat().st_size == 0
    assert (tmp_path / "s1.log.1").stat().st_size == LOG_BYTES_MAX + 1


# --- a real cluster ---------------------------------------------------------------------------
class Machine:
    """A folder and a home in which orbctl runs as a process of its own."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.environment = {
            **os.environ,
            "XDG_CONFIG_HOME": str(folder / "config"),
            "PYTHONPATH": str(Path(__file__).parents[2]),
        }
        for name in ("ORB_SERVERS", "ORB_CERTS", "ORB_CONTEXT"):
            self.environment.pop(name, None)

    def orbctl(self, *arguments: str, fails: bool = False) -> str:
        done = subprocess.run(
            [sys.executable, "-P", "-m", "cli.main", *arguments],
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=PATIENCE_SECONDS,
            check=False,
        )
        assert (done.returncode != 0) == fails, done.stdout + done.stderr
        return done.stdout

    def processes(self) -> dict[str, int]:
        """The pid of each server and node; 0 for one that does not run just now."""
        arguments = [sys.executable, "-P", "-m", "cli.main", "dev", "status", "-o", "json"]
        done = subprocess.run(
            arguments, cwd=self.folder, env=self.environment, capture_output=True, check=False
        )
        status = json.loads(done.stdout)
        return {part["name"]: part["pid"] or 0 for part in (*status["servers"], *status["nodes"])}


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    machine = Machine(tmp_path)
    yield machine
    if (tmp_path / ".orb/dev/cluster.json").is_file():
        machine.orbctl("dev", "stop", "--wipe", "-y")


@pytest.mark.slow
@pytest.mark.long
def test_a_local_cluster_lives_heals_rests_and_is_forgotten(machine: Machine) -> None:
    start = ("dev", "-d", "--servers", "1", "--nodes", "2", "--runtime", "process")
    machine.orbctl(*start)
    first = machine.processes()
    assert sorted(first) == ["n1", "n2", "s1"]
    (machine.folder / "compose.yaml").write_text(
        "application: idle\nimage: none\ncommand: sleep 600\nreplicas: 2\n"
    )
    machine.orbctl("apply", "--timeout", "60s")

    machine.orbctl("dev", "-d")  # twice is harmless
    assert machine.processes() == first

    os.kill(first["n1"], signal.SIGKILL)  # what ends is started again
    deadline = time.monotonic() + PATIENCE_SECONDS
    while (again := machine.processes())["n1"] in {0, first["n1"]}:
        assert time.monotonic() < deadline
    assert again["s1"] == first["s1"]

    machine.orbctl("dev", "stop")  # it rests: nothing runs, all is remembered
    assert not any(start_mark(pid) for pid in again.values())
    machine.orbctl("dev", "-d")
    services = json.loads(machine.orbctl("get", "services", "-o", "json"))["items"]
    assert [(each["name"], each["desired"]) for each in services] == [("idle", 2)]

    machine.orbctl("dev", "stop", "--wipe", "-y")
    assert not (machine.folder / ".orb/dev").exists()
    machine.orbctl("status", fails=True)
