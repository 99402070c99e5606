"""What the import contracts cannot show: sizes, first lines, and order in the pure core."""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[1]
PACKAGES = ("orb", "controlplane", "agent", "cli", "tests/simulation")
MODULE_LINES_MAX = 400
FUNCTION_LINES_MAX = 60
PURE = (
    *(
        f"orb/{name}.py"
        for name in (
            "ids",
            "resources",
            "container",
            "certificates",
            "spec",
            "trust",
            "work",
            "lifecycle",
            "errors",
        )
    ),
    *(f"orb/{name}.py" for name in ("cluster", "constraints", "pattern")),
    "orb/validate",
    "controlplane/autoscale",
    "controlplane/state",
    "controlplane/reconcilers",
    "controlplane/scheduler",
    "controlplane/routing",
    "controlplane/dispatcher/assignments.py",
    "agent/lifecycle.py",
    "agent/verdict.py",
)
MESSAGES = {
    *("message", "reason", "stop_reason", "why", "placed", "judged", "phase", "failure", "problem"),
    "changes",
    *("trouble", "obstacle", "remedy", "details", "explanation"),
}
"""What sentences for people are called."""
TEXT_METHODS = {
    *("startswith", "endswith", "removeprefix", "removesuffix", "partition", "rpartition"),
    *("split", "find", "index", "match", "fullmatch", "search"),
}
READS_MESSAGES = {
    "controlplane/state/first_release.py": "the first release told some things in words only",
    "cli/older_servers.py": "so did its servers",
    "agent/link.py": "gRPC tells only in words why TLS failed",
    "agent/runtime/containers/engine.py": "so does the Docker Engine, why containers did not start",
    "agent/runtime/containers/mounts.py": "and that a path is missing",
    "orb/manifest/yaml_errors.py": "and PyYAML, what is wrong",
    "agent/mesh/watch.py": "its messages are packets of the kernel",
    "orb/manifest/diagnostics.py": "values of variables are hidden wherever they stand",
}
IMPURE_CALLS = {"hash", "id", "open", "print", "input"}


def modules() -> Iterator[Path]:
    for package in PACKAGES:
        for path in sorted((ROOT / package).rglob("*.py")):
            if "orb/v1/" not in str(path):
                yield path


def pure_modules() -> Iterator[Path]:
    for name in PURE:
        path = ROOT / name
        yield from sorted(path.rglob("*.py")) if path.is_dir() else [path]


def short(path: Path) -> str:
    return str(path.relative_to(ROOT))


@cache
def parsed(path: Path) -> ast.Module:
    return ast.parse(path.read_text(), str(path))


def test_a_module_has_at_most_400_lines() -> None:
    lengths = {short(path): len(path.read_text().splitlines()) for path in modules()}

    assert {name: lines for name, lines in lengths.items() if lines > MODULE_LINES_MAX} == {}


def test_a_function_has_at_most_60_lines() -> None:
    long = [
        f"{short(path)}:{node.lineno} {node.name}: {node.end_lineno - node.lineno + 1} lines"
        for path in modules()
        for node in ast.walk(parsed(path))
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and node.end_lineno is not None
        and node.end_lineno - node.lineno >= FUNCTION_LINES_MAX
    ]

    assert long == []


def test_every_module_says_what_it_is_for() -> None:
    assert [short(path) for path in modules() if not ast.get_docstring(parsed(path))] == []


def test_no_module_relies_on_the_order_of_a_set() -> None:
    """A set of strings iterates differently in every process: the replicas would differ."""
    found = [
        f"{short(path)}:{iterated.lineno} iterates over a set: sort it, or use a dict"
        for path in pure_modules()
        for node in ast.walk(parsed(path))
        for iterated in iterated_by(node)
        if makes_set(iterated)
    ]

    assert found == []


def test_the_pure_core_calls_nothing_that_differs_between_processes() -> None:
    found = [
        f"{short(path)}:{node.lineno} {node.func.id}()"
        for path in pure_modules()
        for node in ast.walk(parsed(path))
        if isinstance(node, ast.Call)
        and isinstance(node.func, ast.Name)
        and node.func.id in IMPURE_CALLS
    ]

    assert found == []


def test_nothing_is_left_to_do_without_an_issue() -> None:
    marks = ("TO" + "DO", "FIX" + "ME", "XX" + "X")
    found = [
        f"{short(path)}:{number} {line.strip()}"
        for path in modules()
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if any(mark in line for mark in marks)
    ]

    assert found == []


def test_no_decision_depends_on_the_text_of_a_message() -> None:
    """Another wording must not change what is done: what is decided by is a field or an enum."""
    found = [
        f"{short(path)}:{node.lineno} {ast.unparse(node)}"
        for path in modules()
        if short(path) not in READS_MESSAGES
        for node in ast.walk(parsed(path))
        if isinstance(node, ast.expr) and reads_message(node)
    ]

    assert found == []


def test_a_decision_by_the_text_of_a_message_is_found() -> None:
    by_text = """
task.reason.startswith("rebalance")
"is at release" in error.message
view.message in _PASSING
why == "as asked for"
_NAMED.match(release.message)
error.details().partition(": ")
(one for one in view.problems if one.startswith("server"))
"""
    by_field = """
task.cause is Cause.REBALANCE
message != old.message
why in known
name.startswith("n")
message == ""
"""
    assert [reads_message(line.value) for line in ast.parse(by_text).body] == [True] * 7
    assert [reads_message(line.value) for line in ast.parse(by_field).body] == [False] * 5


def reads_message(node: ast.expr) -> bool:
    """Whether it looks for words in a sentence for people."""
    match node:
        case ast.Call(func=ast.Attribute(attr=method, value=whole), args=args):
            return method in TEXT_METHODS and any(map(is_message, (whole, *args)))
        case ast.Compare(left=left, ops=[ast.In() | ast.NotIn()], comparators=[whole]):
            return is_message(whole) or (is_message(left) and is_fixed(whole))
        case ast.Compare(left=left, ops=[ast.Eq() | ast.NotEq()], comparators=[other]):
            return is_message(left) and is_fixed(other)
        case ast.GeneratorExp(generators=[first, *_]) | ast.ListComp(generators=[first, *_]):
            tests = (one for each in first.ifs for one in ast.walk(each))
            reads = any(getattr(one, "attr", "") in TEXT_METHODS for one in tests)
            return reads and getattr(first.iter, "attr", "") == "problems"
        case _:
            return False


def is_message(node: ast.expr) -> bool:
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name in MESSAGES
        case ast.Call(func=ast.Attribute(attr=name), args=[]):
            return name in MESSAGES
        case _:
            return False


def is_fixed(node: ast.expr) -> bool:
    """A sentence of the source, or several."""
    match node:
        case ast.Constant(value=str(text)):
            return bool(text)
        case ast.Name(id=name):
            return name.isupper()
        case ast.Set(elts=parts) | ast.Tuple(elts=parts):
            return any(map(is_fixed, parts))
        case ast.JoinedStr():
            return True
        case _:
            return False


def iterated_by(node: ast.AST) -> Iterator[ast.expr]:
    """The expressions whose order *node* depends on."""
    match node:
        case ast.For(iter=iterated) | ast.comprehension(iter=iterated):
            yield iterated
        case ast.Call(func=ast.Name(id="list" | "tuple" | "enumerate"), args=[iterated]):
            yield iterated


def makes_set(node: ast.expr) -> bool:
    match node:
        case ast.Set() | ast.SetComp():
            return True
        case ast.Call(func=ast.Name(id="set" | "frozenset")):
            return True
        case _:
            return False
