"""A saved plan has secrets, so `COPY . .` must not take it."""

import pytest

from cli.plans_in_images import exclude_plans

PLAN = '{\n "version": 1,\n "kind": "orb-plan",\n "request": "c2VjcmV0"\n}\n'


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [
        ("friday.plan", "", "friday.plan\n"),
        ("out.json", "secrets/", "secrets/\nout.json\n"),
        ("plans/friday.plan", "", "plans/friday.plan\n"),
        ("friday.plan", "*.plan\n", "*.plan\n"),
        ("plans/friday.plan", "plans\n", "plans\n"),
        ("friday.plan", "*\n!f*\n", "*\n!f*\nfriday.plan\n"),
        ("a+b.plan", "", "a?b.plan\n"),
    ],
)
def test_it_is_excluded_once(tmp_path, name, before, after):
    (tmp_path / "plans").mkdir()
    (tmp_path / name).write_text(PLAN)
    (tmp_path / "terraform.plan").write_text("{}")
    (ignored := tmp_path / ".dockerignore").write_text(before)
    for _ in range(2):
        exclude_plans(tmp_path)
    assert ignored.read_text() == after


def test_a_context_without_plans_gets_no_file(tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM scratch\n")
    exclude_plans(tmp_path)
    assert [one.name for one in tmp_path.iterdir()] == ["Dockerfile"]
