"""What all tests share: coroutines as tests, and `--rewrite`, which writes golden files anew."""

import asyncio
import gc
import inspect
import logging
import os
import time
from collections.abc import Callable, Generator
from pathlib import Path

import pytest
from _pytest.runner import runtestprotocol
from hypothesis import HealthCheck, given, settings
from hypothesis.strategies import none

from tests.soak import examples

GOLDEN = Path(__file__).parent / "golden"
ENGINE_SECONDS = 120.0
"""How long the engine of a machine (machine.sh) may take to start."""

# How long an example takes says how busy the machine is. CI tries the same examples each time, so
# that a change is refused for what it has broken only; everybody else tries new ones.
settings.register_profile(
    "orb",
    max_examples=examples(50),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize="CI" in os.environ,
)
settings.load_profile("orb")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite", action="store_true", help="write the golden files anew; read the diff"
    )


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start the longest tests first, so that all workers end at the same time."""
    items.sort(key=lambda item: (item.get_closest_marker("long") is None, item.path))


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Look for no garbage meanwhile, as nearly all stays: a seventh of the time."""
    if worker := getattr(session.config, "workerinput", None):
        part = int(worker["workerid"].removeprefix("gw")) / worker["workercount"]
        ignored = {Path(path).resolve() for path in session.config.getoption("ignore") or ()}
        places = _from(part, session.config.args)
        # What is named is read, whatever is to be ignored.
        session.config.args = [each for each in places if Path(each).resolve() not in ignored]
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """Have a worker tell how each test has ended, and not that it starts, is set up, torn down and
    over: six messages for each test take a tenth of the time of all."""
    if not hasattr(item.config, "workerinput") or item.config.getoption("durations") is not None:
        return None
    for report in runtestprotocol(item, log=False, nextitem=nextitem):
        if report.when == "call" or not report.passed:
            item.ihook.pytest_runtest_logreport(report=report)
    return True


def pytest_collection_finish() -> None:
    """Look for garbage less often, and not among what stays anyway: a tenth of the time."""
    given(none())(lambda _: None)()  # Hypothesis takes its generator for garbage if it begins later
    gc.freeze()
    gc.set_threshold(10_000, 20, 20)
    if ready := os.environ.get("ORB_ENGINE_READY"):
        _wait_for(Path(ready))


def _from(part: float, places: list[str]) -> list[str]:
    """These places, but those after that *part* first. On a fresh clone each worker then compiles
    files that no other has compiled yet."""
    if len(places) == 1 and (folder := Path(places[0])).is_dir():
        files = {path.relative_to(folder) for path in folder.rglob("test_*.py")}
        places = sorted({str(folder / file.parts[0]) for file in files})
    first = int(part * len(places))
    return places[first:] + places[:first]


def _wait_for(file: Path) -> None:
    deadline = time.monotonic() + ENGINE_SECONDS
    while not file.exists():
        if time.monotonic() > deadline:
            pytest.exit(f"the Docker Engine of this machine has not started: no {file}", 1)
        time.sleep(0.1)


@pytest.fixture(scope="session", autouse=True)
def own_contexts(tmp_path_factory: pytest.TempPathFactory) -> Generator[None]:
    """Keep every test away from the developer's contexts, which may lead to real clusters."""
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("XDG_CONFIG_HOME", str(tmp_path_factory.mktemp("config")))
        for name in ("ORB_SERVERS", "ORB_CERTS", "ORB_CONTEXT"):
            environment.delenv(name, raising=False)
        yield


@pytest.fixture(autouse=True)
def own_log_stream() -> Generator[None]:
    """Remove the handler that a test has configured: its stream is closed afterwards, and a later
    message would put a logging error into the output of another test."""
    root = logging.root
    before = list(root.handlers)
    yield
    for handler in list(root.handlers):
        if type(handler) is logging.StreamHandler and handler not in before:
            root.removeHandler(handler)


@pytest.fixture
def patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let orbctl wait for its server for longer than people would: the machine may be busy."""
    for limit in (
        "channels.PATIENCE_AT_LEAST_S",
        "channels.CONNECT_S",
        "channels.WHY_S",
        "completion.COMPLETE_WITHIN_S",
        "early_lines.FINISH_S",
        "undo_questions.COMPARE_WITHIN_S",
    ):
        monkeypatch.setattr(f"cli.{limit}", 60.0)


@pytest.fixture
def rewrite(request: pytest.FixtureRequest) -> bool:
    """Whether golden files are to be written anew."""
    return bool(request.config.getoption("--rewrite"))


@pytest.fixture
def golden(rewrite: bool) -> Callable[[str, str], None]:  # noqa: FBT001 - a fixture
    """Compare a text with the file of that name under tests/golden, or write it with --rewrite."""

    def compare(name: str, text: str) -> None:
        path = GOLDEN / name
        if rewrite:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
        assert path.is_file(), f"there is no {path}: run pytest --rewrite, and read what it wrote"
        assert text == path.read_text(encoding="utf-8"), "run pytest --rewrite if this is meant"

    return compare


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run a coroutine function in a loop of its own; leave others to pytest."""
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    names = pyfuncitem._fixtureinfo.argnames
    asyncio.run(pyfuncitem.obj(**{name: pyfuncitem.funcargs[name] for name in names}))
    return True
