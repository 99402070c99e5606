"""Many paths of `volumes_from` may lead to one service."""

from pathlib import Path

from tests.manifest.loading import loaded
from tests.reconcilers.test_cost_of_renames import calls


def test_each_service_is_visited_once(tmp_path: Path) -> None:
    def cost(count: int) -> int:
        names = [f"s{n}" for n in range(count)]
        lines = (f"  s{n}: {{image: a, volumes_from: {names[:n]}}}\n" for n in range(count))
        text = "services:\n" + "".join(lines)
        return calls(lambda: loaded(tmp_path, text))

    cost(2)  # the first load fills caches
    assert cost(14) < 4 * cost(7)
