"""The engine answers a reverse lookup with the name of the container, or not at all."""

import pytest

from agent.runtime.containers.body import Owner
from orb.ids import ReplicaKey, TaskId


@pytest.mark.parametrize(
    ("app", "name"),
    [
        ("a" * 24, f"orb-6ffaa4-default-{'a' * 24}-web-1-6642cb6a6fe80"),
        ("a" * 25, f"orb-6ffaa4-default-{'a' * 25}-web-1.task-6642cb6a6fe80"),
        ("a" * 38, f"orb-6ffaa4-default-{'a' * 38}-web-1.task-6642cb6a6fe80"),
        ("a" * 63, f"orb-6ffaa4-default-{'a' * 38}-web-1.task-6642cb6a6fe80"),
    ],
)
def test_each_part_of_the_name_fits_into_a_dns_label(app: str, name: str) -> None:
    replica = ReplicaKey("default", app, "web", 1)
    assert Owner("6ffaa4bc", "n1").container(replica, TaskId(0x6642CB6A6FE80)) == name
