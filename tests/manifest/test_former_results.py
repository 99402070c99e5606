"""Programs that were written for the first release unpack these results as pairs."""

from orb.manifest.commands import HealthSettings
from orb.manifest.mounts import Volumes


def test_results_with_more_fields_still_unpack_as_pairs() -> None:
    assert [*HealthSettings(is_disabled=True)] == [None, True]
    assert [*Volumes((), [], {"/etc": "size=1m"})] == [(), []]
