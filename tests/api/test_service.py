"""People talk to a real server over mutual TLS on loopback."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest

from controlplane.api.releases import EVENTS_SHOWN
from controlplane.state import events
from controlplane.state.stamp import Stamp
from orb.container import Security
from orb.contents import SecretSpec, digest_of
from orb.ids import Millis, NodeName
from orb.spec import AppSpec, ContainerSpec, TaskSpec
from orb.traffic import Ingress
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.factories import a_service_spec, an_app_spec
from tests.serving import Agent, Serving, serve, until


def apply_request(spec: AppSpec | None = None, **fields: Any) -> pb.ApplyRequest:
    spec = spec or an_app_spec(a_service_spec(replicas=2))
    return pb.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec), **fields)


def told(error: grpc.aio.AioRpcError) -> tuple[str, str, str]:
    """The kind, the message and the remedy."""
    metadata = dict(error.trailing_metadata() or ())
    remedy = metadata.get("orb-remedy-bin", b"")
    return (
        str(metadata.get("orb-error", error.code().name)),
        error.details() or "",
        remedy.decode() if isinstance(remedy, bytes) else remedy,
    )


def test_an_app_is_applied_once_and_its_release_has_an_author(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[pb.ApplyReply, pb.ApplyReply, Any]:
        control = served.control("user:ann")
        first = await control.Apply(apply_request(reason="because"), timeout=10)
        again = await control.Apply(apply_request(), timeout=10)
        found = await control.Get(pb.GetRequest(kind=pb.KIND_RELEASES), timeout=10)
        return first, again, found.releases[0]

    first, again, release = serve(tmp_path, story)
    assert first == pb.ApplyReply(
        app="shop", release=1, changed=True, changes=["web: added, 2 x app:v1"]
    )
    assert (again.release, again.changed) == (1, False)
    assert (release.author, release.reason, release.current) == ("user:ann", "because", True)


def test_a_retry_of_a_numbered_request_gets_the_first_answer(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[pb.ApplyReply]:
        control = served.control()
        request = apply_request(client="c1", sequence=1)
        return [await control.Apply(request, timeout=10) for _ in range(2)]

    first, retry = serve(tmp_path, story)
    assert first == retry
    assert retry.changed


def test_a_retry_changes_nothing_even_if_others_changed_the_same_meanwhile(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[Any]:
        control = served.control()
        await Agent(served).connect()
        await until(lambda: "n1" in served.state.nodes)
        rack = {"node": "n1", "client": "c1", "sequence": 1}
        first = await control.SetLabels(pb.SetLabelsRequest(**rack, labels={"rack": "1"}))
        await control.SetLabels(pb.SetLabelsRequest(node="n1", labels={"rack": "2"}, client="c2"))
        retry = await control.SetLabels(pb.SetLabelsRequest(**rack, labels={"rack": "1"}))
        return [first, retry, served.state.nodes[NodeName("n1")].labels]

    changed = pb.SetLabelsReply(changed=True)
    assert serve(tmp_path, story) == [changed, changed, {"rack": "2"}]


def test_scale_delete_and_the_verbs_on_nodes(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[Any]:
        control = served.control()
        await Agent(served).connect()
        await until(lambda: "n1" in served.state.nodes)
        await control.Apply(apply_request(), timeout=10)
        key = types_pb2.ServiceKey(app="shop", service="web")
        scaled = await control.Scale(pb.ScaleRequest(service=key, replicas=5), timeout=10)
        cordon = pb.SetAvailabilityRequest(node="n1", availability=pb.AVAILABILITY_CORDONED)
        changes = [await control.SetAvailability(cordon, timeout=10) for _ in range(2)]
        labels = pb.SetLabelsRequest(node="n1", labels={"rack": "7"})
        labelled = await control.SetLabels(labels, timeout=10)
        deleted = await control.Delete(
            pb.DeleteRequest(app=types_pb2.AppKey(app="shop")), timeout=10
        )
        found = await control.Get(pb.GetRequest(kind=pb.KIND_NODES), timeout=10)
        return [
            (scaled.release, list(scaled.changes)),
            [one.changed for one in changes],
            labelled.changed,
            deleted.tasks >= 0,
            (found.nodes[0].availability, dict(found.nodes[0].labels)),
            not served.state.apps,
        ]

    assert serve(tmp_path, story) == [
        (2, ["web: replicas 2 -> 5"]),
        [True, False],
        True,
        True,
        ("cordoned", {"rack": "7"}),
        True,
    ]


@pytest.mark.parametrize(
    ("method", "request_", "kind", "message"),
    [
        ("Apply", pb.ApplyRequest(), "InvalidInput", "`spec` is missing"),
        (
            "Apply",
            apply_request(environment="Prod!"),
            "InvalidInput",
            "the environment: 'Prod!' is not a valid name",
        ),
        (
            "Apply",
            apply_request(an_app_spec(a_service_spec(name="-web"))),
            "InvalidInput",
            "services.-web",
        ),
        ("Apply", apply_request(expected_release=7), "Conflict", ""),
        ("Apply", apply_request(reason="x" * 2_000), "InvalidInput", "the reason is longer"),
        ("Apply", apply_request(client="x" * 65), "InvalidInput", "`client` is longer"),
        ("Apply", apply_request(client="x", sequence=-1), "InvalidInput", "`sequence` is out"),
        (
            "Apply",
            pb.ApplyRequest(spec=types_pb2.AppSpec(name="a", services=[types_pb2.ServiceSpec()])),
            "InvalidInput",
            "spec.services[0].task is missing",
        ),
        ("Scale", pb.ScaleRequest(replicas=-1), "InvalidInput", "a service has 0 to 20000"),
        (
            "Scale",
            pb.ScaleRequest(service=types_pb2.ServiceKey(app="shop", service="web"), replicas=1),
            "NotFound",
            "",
        ),
        ("Delete", pb.DeleteRequest(app=types_pb2.AppKey(app="shop")), "NotFound", ""),
        ("SetAvailability", pb.SetAvailabilityRequest(node="n1"), "InvalidInput", "`availability`"),
        (
            "SetAvailability",
            pb.SetAvailabilityRequest(node="n9", availability=pb.AVAILABILITY_ACTIVE),
            "NotFound",
            "there is no node n9",
        ),
        ("SetLabels", pb.SetLabelsRequest(node="n1", labels={"": "x"}), "InvalidInput", "a label"),
        (
            "SetLabels",
            pb.SetLabelsRequest(node="n1", labels={"a b": "c"}),
            "InvalidInput",
            "'a b' cannot be the key of a label",
        ),
        (
            "SetLabels",
            pb.SetLabelsRequest(node="n1", labels={"x": "y" * 300}),
            "InvalidInput",
            "use at most 253 characters",
        ),
        ("RemoveNode", pb.RemoveNodeRequest(node="n9"), "NotFound", "there is no node n9"),
        ("RenameNode", pb.RenameNodeRequest(node="n9", name="a"), "NotFound", "no node n9"),
        ("RenameNode", pb.RenameNodeRequest(node="n9", name="a" * 59), "NotFound", "no node n9"),
        ("RenameNode", pb.RenameNodeRequest(node="n9", name="a" * 60), "InvalidInput", "too long"),
        ("RenameNode", pb.RenameNodeRequest(node="n9", name="A"), "InvalidInput", "at most 59 "),
        ("RenameNode", pb.RenameNodeRequest(node="n1"), "InvalidInput", "is not a valid name"),
        (
            "RenameNode",
            pb.RenameNodeRequest(node="n1", name="a" * 50_000),
            "InvalidInput",
            "is not a valid name",
        ),
        ("Get", pb.GetRequest(), "InvalidInput", "`kind` must be one of status, nodes,"),
        (
            "Get",
            pb.GetRequest(kind=pb.KIND_EVENTS, limit=-1),
            "InvalidInput",
            "`after` and `limit`",
        ),
        ("Get", pb.GetRequest(kind=pb.KIND_REPLICAS, name="x"), "InvalidInput", "is not a replica"),
        ("Describe", pb.DescribeRequest(name="web"), "NotFound", "there is no service, replica"),
    ],
)
def test_bad_input_is_refused_with_its_kind(
    tmp_path: Path, method: str, request_: Any, kind: str, message: str
) -> None:
    async def story(served: Serving) -> tuple[str, str, str]:
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await getattr(served.control(), method)(request_, timeout=10)
        return told(caught.value)

    found_kind, found_message, _ = serve(tmp_path, story)
    assert found_kind == kind
    assert message in found_message


def test_a_message_over_the_limit_is_refused_clearly(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[grpc.StatusCode, str]:
        huge = apply_request(reason="x" * (5 * 1024 * 1024))
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await served.control().Apply(huge, timeout=10)
        return caught.value.code(), caught.value.details() or ""

    code, details = serve(tmp_path, story)
    assert code is grpc.StatusCode.RESOURCE_EXHAUSTED
    assert "larger than max" in details


@pytest.mark.parametrize(
    ("method", "kind", "identity"),
    [
        ("Control/Apply", "unary_unary", "user:admin"),
        ("Control/Watch", "unary_stream", "user:admin"),
        ("Control/Exec", "stream_stream", "user:admin"),
        ("Agents/Session", "stream_stream", "node:n1"),
        ("Agents/Nothing", "unary_unary", "node:n1"),
    ],
)
def test_a_damaged_message_is_refused_in_words(
    tmp_path: Path, method: str, kind: str, identity: str
) -> None:
    path = f"/orb.v1.{method}"

    async def story(served: Serving) -> tuple[grpc.StatusCode, str]:
        damaged: Any = b"\xff\xff\xff"
        if kind.startswith("stream"):
            damaged = iter([damaged])
        call = getattr(served.channel(identity), kind)(path)(damaged, timeout=10)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await (call.read() if kind.endswith("stream") else call)
        return caught.value.code(), caught.value.details() or ""

    assert serve(tmp_path, story) == (
        (grpc.StatusCode.UNIMPLEMENTED, "Method not found!")
        if method == "Agents/Nothing"
        else (
            grpc.StatusCode.INVALID_ARGUMENT,
            f"a message to {path} cannot be read: it is damaged, or of another protocol",
        )
    )


def test_an_agent_may_ask_for_nothing_here(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[str, str, str]:
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await served.control("node:n1").Get(pb.GetRequest(kind=pb.KIND_STATUS), timeout=10)
        return told(caught.value)

    assert serve(tmp_path, story) == (
        "Denied",
        "node:n1 may not read here: agents use the API for agents",
        "use a certificate of the kind `user:<name>`",
    )


def test_a_watch_answers_at_once_and_again_after_a_change(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[list[str]]:
        control = served.control()
        call = control.Watch(pb.GetRequest(kind=pb.KIND_SERVICES))
        seen = [await call.read()]
        await control.Apply(apply_request(), timeout=10)
        seen.append(await asyncio.wait_for(call.read(), 10))
        call.cancel()
        await until(lambda: not served.server._reading._watching)
        return [[view.name for view in reply.services] for reply in seen]

    assert serve(tmp_path, story) == [[], ["web"]]


def test_a_watch_of_events_that_begins_with_none_misses_nothing_of_a_burst(tmp_path: Path) -> None:
    async def story(served: Serving) -> int:
        call = served.control().Watch(pb.GetRequest(kind=pb.KIND_EVENTS, app="shop"))
        assert (await call.read()).events == []
        about = events.About(environment="default", app="shop")
        for number in range(2 * EVENTS_SHOWN):
            events.record(served.state, Stamp(1, Millis(1), "ann"), "a.kind", f"{number}", about)
        return len((await asyncio.wait_for(call.read(), 10)).events)

    assert serve(tmp_path, story) == 2 * EVENTS_SHOWN


def test_events_after_a_number_have_no_gap(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[str]:
        about = events.About(environment="default", app="shop")
        for number in range(2 * EVENTS_SHOWN):
            events.record(served.state, Stamp(1, Millis(1), "ann"), "a.kind", f"{number}", about)
        first = served.state.events[-2 * EVENTS_SHOWN].sequence
        asked = pb.GetRequest(kind=pb.KIND_EVENTS, app="shop", after=first)
        return [one.message for one in (await served.control().Get(asked, timeout=10)).events]

    assert serve(tmp_path, story) == [f"{number}" for number in range(1, 2 * EVENTS_SHOWN)]


def test_the_digest_of_the_state_can_be_asked_for(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[str]:
        control = served.control()
        found = []
        for request in (None, apply_request()):
            if request is not None:
                await control.Apply(request, timeout=10)
            call = control.Get(
                pb.GetRequest(kind=pb.KIND_STATUS, stale=True),
                metadata=(("orb-debug", "digest"),),
                timeout=10,
            )
            await call
            found.append(dict(await call.trailing_metadata())["orb-digest"])
        return found

    before, after = serve(tmp_path, story)
    assert before != after
    assert int(before.split()[0]) < int(after.split()[0])
    assert len(after.split()[1]) == 64


def test_a_description_brings_everything(tmp_path: Path) -> None:
    async def story(served: Serving) -> pb.DescribeReply:
        control = served.control()
        await control.Apply(apply_request(), timeout=10)
        await until(lambda: bool(served.state.tasks))
        reply: pb.DescribeReply = await control.Describe(
            pb.DescribeRequest(environment="default", name="web"), timeout=10
        )
        return reply

    reply = serve(tmp_path, story)
    assert (reply.kind, reply.spec.services[0].name, len(reply.events) > 0) == (
        "service",
        "web",
        True,
    )


def test_logs_of_an_app_without_tasks_are_empty_and_of_a_node_an_error(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[list[Any], tuple[str, str, str]]:
        control = served.control()
        await control.Apply(apply_request(), timeout=10)
        await Agent(served).connect()
        await until(lambda: "n1" in served.state.nodes)
        lines = [line async for line in control.Logs(pb.LogsRequest(name="shop"))]
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.Logs(pb.LogsRequest(name="n1")).read()
        return lines, told(caught.value)

    lines, error = serve(tmp_path, story)
    assert lines == [] or all(line.stream == "orb" for line in lines)
    assert error == ("InvalidInput", "n1 is a node", "name a service, a replica or an app")


def test_a_command_needs_a_task_that_runs(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[str, str, str]:
        control = served.control()
        await control.Apply(apply_request(), timeout=10)
        await until(lambda: bool(served.state.tasks))
        call = control.Exec()
        start = pb.ExecStart(name="web/1", command=["ls"])
        await call.write(pb.ExecInput(start=start))
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await call.read()
        return told(caught.value)

    kind, message, remedy = serve(tmp_path, story)
    assert kind == "Conflict"
    assert message.startswith("web/1 is not running: it is pending")
    assert remedy == "`orbctl describe shop.web/1` has the details"


def test_an_environment_must_allow_what_reaches_its_nodes(tmp_path: Path) -> None:
    security = Security(privileged=True, cap_add=("SYS_ADMIN",))
    container = ContainerSpec(image="app:v1", security=security)
    service = a_service_spec(task=TaskSpec(container=container))

    async def story(served: Serving) -> list[Any]:
        control = served.control("user:ann")
        request = apply_request(an_app_spec(service), environment="prod")
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.Apply(request, timeout=10)
        allow = pb.SetTrustRequest(environment="prod", allow=["privileged", "capabilities"])
        allowed = await control.SetTrust(allow, timeout=10)
        applied = await control.Apply(request, timeout=10)
        elsewhere = await control.Apply(apply_request(an_app_spec(service)), timeout=10)
        found = await control.Get(pb.GetRequest(kind=pb.KIND_ENVIRONMENTS), timeout=10)
        with pytest.raises(grpc.aio.AioRpcError) as unknown:
            await control.SetTrust(pb.SetTrustRequest(environment="prod", deny=["x"]), timeout=10)
        return [
            told(caught.value),
            (allowed.changed, list(allowed.allowed)),
            (applied.release, elsewhere.release),
            [
                (view.name, view.apps, view.services, len(view.allowed))
                for view in found.environments
            ],
            told(unknown.value)[:2],
        ]

    assert serve(tmp_path, story) == [
        (
            "Conflict",
            (
                "the environment prod does not allow what shop asks for: web: `privileged` needs "
                "privileged; web: `cap_add SYS_ADMIN` needs capabilities"
            ),
            (
                "remove it from the manifest, or allow it: `orbctl env allow prod "
                "capabilities privileged`"
            ),
        ),
        (True, ["capabilities", "privileged"]),
        (1, 1),
        [("default", 1, 1, 8), ("prod", 1, 1, 2)],
        (
            "InvalidInput",
            (
                "'x' must be one of capabilities, devices, engine-socket, host-namespaces, "
                "host-network, host-paths, privileged, unconfined"
            ),
        ),
    ]


def test_a_project_whose_folder_was_renamed_is_told_of_its_old_app(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[list[str], list[str], list[str]]:
        control = served.control()
        await control.Apply(apply_request(origin="git/shop"), timeout=10)
        renamed = apply_request(an_app_spec(name="store"), origin="git/shop")
        plan = await control.Plan(pb.PlanRequest(apply=renamed), timeout=10)
        first = await control.Apply(renamed, timeout=10)
        again = apply_request(an_app_spec(a_service_spec("db"), name="store"), origin="git/shop")
        later = await control.Apply(again, timeout=10)
        return list(plan.plan.notes), list(first.changes), list(later.changes)

    likes = "shop of the same project keeps running beside it; store starts without its data"
    notes, first, later = serve(tmp_path, story)
    assert (notes[-1], first[-1]) == (likes, likes)
    assert likes not in later


def test_an_undo_and_the_plan_of_a_deletion_name_callers_in_other_apps(tmp_path: Path) -> None:
    task = a_service_spec().task
    calls = replace(task.container, environment={"DB_HOST": "db.shop"})
    web, db = a_service_spec(), a_service_spec("db")
    blog = an_app_spec(replace(web, task=replace(task, container=calls)), name="blog")

    async def story(served: Serving) -> tuple[list[str], list[str]]:
        control, shop = served.control(), types_pb2.AppKey(environment="default", app="shop")
        for app in (an_app_spec(web), an_app_spec(web, db), blog):
            await control.Apply(apply_request(app), timeout=10)
        planned = await control.Plan(pb.PlanRequest(delete=shop), timeout=10)
        undo = pb.UndoRequest(app=shop, release=1)
        assert said in (await control.Plan(pb.PlanRequest(undo=undo), timeout=10)).plan.notes
        undone = await control.Undo(undo, timeout=10)
        return [*planned.plan.notes], [one for one in undone.changes if "warning" in one]

    said = (
        "warning: calls of blog.web to db.shop will fail: no service has that name any more. "
        "Change the variable or command"
    )
    assert serve(tmp_path, story) == ([said], [said])


def test_a_plan_refuses_a_certificate_that_an_apply_refuses(tmp_path: Path) -> None:
    content = b"no certificate"
    web = replace(a_service_spec(), ingress=(Ingress(host="shop.test", port=8080, tls="cert"),))
    secret = SecretSpec(name="cert", digest=digest_of(content))
    request = apply_request(replace(an_app_spec(web), secrets=(secret,)))
    request.contents.append(content)

    async def story(served: Serving) -> list[tuple[str, str, str]]:
        control, refused = served.control(), []
        for call, each in (
            (control.Apply, request),
            (control.Plan, pb.PlanRequest(apply=request)),
        ):
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await call(each, timeout=10)
            refused.append(told(caught.value))
        return refused

    applied, planned = serve(tmp_path, story)
    assert applied == planned
    assert "the secret cert is the certificate of a host, but" in applied[1]


def test_another_project_neither_removes_nor_changes_services_unless_a_person_says_so(
    tmp_path: Path,
) -> None:
    """Two folders called `shop` are two projects."""
    shop = an_app_spec(a_service_spec("db"), a_service_spec("web"))
    blog = an_app_spec(a_service_spec("db", replicas=7))

    async def story(served: Serving) -> list[tuple[str, str, str]]:
        control = served.control()
        await control.Apply(apply_request(shop, origin="a:/shop"), timeout=10)
        refused = []
        from_blog = apply_request(blog, origin="b:/shop")
        for call, request in (
            (control.Apply, from_blog),
            (control.Plan, pb.PlanRequest(apply=from_blog)),
        ):
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await call(request, timeout=10)
            refused.append(told(caught.value))
        more = an_app_spec(*shop.services, a_service_spec("worker"))
        with pytest.raises(grpc.aio.AioRpcError, match="from c:/shop this would add worker"):
            await control.Apply(apply_request(more, origin="c:/shop"), timeout=10)
        await control.Apply(apply_request(shop, origin="d:/shop"), timeout=10)  # no change
        assert [app.origin for app in served.state.apps.values()] == ["a:/shop"]
        await control.Apply(apply_request(shop), timeout=10)  # a person has named the app
        taken = apply_request(blog, origin="b:/shop", take_over=True)
        await control.Apply(taken, timeout=10)
        assert [app.origin for app in served.state.apps.values()] == ["b:/shop"]
        return refused

    refusal = (
        "Conflict",
        (
            "shop is the app of another project, a:/shop; from b:/shop this would remove web and "
            "change db"
        ),
        (
            "if the project has only moved, add --take-over, which replaces the app; for a "
            "second app with empty volumes, set another `name:` in this manifest"
        ),
    )
    assert serve(tmp_path, story) == [refusal, refusal]
