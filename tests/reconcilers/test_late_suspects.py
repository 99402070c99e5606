"""A node that becomes suspect late, because others still arrived, is not down at once."""

import pytest

from tests.api.test_closed_databases import Scene
from tests.reconcilers.test_kept_databases import OLD, a_database


@pytest.mark.parametrize(("patience", "arrivals_s"), [(2, 30), (4, 60), (8, 120)])
def test_others_are_asked_about_its_database_before_it_is_down(patience, arrivals_s):
    scene = Scene(a_database(), ports=(5432,))
    scene.cluster.patience = patience
    for _ in range(arrivals_s // 2):
        scene.cluster.arrived_at = scene.cluster.now
        scene.answer(5432, rounds=1)
    assert scene.answer(5432, rounds=10 * patience).cluster.living() == OLD
