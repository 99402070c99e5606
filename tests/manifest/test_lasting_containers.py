"""Compose starts the same container again, and some manifests count on that."""

from pathlib import Path

import pytest

from tests.manifest.loading import loaded, warnings_of

SQL = "image: registry.example/mssql/server:2022-latest"
LOST = (
    "compose.yaml:2:8: warning: db has no volume, so it loses its data after each crash, reboot or "
    "move: Orb never starts the same container again\n"
    "  Mount a volume at /var/opt/mssql, or a `tmpfs` if the data may be lost."
)
LABEL = "docker-volume-backup.stop-during-backup"
RUNS_ON = (
    "compose.yaml:2:8: warning: a backup cannot stop db: Orb replaces a stopped container at once, "
    "so the files change while they are copied\n"
    f"  Remove the label {LABEL}. Save a dump, or copy the files after `orbctl scale db=0`."
)


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        (SQL, [LOST]),
        (f"{SQL}, volumes: ['/etc/localtime:/etc/localtime']", [LOST]),
        (
            "image: elasticsearch:8.15.5",
            [LOST.replace("/var/opt/mssql", "/usr/share/elasticsearch/data")],
        ),
        (f"{SQL}, volumes: [/var/opt/mssql/data]", []),
        (f"{SQL}, tmpfs: [/var/opt/mssql]", []),
        (f"{SQL}, entrypoint: [sqlcmd]", []),
        ("image: postgres:17", []),
        ("image: example.com/elasticsearch", []),
        (f"labels: [{LABEL}=true], image: i", [RUNS_ON]),
        (f"labels: [{LABEL}=nightly], image: i", [RUNS_ON]),
        (f"labels: [{LABEL}=false], image: i", []),
        ("labels: [docker-volume-backup.archive-pre=dump], image: i", []),
    ],
)
def test_a_service_that_needs_the_same_container_again_gets_a_warning(
    tmp_path: Path, service: str, expected: list[str]
) -> None:
    assert warnings_of(tmp_path, f"services:\n  db: {{{service}}}\n") == expected


@pytest.mark.parametrize(
    ("volume", "is_told"),
    [
        ("/data", True),
        ("/srv/db:/data", True),
        ("/srv/db:/data:ro", False),
        ("/run/a:/run/a", False),
    ],
)
def test_a_hook_that_runs_again_on_data_gets_a_note(tmp_path: Path, volume, is_told) -> None:
    text = (
        f"services:\n  db: {{post_start: [{{command: seed}}], image: i, volumes: ['{volume}']}}\n"
    )
    said = (
        "unlike in Compose, `post_start` of db also runs after each crash or reboot, and its "
        "failure stops the program: it must be safe to repeat on the data"
    )
    assert any(one.message == said for one in loaded(tmp_path, text).notes) == is_told
