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
        ("deploy/prod/friday.plan", "", "deploy/prod/friday.plan\n"),
        ("friday.plan", "*.plan\n", "*.plan\n"),
        ("plans/friday.plan", "plans\n", "plans\n"),
        ("friday.plan", "*\n!f*\n", "*\n!f*\nfriday.plan\n"),
        ("a+b.plan", "", "a?b.plan\n"),
    ],
)
def test_it_is_excluded_once(tmp_path, name, before, after):
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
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


def test_the_search_follows_no_links_and_ends_at_its_limit(tmp_path, monkeypatch):
    (tmp_path / "a/b").mkdir(parents=True)
    (tmp_path / "loop").symlink_to(tmp_path)
    for name in ("a/high.plan", "a/b/low.plan"):
        (tmp_path / name).write_text(PLAN)
    monkeypatch.setattr("cli.build_context_search.ENTRIES_MAX", 4)
    exclude_plans(tmp_path)
    assert (tmp_path / ".dockerignore").read_text() == "a/high.plan\n"
