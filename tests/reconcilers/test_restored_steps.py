"""An undo or rollback skips the steps of a good version, also with the current stored secrets."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, Steering, SteerRollout, UndoRelease
from orb.contents import FileKind, digest_of
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec
from orb.traffic import RolloutSpec
from tests.factories import a_grant, a_service_spec, an_app_with_files, with_files
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_new_secrets import set_secret

SHOP = AppKey("default", "shop")
SECRET = a_grant("pass", b"", kind=FileKind.SECRET)


def web(image: str, grant=SECRET) -> ServiceSpec:
    spec = replace(a_service_spec(image=image), rollout=RolloutSpec(steps=(10, 50), approve=True))
    return with_files(spec, grant)


def release(toy: Toy, image: str) -> None:
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(web(image), external=("pass",))))
    toy.run(20)


def approve(toy: Toy, seconds: int = 90) -> None:
    toy.do(SteerRollout(app=SHOP, wish=Steering.FINISH))
    toy.run(seconds)


def running(toy: Toy) -> tuple[ReleaseStatus, list[tuple[str, str]]]:
    """The status, and the image and the file of each task of `web`."""
    tasks = (t for t in toy.state.tasks.values() if t.wanted and t.replica.service == "web")
    containers = (toy.state.spec_of(task).container for task in tasks)
    return toy.release()[1], [(one.image, one.files[0].digest) for one in containers]


@pytest.fixture
def toy() -> Toy:
    toy = Toy()
    set_secret(toy, b"old")
    release(toy, "v1")
    return toy


def test_an_undo_after_a_rotation_waits_for_no_approval(toy: Toy) -> None:
    release(toy, "v2")
    approve(toy)
    set_secret(toy, b"new")
    toy.run(20)
    approve(toy)
    toy.do(UndoRelease(app=SHOP, to=1))
    toy.run(120)
    assert running(toy) == (ReleaseStatus.DONE, [("v1", digest_of(b"new"))] * 3)


def test_a_rollback_past_a_rotation_waits_for_no_approval(toy: Toy) -> None:
    set_secret(toy, b"new")
    toy.run(5)
    release(toy, "v2")
    approve(toy, 15)
    toy.behaviour = lambda task: failed(task) if task.revision == 3 else None
    toy.run(180)
    assert running(toy) == (ReleaseStatus.DONE, [("v1", digest_of(b"new"))] * 3)


def test_a_rotation_that_is_applied_again_still_waits_for_its_approval(toy: Toy) -> None:
    set_secret(toy, b"new")
    toy.run(20)
    release(toy, "v2")
    release(toy, "v1")
    toy.run(120)
    status, tasks = running(toy)
    assert (status, tasks.count(("v1", digest_of(b"old")))) == (ReleaseStatus.ROLLING, 3)


def test_an_undo_waits_for_no_approval_if_a_shared_config_returns_under_another_name() -> None:
    toy = Toy()
    for image, content in (("v1", b"one"), ("v2", b"two")):
        site = a_grant("site", content)
        app = an_app_with_files(web(image, site), with_files(a_service_spec("worker"), site))
        toy.do(ApplyApp(environment="default", spec=app, contents=(content,)))
        toy.run(20)
    approve(toy)
    toy.do(UndoRelease(app=SHOP, services=("web",)))
    toy.run(120)
    assert running(toy) == (ReleaseStatus.DONE, [("v1", digest_of(b"one"))] * 3)


def test_an_undo_does_not_spread_a_secret_that_awaits_its_approval(toy: Toy) -> None:
    set_secret(toy, b"wrong")
    toy.run(20)
    release(toy, "v2")
    toy.do(UndoRelease(app=SHOP, to=1))
    toy.run(120)
    status, tasks = running(toy)
    assert (status, tasks.count(("v1", digest_of(b"old")))) == (ReleaseStatus.ROLLING, 3)


def test_an_undo_does_not_spread_a_secret_whose_key_has_changed(toy: Toy) -> None:
    app = an_app_with_files(web("v2", replace(SECRET, name="key")), external=("key",))
    secrets = tuple(replace(one, outside_name="pass") for one in app.secrets)
    toy.do(ApplyApp(environment="default", spec=replace(app, secrets=secrets)))
    toy.run(20)
    approve(toy)
    set_secret(toy, b"wrong")
    toy.run(20)
    toy.do(UndoRelease(app=SHOP, to=1))
    toy.run(120)
    status, tasks = running(toy)
    assert (status, tasks.count(("v2", digest_of(b"old")))) == (ReleaseStatus.ROLLING, 3)
