"""Which changes make a service a new user of data that it has shared."""

from dataclasses import replace
from functools import partial

import pytest

from orb.spec import TaskSpec
from orb.volume_users import changes_role, taken_over
from tests.factories import a_task_spec, a_volume


def runs(*command: str, image: str = "app:1", **variables: str) -> TaskSpec:
    spec = a_task_spec(image=image, mounts=(a_volume(),))
    container = replace(spec.container, command=command or None, environment=variables)
    return replace(spec, container=container)


redis = partial(runs, image="redis:7")


@pytest.mark.parametrize(
    ("had", "now", "other", "expected"),
    [
        (runs("web"), runs("web", image="app:2", V="2"), runs("work"), False),
        (runs("web", "-w", "2"), runs("web", "-w", "4"), runs("work"), False),
        (runs("sh", "-c", "web -w 2"), runs("sh", "-c", "web -w 4"), runs("work"), False),
        (runs("web"), runs("web", QUEUE="q"), runs("work", QUEUE="q"), False),
        (runs(AS="web", V="1"), runs(AS="web", V="2"), runs(AS="work", V="1"), False),
        (runs("sleep", "9"), runs("store", "--new"), runs(), True),
        (runs("sh", "-ec", "sleep 9"), runs("sh", "-ec", "store"), runs(), True),
        (runs("store", "--idle"), runs("store"), runs("store"), True),
        (runs(IDLE="1", ID="2"), runs(ID="2"), runs(), True),
        (redis(IDLE="1", ID="2"), redis(ID="2"), redis(ID="1"), True),
        (redis("sleep", "9"), redis("/bin/redis-server"), redis("redis-server"), True),
        (runs("sleep", "9"), runs("store"), runs("store", "--new", image="built:1"), True),
        (runs("gunicorn"), runs("uvicorn"), runs("celery"), False),
        (runs("gunicorn"), runs("uvicorn"), runs(image="nginx:1"), False),
        (runs(AS="web", DEBUG="1"), runs(AS="web"), runs(AS="work"), False),
        (runs(AS="web"), runs(AS="web", QUEUE="q"), runs(AS="work", QUEUE="q"), False),
        (runs(), runs(AS="primary"), runs(AS="primary"), True),
        (runs("web"), runs("web", image="docker.io/library/app:1"), runs("work"), False),
        (runs(), runs(AS="main"), runs(AS="main", image="index.docker.io/library/app:1"), True),
        (redis(), redis(AS="main"), runs(AS="main", image="mirror.test/library/redis:7"), True),
    ],
)
def test_a_change_of_role(had: TaskSpec, now: TaskSpec, other: TaskSpec, *, expected: bool) -> None:
    assert changes_role(now, had, other) is expected


def test_only_a_new_writer_takes_over_from_a_writer() -> None:
    reader = a_task_spec(image="app:1", mounts=(replace(a_volume(), read_only=True),))
    assert taken_over(runs(), reader, runs("work")) == [a_volume()]
    assert taken_over(runs(), runs("sleep"), reader) == []
    assert taken_over(reader, runs("sleep"), runs()) == []
