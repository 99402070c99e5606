"""Amounts and times as people write and read them."""

import time

import pytest

from cli.formatting import (
    cpus,
    duration,
    local_time,
    memory,
    parse_duration,
    parse_moment,
    per_second,
    plain,
)
from cli.output import rfc3339
from cli.tables import cut, table, width
from orb.errors import InvalidInput
from orb.ids import Millis
from orb.passwords import discreet, hidden

NOW = Millis(1_700_000_000_000)


@pytest.mark.parametrize(
    ("ms", "text"),
    [
        (0, "0s"),
        (999, "0s"),
        (59_000, "59s"),
        (61_000, "1m1s"),
        (600_000, "10m"),
        (7_500_000, "2h5m"),
    ],
)
def test_a_length_of_time_is_written_in_its_largest_units(ms: int, text: str) -> None:
    assert duration(ms) == text


@pytest.mark.parametrize(
    ("text", "ms"),
    [("90", 90_000), ("90s", 90_000), ("1h30m", 5_400_000), ("0.5s", 500), ("2d", 172_800_000)],
)
def test_a_length_of_time_is_read(text: str, ms: int) -> None:
    assert parse_duration(text) == ms


@pytest.mark.parametrize("text", ["", "soon", "-5m", "5x", "1m1h"])
def test_nonsense_is_no_length_of_time(text: str) -> None:
    with pytest.raises(InvalidInput):
        parse_duration(text)


def test_a_moment_is_so_long_ago_or_a_date() -> None:
    assert parse_moment("10m", NOW) == NOW - 600_000
    assert parse_moment("2023-11-14T22:13:20Z", Millis(0)) == NOW
    assert rfc3339(parse_moment("2023-11-14T22:13:20.250+00:00", Millis(0))) == (
        "2023-11-14T22:13:20.250Z"
    )
    with pytest.raises(InvalidInput):
        parse_moment("yesterday", NOW)


@pytest.mark.parametrize(
    ("zone", "written"),
    [("UTC", "2023-11-14T22:13:20Z"), ("Asia/Kolkata", "2023-11-15T03:43:20+05:30")],
)
def test_a_time_that_is_shown_can_be_typed_back(
    monkeypatch: pytest.MonkeyPatch, zone: str, written: str
) -> None:
    monkeypatch.setenv("TZ", zone)
    time.tzset()
    try:
        assert local_time(NOW) == written
        assert parse_moment(written, Millis(0)) == NOW
        precise = local_time(NOW + 250, precise=True)
        assert parse_moment(precise, Millis(0)) == NOW + 250
    finally:
        monkeypatch.undo()
        time.tzset()


@pytest.mark.parametrize(
    ("amount", "text"), [(0, "0B"), (64 * 1024**2, "64M"), (1_610_612_736, "1.5G"), (1023, "1023B")]
)
def test_memory_is_written_in_a_unit_that_reads_well(amount: int, text: str) -> None:
    assert memory(amount) == text


def test_cpus_have_no_needless_digits() -> None:
    assert [cpus(amount) for amount in (0.0, 0.1, 2.0, 0.25)] == ["0", "0.1", "2", "0.25"]


def test_what_others_wrote_cannot_move_the_cursor() -> None:
    assert plain("a\x1b[2Jb\nc\x9bd") == "a [2Jb c d"


def test_columns_are_as_wide_as_what_is_seen() -> None:
    rows = [["\x1b[32mok\x1b[0m", "x"], ["漢字", "y"]]
    assert table(["A", "B"], rows) == ["A     B", "\x1b[32mok\x1b[0m    x", "漢字  y"]
    assert width("漢字") == 4


def test_a_cut_line_closes_its_colours() -> None:
    assert cut("\x1b[31mlong text\x1b[0m", 5) == "\x1b[31mlong…\x1b[0m"


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("DB_PASSWORD", "hunter2", "***"),
        ("MYSQL_ROOT_PASSWORD", "hunter2", "***"),
        ("API_KEY", "hunter2", "***"),
        ("GITHUB_TOKEN", "hunter2", "***"),
        ("DATABASE_URL", "postgres://me:hunter2@db/x", "postgres://me:***@db/x"),
        ("KEYBOARD", "de", "de"),
        ("HOST", "db:5432", "db:5432"),
    ],
)
def test_passwords_in_variables_are_not_shown(name: str, value: str, shown: str) -> None:
    assert hidden(name, value) == shown


@pytest.mark.parametrize("text", ["9" * 400, "99999999d", f"{'9' * 30}s"])
def test_a_time_beyond_all_bounds_is_refused(text: str) -> None:
    with pytest.raises(InvalidInput):
        parse_duration(text)


def test_a_date_that_no_clock_has_is_refused() -> None:
    with pytest.raises(InvalidInput):
        parse_moment("0001-01-01T00:00:00+14:00", NOW)


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("apiToken", "hunter2", "***"),
        ("DB_PW", "hunter2", "***"),
        ("PGPASS", "hunter2", "***"),
        (
            "Db__Default",
            "Server=db;Password=hunter2;Encrypt=no",
            "Server=db;Password=***;Encrypt=no",
        ),
        ("DSN", "host=db password='hunter 2' user=me", "host=db password=*** user=me"),
        ("JDBC", "jdbc:x://db/x?password=hunter2&ssl=on", "jdbc:x://db/x?password=***&ssl=on"),
        ("PASSIVE_PORTS", "21-22", "21-22"),
    ],
)
def test_passwords_in_connection_strings_are_not_shown(name: str, value: str, shown: str) -> None:
    assert hidden(name, value) == shown


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        ("redis-server --requirepass hunter2 --port 1", "redis-server --requirepass *** --port 1"),
        ("x --password=hunter2 -p 80:80", "x --password=*** -p 80:80"),
        ("mysqladmin ping -h db -phunter2", "mysqladmin ping -h db -p***"),
        ("redis-cli -a hunter2 ping", "redis-cli -a *** ping"),
        ("sh -c 'REDISCLI_AUTH=hunter2 redis-cli x'", "sh -c 'REDISCLI_AUTH=*** redis-cli x'"),
        ("env S3_ACCESS_KEY=a/b SECRET_KEY=c x", "env S3_ACCESS_KEY=*** SECRET_KEY=*** x"),
        ("SECRET_KEY_BASE=hunter2 rails s", "SECRET_KEY_BASE=*** rails s"),
        ("initdb --auth=trust", "initdb --auth=trust"),
        ("redis-server --masterauth hunter2", "redis-server --masterauth ***"),
        ("web: environment.DB_PASSWORD changed", "web: environment.DB_PASSWORD changed"),
        ("secret db_password: added", "secret db_password: added"),
        ("mysql -h mysql -phunter2 x", "mysql -h mysql -p*** x"),
        ("alter user x password 'hunter 2'", "alter user x password ***"),
        ("create user x identified by 'hunter 2'", "create user x identified by ***"),
        ("curl -H 'Authorization: Bearer hunter2' x", "curl -H 'Authorization: Bearer ***' x"),
        ("curl -fsu elastic:hunter2 http://x/", "curl -fsu elastic:*** http://x/"),
        ("curl --user 'me:hunter 2' http://x/", "curl --user 'me:***' http://x/"),
        ('curl -f -u "me:hunter 2" x', 'curl -f -u "me:***" x'),
        ("curl -u me http://x:80/", "curl -u me http://x:80/"),
        ("sqlcmd -U sa -P hunter2 -Q 'SELECT 1'", "sqlcmd -U sa -P *** -Q 'SELECT 1'"),
        ("mongosh -u root -p hunter2 --eval x", "mongosh -u root -p *** --eval x"),
        ("ldapsearch -x -w hunter2 -b dc=x", "ldapsearch -x -w *** -b dc=x"),
        ("amqp://a:hunter2@b,amqp://c:hunter2@d", "amqp://a:***@b,amqp://c:***@d"),
    ],
)
def test_passwords_in_commands_are_not_shown(command: str, shown: str) -> None:
    assert discreet(command) == shown


@pytest.mark.parametrize(
    "part",
    [
        "mysql ",
        "redis-cli ",
        "curl ",
        "curl -u ",
        " -u '",
        '"http://a:1/",',
        ".-",
        "-",
        "a",
        "pass",
        "password ",
        "password='",
        "://a:1/",
        "://a:b… ",
        '--pass "…',
        "@",
    ],
)
def test_the_search_for_passwords_takes_linear_time(part: str) -> None:
    """Servers search commands. With 50 KB, each of these once took seconds or minutes."""

    def seconds(size: int) -> float:
        text, began = part * (size // len(part)), time.process_time()
        discreet(text)
        return time.process_time() - began

    assert seconds(80_000) < 20 * max(seconds(8_000), 0.01)


def test_a_high_rate_is_written_without_an_exponent() -> None:
    rates = (None, 12.54, 999.7, 12_345.6)
    assert [per_second(rate) for rate in rates] == ["-", "12.5/s", "1000/s", "12346/s"]


def test_every_unit_may_have_a_fraction() -> None:
    assert [parse_duration(one) for one in ("1.5h", "0.5d", "2.5m")] == [
        5_400_000,
        43_200_000,
        150_000,
    ]


@pytest.mark.parametrize(
    ("text", "ago"),
    [
        ("1699999940", 60_000),
        ("1699999999.750000000", 250),
        ("90", 90_000),
        ("2023-11-14t22:13:20z", 0),
    ],
)
def test_a_moment_may_be_a_unix_time_or_in_lower_case(text: str, ago: int) -> None:
    assert parse_moment(text, NOW) == NOW - ago


def test_a_date_without_hyphens_is_no_number_of_seconds() -> None:
    assert parse_moment("20231101", NOW) == parse_moment("2023-11-01", NOW)
    assert parse_moment("20231101s", NOW) == NOW - 20_231_101_000
    assert parse_moment("20736000", NOW) == parse_moment("240d", NOW)
    with pytest.raises(InvalidInput):
        parse_moment("20230231", NOW)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("smtp://me@example.com:hunter2@mail:587", "smtp://me@example.com:***@mail:587"),
        ("postgres://u:hun@ter2@db/x", "postgres://u:***@db/x"),
        ("postgres://u:p@db?user=a@b", "postgres://u:***@db?user=a@b"),
        ("ssh://git@host:22/a@v1", "ssh://git@host:22/a@v1"),
        ("run --dsn=root:h@:2@tcp(db:3306)/x", "run --dsn=root:***@tcp(db:3306)/x"),
        ("mysql://root:hunter2@tcp(db)/x", "mysql://root:***@tcp(db)/x"),
        ("root:hunter2@(db:3306)/x", "root:***@(db:3306)/x"),
        ("root:hunter2@tcp6(db)/x", "root:***@tcp6(db)/x"),
        (r'{"db.Password": "h\"2","host":"db"}', '{"db.Password": "***","host":"db"}'),
        ('{"password":"","password_file":"/p"}', '{"password":"","password_file":"/p"}'),
        ("sshpass -p hunter2 ssh -p 22 db", "sshpass -p *** ssh -p 22 db"),
        ("curl -H 'X-Api-Key: hunter2' api", "curl -H 'X-Api-Key: ***' api"),
        ("AccountName=a;AccountKey=aGk=;X=1", "AccountName=a;AccountKey=***;X=1"),
        ("root@tcp(db:3306)/x", "root@tcp(db:3306)/x"),
        (r'exec: "app --password=\"hunter 2\" -v"', 'exec: "app --password=*** -v"'),
    ],
)
def test_a_password_is_hidden_in_unusual_addresses(text: str, shown: str) -> None:
    assert discreet(text) == shown


@pytest.mark.parametrize("text", ["36500d", "1960-01-01T00:00:00Z"])
def test_a_time_before_1970_is_the_earliest_that_a_request_can_have(text: str) -> None:
    assert parse_moment(text, NOW) == 1
