"""The verbs that look closer or change nodes, as a person in a pipe sees them."""

import io
import json
import os
import socket
import subprocess
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from cli.terminal import has_input
from orb.contents import FileKind
from orb.lifecycle import Availability
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.conftest import PATIENT_ORBCTL, Orbctl
from tests.cli.fake_control import (
    FakeCluster,
    Refusal,
    a_log_line,
    a_node_view,
    a_release_view,
    a_replica_view,
    a_service_view,
    a_status,
    an_event_view,
)
from tests.cli.test_origin import a_refused_plan
from tests.factories import a_grant, a_service_spec, an_app_spec, with_files

Golden = Callable[[str, str], None]


# --- status -----------------------------------------------------------------------------------
def test_the_json_of_status_is_a_contract(orbctl: Orbctl, golden: Golden) -> None:
    result = orbctl("status", "-o", "json")
    assert (result.exit_code, result.stderr) == (0, "")
    golden("cli/status.json", result.stdout)


def test_a_wide_status_lists_nodes_too_and_names_are_those_of_services(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services = [a_service_view()]
    cluster.nodes = [a_node_view("n1")]

    wide = orbctl("status", "-o", "wide")
    names = orbctl("status", "-o", "name")

    headings = [line.split() for line in wide.stdout.splitlines() if "LABELS" in line]
    assert [words[0] for words in headings] == ["NAME"]
    assert "UPDATED" in wide.stdout
    assert (wide.exit_code, names.exit_code, names.stdout) == (0, 0, "shop.web\n")


def test_status_tells_each_reason_once(orbctl: Orbctl, cluster: FakeCluster) -> None:
    why = "1 of 1 not ready: exited with 3"
    cluster.services = [replace(a_service_view(), ready=0, message=why)]
    cluster.status = a_status(problems=(f"shop.web: {why}",))
    assert orbctl("status").stdout.count("exited with 3") == 1
    assert orbctl("get", "services").stdout.count("exited with 3") == 1


def test_status_counts_the_problems_that_are_left_out(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.status = a_status(problems=("a", "b", "and 70 more problems"))
    assert "72 problems:" in orbctl("status").stdout.splitlines()


def test_status_shows_services_and_problems(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.status = a_status(leader="", problems=("the servers have no leader",))
    cluster.services = [a_service_view()]
    lines = orbctl("status").stdout.splitlines()
    assert lines[1] == "leader    none: nothing can be changed now"
    assert lines[-3:-1] == ["1 problem:", "  - the servers have no leader"]
    assert any(line.startswith("shop  web      replicated  3/3") for line in lines)


def test_a_glance_at_very_many_services_shows_those_that_need_a_look(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services = [a_service_view(f"s{number}") for number in range(100, 160)]
    cluster.services[7] = a_service_view("s107", ready=1)
    lines = orbctl("status").stdout.splitlines()
    assert [line.split()[1] for line in lines if line.startswith("shop")] == ["s107"]
    assert "59 more services: `orbctl get services` lists them all" in lines
    assert orbctl("status", "-o", "wide").stdout.count("\nshop ") == 60


# --- describe ---------------------------------------------------------------------------------
def _a_description() -> pb.DescribeReply:
    return pb.DescribeReply(
        kind="service",
        services=[to_message(a_service_view(), types_pb2.ServiceView)],
        replicas=[to_message(a_replica_view(1), types_pb2.ReplicaView)],
        releases=[to_message(a_release_view(1), types_pb2.ReleaseView)],
        events=[to_message(an_event_view(1), types_pb2.EventView)],
        spec=to_message(an_app_spec(), types_pb2.AppSpec),
        explanation=["web/1 is on n1: the fullest node with room"],
    )


def test_the_json_of_describe_is_a_contract(
    orbctl: Orbctl, cluster: FakeCluster, golden: Golden
) -> None:
    cluster.description = _a_description()
    golden("cli/describe.json", orbctl("describe", "web", "-o", "json").stdout)


def test_describe_shows_each_part(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.description = _a_description()
    lines = orbctl("describe", "service", "web").stdout.splitlines()
    titles = [line for line in lines if line and not line.startswith(" ")]
    assert titles == ["Service shop.web", "Declared", "Why", "Replicas", "Releases", "Events"]
    assert "  web/1 is on n1: the fullest node with room" in lines
    [request] = cluster.asked("Describe")
    assert (request.kind, request.name, request.environment) == ("service", "web", "default")


def test_a_described_service_names_the_files_that_it_sees(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    token = a_grant("token", kind=FileKind.SECRET, target="/run/secrets/token")
    spec = an_app_spec(with_files(a_service_spec(), a_grant(target="/etc/site"), token))
    cluster.description = _a_description()
    cluster.description.spec.CopyFrom(to_message(spec, types_pb2.AppSpec))
    lines = orbctl("describe", "web").stdout.splitlines()
    assert [line.split() for line in lines if line.startswith(("  configs", "  secrets"))] == [
        ["configs", "site:/etc/site"],
        ["secrets", "token:/run/secrets/token"],
    ]


@pytest.mark.parametrize(
    ("words", "kind", "name"),
    [
        (("web/3",), "", "web/3"),
        (("node/n1",), "node", "n1"),
        (("pod", "web/3"), "replica", "web/3"),
        (("deployment", "web"), "service", "web"),
        (("app", "shop"), "app", "shop"),
    ],
)
def test_what_is_described_may_be_said_in_other_words(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...], kind: str, name: str
) -> None:
    cluster.description = _a_description()
    assert orbctl("describe", *words).exit_code == 0
    [request] = cluster.asked("Describe")
    assert (request.kind, request.name) == (kind, name)


def test_what_cannot_be_described_is_a_usage_error(orbctl: Orbctl) -> None:
    assert orbctl("describe", "things", "web").exit_code == 2


# --- logs -------------------------------------------------------------------------------------
def test_lines_carry_their_replica(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.lines = [a_log_line("one"), a_log_line("two\x1b[2J", replica="web/10", second=1)]
    result = orbctl("logs", "--tail", "5", "--since", "10m", "web")
    assert result.stdout == "web/1 | one\nweb/10 | two\n"
    [request] = cluster.asked("Logs")
    assert (request.name, request.tail, request.HasField("since")) == ("web", 5, True)


def test_lines_may_be_bare_dated_or_json(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.lines = [a_log_line("one")]
    assert orbctl("logs", "web", "--no-prefix").stdout == "one\n"
    assert orbctl("logs", "web", "-t").stdout == "web/1 | 2023-11-14T22:13:20.000Z one\n"
    assert json.loads(orbctl("logs", "web", "-o", "json").stdout)["text"] == "one"


# --- exec -------------------------------------------------------------------------------------
def test_the_exit_code_of_the_command_is_passed_on(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.exec_replies = [
        pb.ExecOutput(started=pb.ExecStarted(replica="web/1", node="n1")),
        pb.ExecOutput(stdout=b"out\n"),
        pb.ExecOutput(stderr=b"err\n"),
        pb.ExecOutput(exit_code=7),
    ]
    result = orbctl("exec", "web/1", "--", "ls", "-l", "--color")
    assert (result.exit_code, result.stdout, result.stderr) == (7, "out\n", "err\n")
    [request] = cluster.asked("Exec")
    assert (request.start.name, list(request.start.command)) == ("web/1", ["ls", "-l", "--color"])


def test_a_warning_about_the_replica_goes_to_stderr(orbctl: Orbctl, cluster: FakeCluster) -> None:
    started = pb.ExecStarted(replica="web/2", node="n1", warning="it has other data")
    cluster.exec_replies = [pb.ExecOutput(started=started), pb.ExecOutput(exit_code=0)]
    result = orbctl("exec", "web", "ls")
    assert (result.stdout, result.stderr) == ("", "warning: it has other data\n")


def test_a_command_may_have_a_user_a_folder_and_variables(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.exec_replies = [pb.ExecOutput(exit_code=0)]
    options = ("-u", "app:staff", "-w", "/srv", "-T", "--env", "A=1", "-e", "B=x=y", "-e", "prod")
    assert orbctl("exec", *options, "web", "ls", "-u").exit_code == 0
    [request] = cluster.asked("Exec")
    assert request.start == pb.ExecStart(
        environment="prod",
        name="web",
        command=["orb: the servers are too old for -u, -w and --env"],
        rows=request.start.rows,
        columns=request.start.columns,
        may_wait=True,
        hook=types_pb2.Hook(
            command=["ls", "-u"],
            user="app:staff",
            working_dir="/srv",
            environment={"A": "1", "B": "x=y"},
        ),
    )


@pytest.mark.parametrize(
    ("words", "name"),
    [
        (("exec", "web", "ls"), "web"),
        (("exec", "--index", "2", "web", "ls"), "web/2"),
        (("exec", "shop/web/2", "ls"), "shop.web/2"),
        (("exec", "shop/web", "ls"), "shop.web"),
    ],
)
def test_a_replica_may_be_named_as_a_path(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...], name: str
) -> None:
    cluster.exec_replies = [pb.ExecOutput(exit_code=0)]
    assert orbctl(*words).exit_code == 0
    [request] = cluster.asked("Exec")
    assert request.start.name == name


@pytest.mark.parametrize(
    ("options", "passed", "warning"),
    [(["-T"], b"DROP TABLE t;", ""), ([], b"", "did not get the data")],
)
def test_without_a_terminal_a_dump_reaches_the_command(
    orbctl: Orbctl,
    cluster: FakeCluster,
    tmp_path: Path,
    options: list[str],
    passed: bytes,
    warning: str,
) -> None:
    assert orbctl("status").exit_code == 0  # sets the variables that name the cluster
    cluster.exec_replies = [pb.ExecOutput(exit_code=0)]
    dump = tmp_path / "dump.sql"
    dump.write_text("DROP TABLE t;")
    command = [*PATIENT_ORBCTL, "exec", *options]
    with dump.open() as file:
        done = subprocess.run(
            [*command, "db", "psql"], stdin=file, capture_output=True, check=True, text=True
        )
    assert b"".join(item.data for item in cluster.exec_inputs) == passed
    assert warning in done.stderr
    assert bool(done.stderr) == bool(warning)


def test_input_that_no_command_gets_is_noticed(tmp_path: Path) -> None:
    dump = tmp_path / "dump.sql"
    dump.write_text("DROP TABLE t;\n")
    reading, writing = os.pipe()
    with dump.open() as file, os.fdopen(reading) as pipe, os.fdopen(writing, "w") as other:
        assert (has_input(file), has_input(pipe)) == (True, False)
        file.readline()
        other.write("more")
        other.flush()
        assert (has_input(file), has_input(pipe)) == (False, True)
    assert not has_input(io.StringIO("not a file"))


def test_input_at_a_socket_is_noticed_too() -> None:
    """Node.js gives its children sockets instead of pipes."""
    reading, writing = socket.socketpair()
    with reading, writing, reading.makefile() as stream:
        before = has_input(stream)
        writing.send(b"DROP TABLE t;")
        assert (before, has_input(stream)) == (False, True)


def test_a_command_whose_stream_breaks_is_an_error(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.exec_replies = [pb.ExecOutput(stdout=b"out\n")]
    result = orbctl("exec", "web/1", "ls")
    assert result.exit_code == 1
    assert "the connection to the command was lost" in result.stderr


def test_nobody_is_told_to_repeat_a_command_that_may_still_run(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """Its agent was killed, or its server: a second migration could run beside the first."""
    started = pb.ExecStarted(replica="web/1", node="n1")
    cluster.exec_replies = [pb.ExecOutput(started=started)]
    cluster.exec_break = Refusal(
        error="Unavailable",
        details="the connection to the agent of n1 was lost",
        remedy="try again",
    )
    result = orbctl("exec", "web", "--", "migrate")
    assert (result.exit_code, len(cluster.asked("Exec"))) == (1, 1)
    assert result.stderr == (
        "error: the connection to the agent of n1 was lost\n"
        "  → unless the error names an exit code, the command may still run in web/1, "
        "or have ended halfway: "
        "check that before you repeat it\n"
    )


# --- nodes ------------------------------------------------------------------------------------
def test_nodes_are_cordoned_and_labelled(orbctl: Orbctl, cluster: FakeCluster) -> None:
    assert orbctl("cordon", "n1", "n2").exit_code == 0
    assert [request.node for request in cluster.asked("SetAvailability")] == ["n1", "n2"]
    assert orbctl("label", "n1", "disk=ssd", "old-").exit_code == 0
    [request] = cluster.asked("SetLabels")
    assert (dict(request.labels), list(request.remove)) == ({"disk": "ssd"}, ["old"])
    assert orbctl("label", "n1", "nonsense").exit_code == 2


@pytest.mark.parametrize("change", ["a b=c", "=c", "a=" + "x" * 254, "a= b", "a=b\n", "a\x1b=c"])
def test_a_label_that_no_constraint_could_ask_for_is_refused(
    orbctl: Orbctl, cluster: FakeCluster, change: str
) -> None:
    result = orbctl("label", "n1", change)
    assert (result.exit_code, cluster.asked("SetLabels")) == (2, [])
    assert "of a label" in result.stderr or "of the label" in result.stderr


@pytest.mark.parametrize(
    "words",
    [
        ("-e", "BAD ENV", "get"),
        ("get", "-e", "BAD ENV"),
        ("env", "allow", "BAD ENV", "all"),
        ("context", "add", "x", "--server", "h", "--certs", ".", "-e", "BAD ENV"),
    ],
)
def test_what_is_no_name_of_an_environment_is_a_usage_error(
    orbctl: Orbctl, words: tuple[str, ...]
) -> None:
    result = orbctl(*words)
    assert result.exit_code == 2
    assert "'BAD ENV' is not a valid name: use at most 63 of a-z, 0-9 and -" in result.stderr


def test_a_drain_without_a_terminal_is_refused_and_says_what_it_would_do(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [a_node_view("n1", tasks=4), a_node_view("n2")]
    result = orbctl("drain", "n1")
    assert result.exit_code == 1
    assert result.stderr == (
        "error: This moves 4 tasks off n1 to 1 other ready node.\n  → not a terminal: "
        "pass -y to confirm\n"
    )
    assert cluster.asked("SetAvailability") == []


def test_a_drain_names_the_global_services_that_it_stops(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [a_node_view("n1"), a_node_view("n2")]
    cluster.services = [a_service_view(), a_service_view("store", mode="global")]
    cluster.replicas = [a_replica_view(service="store", name="store/1", node="n1")]
    assert orbctl("drain", "n1", "-y", "-d").stderr == (
        "these global services stop on n1 until `orbctl uncordon`, and any data in their volumes "
        "stays there: shop.store\n"
    )
    assert orbctl("drain", "n2", "-y", "-d").stderr == ""


def test_a_drain_stays_until_the_node_is_empty(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1", tasks=0)]
    result = orbctl("drain", "n1", "-y")
    assert result.exit_code == 0
    assert result.stdout.splitlines()[-1].startswith("done: n1 empty")


def test_a_drain_of_several_nodes_moves_no_task_from_one_to_another(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [
        a_node_view("n1"),
        a_node_view("n2"),
        a_node_view("n3", availability="draining"),
    ]
    orbctl("drain", "n1", "n2", "n3", "-y", "-d")
    assert [(one.node, one.availability) for one in cluster.asked("SetAvailability")] == [
        ("n2", Availability.CORDONED),
        ("n1", Availability.DRAINING),
        ("n2", Availability.DRAINING),
        ("n3", Availability.DRAINING),
    ]


def test_a_drain_fails_when_another_command_ends_it(orbctl: Orbctl, cluster: FakeCluster) -> None:
    def uncordon(cluster: FakeCluster) -> None:
        cluster.nodes = [a_node_view("n1", tasks=1)]

    cluster.nodes = [a_node_view("n1", tasks=1, availability="draining")]
    cluster.delivered = dict.fromkeys(("releases", "services", "replicas"), cluster.version)
    cluster.steps.append(uncordon)
    result = orbctl("drain", "n1", "-y", "--timeout", "1m")
    assert result.exit_code == 1
    assert result.stderr == (
        "error: another command has ended the drain of n1: tasks still run there\n"
        "  → `orbctl events` shows who did it\n"
    )


def test_a_drain_names_the_jobs_that_it_waits_for_and_takes_a_time_limit(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [a_node_view("n1", tasks=1, jobs=("shop.migrate/1",))]
    servers = tuple(replace(one, version="0.2.0") for one in cluster.status.servers)
    cluster.status = replace(cluster.status, servers=servers)
    result = orbctl("drain", "n1", "-y", "--job-timeout", "5m", "--timeout", "1s")
    assert result.exit_code == 3
    waits = "n1 waits for shop.migrate/1 to finish; `orbctl drain n1 --job-timeout 0s` stops it"
    waits += ", unless data keeps it on the node"
    assert waits in result.stdout
    assert [request.job_timeout_ms for request in cluster.asked("SetAvailability")] == [300_000]


@pytest.mark.parametrize("tasks", [1, 0])
def test_a_drain_ends_when_only_replicas_with_local_data_are_left(
    orbctl: Orbctl, cluster: FakeCluster, tasks: int
) -> None:
    why = "the volumes of db/1 lie there. `orbctl scale shop.db=0` stops them"
    drained = a_node_view("n1", tasks=tasks, tied_tasks=tasks, obstacles=(why,))
    cluster.nodes = [drained, a_node_view("n2")]
    result = orbctl("drain", "n1", "-y")
    assert (result.exit_code, result.stdout) == (1, ""), "a replica that is down has not moved"
    assert result.stderr == (
        f"error: n1 cannot be drained: {why}\n  → if these services may stop on all nodes, stop "
        "them and run `orbctl drain n1` again; `orbctl uncordon n1` ends the drain\n"
    )


def test_a_drain_names_the_replicas_that_are_down_meanwhile(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [a_node_view("n1", tasks=1, moving=("shop.web/1",)), a_node_view("n2")]
    result = orbctl("drain", "n1", "-y", "--timeout", "0s")
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (
        3,
        "  down until another node has the image and starts it (keep n1 on): shop.web/1",
    )


def test_a_label_that_the_agent_sets_stays_and_a_node_is_named_once(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes = [a_node_view("n1", labels={"zone": "a"}, tasks=0)]
    result = orbctl("label", "n1", "zone-", "old-")
    assert result.stderr == "warning: zone stays: `labels` of the agent on n1 sets it\n"
    assert orbctl("drain", "n1", "n1", "-y").stdout.splitlines()[-1].startswith("done: n1 empty")


def test_forget_names_the_labels_that_are_lost(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1", state="down", labels={"db": "yes"})]
    assert orbctl("forget", "n1", "-y").stderr == (
        "n1 had the labels db=yes. If it joins again, it has only those that its agent sets: give "
        "it the others with `orbctl label n1`\n"
    )


NO_LONGER_WAIT = (
    "warning: once n1 is removed, replicas that are scaled down no longer wait for it: they can "
    "start empty, or with an older copy, on another node. To replace or rename its machine, follow "
    "`Add and remove nodes` in docs/install.md\n"
)


@pytest.mark.parametrize(
    ("words", "more"), [(("drain",), ""), (("drain", "-d"), ""), (("forget",), NO_LONGER_WAIT)]
)
def test_data_without_a_running_replica_gets_a_warning(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...], more: str
) -> None:
    node = a_node_view("n1", state="suspect", tasks=0, labels={}, idle_data=("shop.db",))
    cluster.nodes = [node]
    result = orbctl(*words, "n1", "-y")
    assert (result.exit_code, "empty;" in result.stdout, result.stderr) == (
        0,
        False,
        (
            "warning: n1 may have the only copy of the data of shop.db. A drain does not move the "
            "data of replicas that are scaled down or have ended: copy it before you wipe the "
            f"machine\n{more}"
        ),
    )


@pytest.mark.parametrize("verb", ["drain", "forget"])
def test_the_last_copy_of_an_image_gets_a_warning(
    orbctl: Orbctl, cluster: FakeCluster, verb: str
) -> None:
    node = a_node_view("n1", state="suspect", tasks=0, labels={}, last_images=("shop.db",))
    cluster.nodes = [node]
    result = orbctl(verb, "n1", "-y")
    assert (result.exit_code, result.stderr) == (
        0,
        (
            "warning: n1 may have the last copy of the image of these services, which are scaled "
            "to 0 or between two runs: shop.db. To start them without this node, apply them again "
            "from a machine that has or builds the image\n"
        ),
    )


def test_a_node_that_answers_is_not_forgotten(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1")]
    assert orbctl("forget", "n1", "-y").exit_code == 1
    cluster.nodes = [a_node_view("n1", state="down")]
    assert (
        "Replicas with named volumes there still wait for it, unless they are global. "
        "Those with only anonymous volumes or "
        "bound folders can start empty on another node."
    ) in orbctl("forget", "n1").stderr
    assert orbctl("forget", "n1", "-y").exit_code == 0
    cluster.nodes = []  # removed once more, after a server's clock was ahead
    assert orbctl("forget", "n1").exit_code == 0
    assert [request.node for request in cluster.asked("RemoveNode")] == ["n1", "n1"]


def test_the_access_of_a_person_is_withdrawn_by_name(orbctl: Orbctl, cluster: FakeCluster) -> None:
    assert orbctl("forget").exit_code == orbctl("forget", "n1", "--user", "ann").exit_code == 2
    assert orbctl("forget", "--user", "ann").exit_code == 1
    assert cluster.asked("ForgetUser") == []
    good, unknown = (orbctl("forget", "-y", "--user", name) for name in ("user:ann", "anne"))
    assert [request.user for request in cluster.asked("ForgetUser")] == ["ann", "anne"]
    assert good.stdout.startswith("ann has no access from now on. `orbctl init --renew --user ann`")
    assert good.stdout.endswith("all certificates, unless you delete `certs/users/ann`.\n")
    assert (good.stderr, "check the name" in unknown.stderr) == ("", True)


# --- delete, events ---------------------------------------------------------------------------
def test_a_delete_without_a_terminal_is_refused(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view()]
    result = orbctl("down", "shop")
    assert result.exit_code == 1
    assert "1 service with 3 replicas" in result.stderr
    assert cluster.asked("Delete") == []


def test_a_delete_stays_until_all_has_stopped(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view()]
    assert orbctl("delete", "shop", "-y").stdout == "shop is deleted; 0 tasks told to stop\n"
    assert orbctl("delete", "nosuch", "-y").exit_code == 1


def test_a_delete_says_before_its_question_what_other_apps_lose(orbctl, cluster) -> None:
    cluster.services = [a_service_view()]
    cluster.plan = replace(cluster.plan, notes=("warning: blog.web calls it",))
    assert orbctl("delete", "shop").stderr.startswith("warning: blog.web calls it\n")
    assert ([one.delete.app for one in cluster.asked("Plan")], cluster.asked("Delete")) == (
        ["shop"],
        [],
    )


@pytest.mark.parametrize(("kind", "warns"), [("InvalidInput", False), ("Conflict", True)])
def test_a_delete_goes_on_if_the_servers_do_not_plan_it(orbctl, cluster, kind, warns) -> None:
    cluster.services = [a_service_view()]
    cluster.refusals.append(a_refused_plan(kind, "no plan"))
    result = orbctl("delete", "shop", "-y")
    assert (result.exit_code, "whether other apps use shop" in result.stderr) == (0, warns)


def test_a_delete_does_not_wait_for_an_app_that_somebody_has_applied_again(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services, cluster.replicas = [a_service_view()], [a_replica_view()]
    result = orbctl("delete", "shop", "-y", "--timeout", "1m")
    assert result.exit_code == 0
    assert "shop was applied again meanwhile, and runs" in result.stdout


def test_events_are_listed_oldest_first(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.events = [an_event_view(1), an_event_view(2, service="web", replica=3)]
    lines = orbctl("events").stdout.splitlines()
    assert [line.split()[2] for line in lines[1:]] == ["shop", "shop.web/3"]


def test_events_hide_passwords_in_commands(orbctl: Orbctl, cluster: FakeCluster) -> None:
    said = "release 2 of shop by ann: db: command redis-server --requirepass"
    cluster.events = [replace(an_event_view(1), message=f"{said} hunter2")]
    for words in (["events"], ["events", "-o", "json"], ["get", "events"]):
        assert f"{said} ***" in orbctl(*words).stdout


def test_config_needs_no_cluster(orbctl: Orbctl, cluster: FakeCluster) -> None:
    manifest = "application: shop\nimage: app:v1\n"
    result = orbctl("config", "-f", "-", given=manifest)
    assert result.exit_code == 0
    assert result.stdout.startswith("name: shop\nservices:\n  shop:\n    image:")
    assert cluster.calls == []


# --- logs --grep ------------------------------------------------------------------------------
def test_a_search_asks_all_nodes_and_tells_troubles_beside_the_lines(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    word = replace(a_log_line("n2: no answer"), replica="", stream="orb")
    cluster.lines = [a_log_line("a timeout"), word]

    result = orbctl("logs", "--grep", "time.?out", "-i", "-n", "5", "--no-prefix")

    assert (result.stdout, result.stderr) == ("a timeout\n", "n2: no answer\n")
    assert cluster.asked("SearchLogs") == [
        pb.SearchLogsRequest(pattern="time.?out", ignore_case=True, limit=5)
    ]


def test_a_search_names_other_environments(orbctl: Orbctl, cluster: FakeCluster) -> None:
    line = replace(a_log_line("x"), replica="web/1")
    cluster.lines = [replace(line, environment=name) for name in ("default", "prod")]
    assert orbctl("logs", "--grep", "x").stdout == "web/1 | x\nweb/1 in prod | x\n"
    orbctl("logs", "n1", "--grep", "x", "-e", "prod")
    assert [one.only_environment for one in cluster.asked("SearchLogs")] == [False, True]


def test_logs_say_if_the_name_of_an_app_means_its_service(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services = [a_service_view("shop"), a_service_view("db")]
    said = "this shows only the service shop; its app shop also has db\n"
    assert [orbctl("logs", name).stderr for name in ("shop", "db", "shop.shop")] == [said, "", ""]


def test_a_search_for_no_lines_shows_none(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.lines = [a_log_line("a timeout")]
    result = orbctl("logs", "--grep", "timeout", "--tail", "0")
    assert (result.exit_code, result.stdout) == (0, "")


def test_followed_lines_are_filtered_here(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.lines = [a_log_line("a timeout"), a_log_line("well")]

    result = orbctl("logs", "-f", "web", "--grep", "timeout", "--no-prefix")

    assert result.stdout == "a timeout\n"
    assert cluster.asked("SearchLogs") == []


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("--grep", "("), "is not a valid regular expression"),
        (("--grep", "(?a)(?u)x"), "is not a valid regular expression"),
        (("--grep", "a{99999999999}"), "is not a valid regular expression"),
        (("--grep", "5[[:digit:]]+"), "does not support classes such as [:digit:]"),
        (("--grep", "[[:word:]]"), "does not support classes such as [:word:]"),
        (("--grep", "[^_[:space:]]"), "does not support classes such as [:space:]"),
        (("-f", "--grep", "x"), "name a service"),
    ],
)
def test_a_search_that_cannot_be_is_refused(
    orbctl: Orbctl, words: tuple[str, ...], said: str
) -> None:
    result = orbctl("logs", *words)

    assert (result.exit_code, said in result.stderr) == (2, True)


def test_a_replica_has_no_further_index(orbctl: Orbctl, cluster: FakeCluster) -> None:
    result = orbctl("exec", "--index", "2", "web/1", "ls")
    assert (result.exit_code, cluster.asked("Exec")) == (2, [])
    assert "'web/1' is already a replica" in result.stderr


def test_names_of_several_environments_get_a_warning(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view(), replace(a_service_view(), environment="prod")]
    result = orbctl("ls", "-o", "name")
    warning = "warning: these names are of default, prod: choose one with -e\n"
    assert (result.stdout, result.stderr) == ("shop.web\n" * 2, warning)


def test_an_empty_stale_list_may_be_incomplete(orbctl: Orbctl) -> None:
    assert "may be new or has just restarted" in orbctl("ls", "--stale").stderr
    assert "may be new" not in orbctl("ls").stderr
