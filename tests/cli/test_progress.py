"""The lines that tell what blocks a release."""

from dataclasses import replace

from cli.progress import troubles
from cli.release_state import ReleaseState
from tests.cli.fake_control import a_service_view
from tests.cli.test_apply import a_rollout


def test_a_message_that_several_services_share_is_shown_once() -> None:
    messages = {"db1": "db1/1, db2/1 are down", "db2": "db1/1, db2/1 are down", "db3": "db3 waits"}
    known = ReleaseState(
        environment="default",
        app="shop",
        number=2,
        services=tuple(a_service_view(name=name) for name in messages),
        replicas=(),
        rollouts=tuple(
            replace(a_rollout(0, "0 of 3 updated", message), service=name)
            for name, message in messages.items()
        ),
    )
    assert [one.line for one in troubles(known)] == ["db1/1, db2/1 are down", "db3 waits"]
