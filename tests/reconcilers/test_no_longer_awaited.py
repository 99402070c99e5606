"""A seed without a restart policy gets another default once no service waits for it."""

from pathlib import Path

import pytest

from controlplane.state.commands import ApplyApp
from orb.lifecycle import ReleaseStatus
from tests.manifest.loading import loaded
from tests.reconcilers.settling import Toy
from tests.reconcilers.work import end, images

SEED = "name: shop\nservices:\n  seed:\n    image: seed:1\n"
WEB = "  web: {image: web:1, depends_on: {seed: {condition: service_completed_successfully}}}\n"


@pytest.mark.parametrize(("more", "running"), [("", set()), ("    restart: always\n", {"seed:1"})])
def test_it_runs_again_only_if_it_is_told_to(tmp_path: Path, more: str, running: set[str]) -> None:
    toy = Toy()
    toy.do(ApplyApp(environment="default", spec=loaded(tmp_path, SEED + WEB).app))
    end(toy, "seed")
    toy.do(ApplyApp(environment="default", spec=loaded(tmp_path, SEED + more).app))
    toy.run(60, 2_000)
    assert (images(toy), toy.release()) == (running, (2, ReleaseStatus.DONE, ""))
