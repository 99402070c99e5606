"""`orbctl label` asks before a database leaves its bound folder."""

from types import SimpleNamespace

import pytest

SAID = "warning: shop.db would leave its folder"
DONE = "n1: labels changed\n"


@pytest.fixture
def terminal(monkeypatch):
    stream = SimpleNamespace(isatty=lambda: True)
    for module in ("cli.side_effects", "cli.scope"):
        monkeypatch.setattr(f"{module}.sys", SimpleNamespace(stdin=stream, stderr=stream))


@pytest.mark.usefixtures("terminal")
@pytest.mark.parametrize(
    ("more", "answer", "outcome"),
    [
        ((), "n\n", (1, True, False, [True])),
        ((), "y\n", (0, True, True, [True, False])),
        (("-y",), "", (0, False, True, [False])),
    ],
)
def test_a_person_is_asked(orbctl, cluster, more, answer, outcome):
    cluster.warnings_of_labels = [SAID]
    result = orbctl("label", "n1", "disk=hdd", *more, given=answer)
    careful = [request.keep_databases for request in cluster.asked("SetLabels")]
    is_asked = "The labels are not changed yet. Continue?" in result.stderr
    assert (result.exit_code, is_asked, DONE in result.stdout, careful) == outcome
    assert result.stderr.count(SAID) == 1


@pytest.mark.usefixtures("terminal")
def test_a_harmless_change_needs_no_answer(orbctl, cluster):
    result = orbctl("label", "n1", "disk=hdd")
    assert (result.stdout, result.stderr, len(cluster.asked("SetLabels"))) == (DONE, "", 1)


def test_a_script_makes_the_change_and_is_warned(orbctl, cluster):
    cluster.warnings_of_labels = [SAID]
    result = orbctl("label", "n1", "disk=hdd")
    assert (result.exit_code, result.stdout, result.stderr) == (0, DONE, f"{SAID}\n")
