"""Configs and secrets over the API: they are kept, listed by name, and never shown."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest

from controlplane.api.environments import configs, secrets
from controlplane.api.look import Filter
from controlplane.state.commands import SetReleaseStatus
from orb.cluster import FileView
from orb.contents import CONTENT_BYTES_MAX, FileKind
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec
from orb.traffic import RolloutSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.looks import a_look
from tests.factories import NOW, a_grant, a_service_spec, an_app_with_files, with_files
from tests.serving import Serving, serve
from tests.state.samples import the_state_with_files


def a_shop() -> AppSpec:
    secret = a_grant("pass", b"", kind=FileKind.SECRET)
    return an_app_with_files(with_files(a_service_spec(), a_grant(), secret), external=("pass",))


def test_lists_say_who_uses_what_and_nothing_of_the_contents() -> None:
    look = a_look(the_state_with_files())
    config = FileView(
        environment="default",
        app="shop",
        name="site",
        digest="7692c3ad3540",
        size_bytes=3,
        users=("web",),
    )
    stored = FileView(
        environment="default",
        app="",
        name="outer",
        digest="",
        size_bytes=2,
        users=("shop.web",),
        changed_at=NOW,
        author="ann",
    )
    own = [
        FileView(
            environment="default",
            app="shop",
            name=name,
            digest="",
            size_bytes=size,
            external=external,
            users=("web",),
        )
        for name, size, external in (("pass", 6, False), ("out", 2, True))
    ]
    assert list(configs(look, Filter())) == [config]
    assert list(secrets(look, Filter())) == [stored, *own]
    assert list(secrets(look, Filter(name="outer"))) == [stored]
    assert list(secrets(look, Filter(environment="prod"))) == []
    assert list(secrets(look, Filter(app="shop", name="pass"))) == own[:1]


def test_a_stored_secret_rolls_its_users_and_stays_while_it_is_used(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[Any]:
        control = served.control("user:ann")
        spec = to_message(a_shop(), types_pb2.AppSpec)
        request = pb.SetSecretRequest(name="pass", content=b"s3cret")
        made = [await control.SetSecret(request, timeout=10)]
        applied = await control.Apply(pb.ApplyRequest(spec=spec, contents=[b"one"]), timeout=10)
        made += [applied, await control.SetSecret(request, timeout=10)]
        request = pb.SetSecretRequest(name="pass", content=b"better")
        made.append(await control.SetSecret(request, timeout=10))
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await control.RemoveSecret(pb.RemoveSecretRequest(name="pass"), timeout=10)
        described = await control.Describe(pb.DescribeRequest(name="web"), timeout=10)
        found = await control.Get(pb.GetRequest(kind=pb.KIND_EVENTS), timeout=10)
        return [*made, caught.value.details(), described, found]

    first, applied, same, changed, refusal, described, events = serve(tmp_path, story)
    assert (first.changed, list(first.changes)) == (True, [])
    assert applied.release == 1
    assert not same.changed
    assert list(changed.changes) == ["shop: release 2"]
    assert refusal == "pass is used by shop.web"
    assert [release.reason for release in described.releases] == ["secret pass changed", ""]
    for told in (applied, described, events):
        assert b"s3cret" not in told.SerializeToString()
        assert b"better" not in told.SerializeToString()


def test_the_stored_content_again_names_the_way_out_of_an_undo(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[tuple[bool, list[str]]]:
        control = served.control("user:ann")
        await control.SetSecret(pb.SetSecretRequest(name="pass", content=b"old"), timeout=10)
        spec = to_message(a_shop(), types_pb2.AppSpec)
        await control.Apply(pb.ApplyRequest(spec=spec, contents=[b"one"]), timeout=10)
        request = pb.SetSecretRequest(name="pass", content=b"new")
        await control.SetSecret(request, timeout=10)
        shop, replies = types_pb2.AppKey(environment="default", app="shop"), []
        for undo in (
            pb.UndoRequest(app=shop, release=1, with_secrets=True),
            pb.UndoRequest(app=shop, release=3),
        ):
            await control.Undo(undo, timeout=10)
            replies.append(await control.SetSecret(request, timeout=10))
        return [(reply.changed, [*reply.changes]) for reply in replies]

    how = "`orbctl undo shop 3` or the next apply gives it the stored one"
    assert serve(tmp_path, story) == [
        (False, [f"shop still has a former content: {how}"]),
        (False, []),
    ]


def test_a_changed_secret_reaches_all_apps_in_parts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("controlplane.state.secrets.ROLLED_MAX", 1)
    monkeypatch.setattr("controlplane.api.changes.ROLLED_MAX", 1)

    async def story(served: Serving) -> list[str]:
        control = served.control("user:ann")
        await control.SetSecret(pb.SetSecretRequest(name="pass", content=b"old"), timeout=10)
        for name in ("a", "b", "c"):
            spec = to_message(replace(a_shop(), name=name), types_pb2.AppSpec)
            await control.Apply(pb.ApplyRequest(spec=spec, contents=[b"one"]), timeout=10)
        request = pb.SetSecretRequest(name="pass", content=b"new", client="c", sequence=1)
        return [*(await control.SetSecret(request, timeout=10)).changes]

    assert serve(tmp_path, story) == ["a: release 2", "b: release 2", "c: release 2"]


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("../x", b"a", "is not a valid name for a secret"),
        ("pass", b"", "the secret is empty"),
        ("pass", b"x" * (CONTENT_BYTES_MAX + 1), "more than 512000 bytes"),
    ],
)
def test_what_cannot_be_a_secret_is_refused(
    tmp_path: Path, name: str, content: bytes, message: str
) -> None:
    async def story(served: Serving) -> str:
        request = pb.SetSecretRequest(name=name, content=content)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await served.control().SetSecret(request, timeout=10)
        return caught.value.details() or ""

    assert message in serve(tmp_path, story)


def test_an_app_without_a_stored_secret_is_told_how_to_store_it(tmp_path: Path) -> None:
    async def story(served: Serving) -> str:
        spec = to_message(a_shop(), types_pb2.AppSpec)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await served.control().Apply(pb.ApplyRequest(spec=spec, contents=[b"one"]), timeout=10)
        return caught.value.details() or ""

    assert serve(tmp_path, story) == (
        "the environment default has no secret 'pass': store it with "
        "`orbctl secret set pass -e default`"
    )


def test_who_removes_a_missing_secret_is_told_how_to_list_secrets(tmp_path: Path) -> None:
    async def story(served: Serving) -> str:
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await served.control().RemoveSecret(pb.RemoveSecretRequest(name="pass"), timeout=10)
        return str(list(caught.value.trailing_metadata() or ()))

    assert "`orbctl secret ls` lists secrets" in serve(tmp_path, story)


@pytest.mark.parametrize(("image", "warnings"), [("app:v1", 0), ("app:v2", 1)])
@pytest.mark.parametrize("was_done", [True, False])
def test_a_new_secret_warns_that_its_approval_includes_a_waiting_version(
    tmp_path, image, warnings, was_done
):
    def version(image: str) -> pb.ApplyRequest:
        web = with_files(a_service_spec(image=image), a_grant("pass", b"", kind=FileKind.SECRET))
        web = replace(web, rollout=RolloutSpec(steps=(50, 100), approve=True))
        spec = an_app_with_files(web, external=("pass",))
        return pb.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec))

    async def story(served: Serving) -> None:
        control = served.control()
        await control.SetSecret(pb.SetSecretRequest(name="pass", content=b"old"))
        await control.Apply(version("app:v1"))
        done = SetReleaseStatus(app=AppKey("default", "shop"), number=1, status=ReleaseStatus.DONE)
        if was_done:
            await served.server._proposer.propose(done, author="leader")
        await control.Apply(version(image))
        warning = "warning: shop: `promote` also approves the waiting new version of web"
        for content in (b"new", b"newer"):
            reply = await control.SetSecret(pb.SetSecretRequest(name="pass", content=content))
            assert "`orbctl rollout promote shop`" in reply.changes[0]
            assert reply.changes[1:] == [warning] * warnings
        other = await control.SetSecret(pb.SetSecretRequest(name="other", content=b"x"))
        assert not other.changes

    serve(tmp_path, story)


@pytest.mark.parametrize("is_done", [True, False])
def test_a_new_secret_warns_of_replicas_that_an_unfinished_release_leaves(tmp_path, is_done):
    web = with_files(a_service_spec(), a_grant("pass", b"", kind=FileKind.SECRET))
    versions = (an_app_with_files(web, external=("pass",)), an_app_with_files(a_service_spec()))

    async def story(served: Serving) -> list[str]:
        control, shop = served.control(), AppKey("default", "shop")
        await control.SetSecret(pb.SetSecretRequest(name="pass", content=b"old"))
        for number, spec in enumerate(versions, 1):
            await control.Apply(pb.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec)))
            if number == 1 or is_done:
                done = SetReleaseStatus(app=shop, number=number, status=ReleaseStatus.DONE)
                await served.server._proposer.propose(done, author="leader")
        return [*(await control.SetSecret(pb.SetSecretRequest(name="pass", content=b"x"))).changes]

    warning = (
        "warning: shop: release 2 no longer uses pass, but is not done: replicas of an earlier "
        "release keep the former content"
    )
    assert serve(tmp_path, story) == ([] if is_done else [warning])
