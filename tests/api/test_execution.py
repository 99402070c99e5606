"""Who ran which command in a task can be found later."""

import io

from controlplane.api.execution import log_command
from orb.logs import LogFormat, LogLevel, configure
from tests.factories import a_task


def test_a_command_is_logged_with_its_author_and_its_arguments() -> None:
    written = io.StringIO()
    configure(LogLevel.INFO, LogFormat.TEXT, written)
    log_command(a_task(1, node="n1"), "user:ann", ["psql", "-c", "drop table x"])
    configure(LogLevel.INFO, LogFormat.TEXT)
    line = written.getvalue()
    assert "a user runs a command in a task" in line
    assert "replica=web/1 node=n1 by=user:ann" in line
    assert "psql -c 'drop table x'" in line


def test_a_password_in_a_command_is_not_logged() -> None:
    written = io.StringIO()
    configure(LogLevel.INFO, LogFormat.TEXT, written)
    log_command(a_task(1, node="n1"), "user:ann", ["mysql", "--password=hunter2", "shop"])
    configure(LogLevel.INFO, LogFormat.TEXT)
    assert "mysql '--password=***' shop" in written.getvalue() or (
        "mysql --password=*** shop" in written.getvalue()
    )


def test_a_long_script_does_not_hold_up_the_server() -> None:
    """Its words were searched for passwords for a minute, in which no request was answered."""
    written = io.StringIO()
    configure(LogLevel.INFO, LogFormat.TEXT, written)
    script = "mysqldump --all x\n" * 5_000
    log_command(a_task(1, node="n1"), "user:ann", ["sh", "-c", script, *["x"] * 200])
    configure(LogLevel.INFO, LogFormat.TEXT)
    assert "sh -c '(90000 characters)' x x" in written.getvalue()
    assert "x x and 103 more words" in written.getvalue()


def test_no_part_of_a_password_with_separators_is_logged() -> None:
    written = io.StringIO()
    configure(LogLevel.INFO, LogFormat.TEXT, written)
    log_command(a_task(1, node="n1"), "user:ann", ["mysql", "-pa&b", "--password=c d", "shop"])
    configure(LogLevel.INFO, LogFormat.TEXT)
    assert "mysql -p*** --password=*** shop" in written.getvalue()
