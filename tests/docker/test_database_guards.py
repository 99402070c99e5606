"""The start scripts of examples/clusters keep the data of a member when an empty or outdated one
starts first. Plain containers run the members, so that each test chooses their order. `make
databases` runs this."""

import itertools
import secrets
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.cluster.harness import ROOT
from tests.docker.test_databases import images  # noqa: F401

pytestmark = [pytest.mark.docker, pytest.mark.soak, pytest.mark.timeout(900, func_only=True)]

SECONDS = 180.0
"""Only a test that fails waits so long."""
REFUSAL = "Not starting: "
SUBNETS = (f"172.29.{n}" for n in itertools.count(72))
"""One for each test: the engine sometimes cannot remove a network after many containers at once."""


def docker(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["docker", *words], capture_output=True, text=True, check=False, timeout=SECONDS
    )


@dataclass
class Members:
    """The services of an example. As with Orb, one that ends starts again."""

    example: dict[str, Any]
    prefix: str
    subnet: str
    folder: Path

    def start(self, *names: str) -> None:
        """The name of a stopped member has an address too, as in Orb when its node is down."""
        address = {
            name: f"{self.subnet}.{n}" for n, name in enumerate(self.example["services"], 10)
        }
        hosts = [
            f"--add-host={at}{name}:{address[name]}" for name in address for at in ("", "tasks.")
        ]
        for name in names:
            service = self.example["services"][name]
            words = [f"--name={self.prefix}{name}", f"--hostname={name}", "--restart=always"]
            words += [f"--network={self.prefix}", f"--ip={address[name]}", *hosts]
            words += [f"--volume={self.prefix}{volume}" for volume in service["volumes"]]
            words += [f"--env={key}={to}" for key, to in service.get("environment", {}).items()]
            for config in service.get("configs", []):
                file = self.folder / config["source"]
                file.write_text(self.example["configs"][config["source"]]["content"])
                words.append(f"--volume={file}:{config['target']}:ro")
            command = service.get("command", [])
            command = command.split() if isinstance(command, str) else command
            done = docker("run", "--detach", *words, service["image"], *command)
            assert done.returncode == 0, done.stderr

    def stop(self, *names: str) -> None:
        for name in names:
            docker("stop", "-t", "60", self.prefix + name)
            self.kill(name)

    def kill(self, *names: str) -> None:
        docker("rm", "--force", "--volumes", *(self.prefix + name for name in names))

    def lose_volume(self, name: str) -> None:
        assert docker("volume", "rm", self.prefix + name).returncode == 0

    def run(self, name: str, *command: str) -> str | None:
        """What it prints; None if it fails."""
        done = docker("exec", self.prefix + name, *command)
        return None if done.returncode else " ".join(done.stdout.split())

    def log(self, name: str) -> str:
        done = docker("logs", self.prefix + name)
        return done.stdout + done.stderr

    def until(self, name: str, holds: Callable[[], bool]) -> None:
        deadline = time.monotonic() + SECONDS
        while not holds():
            assert time.monotonic() < deadline, f"{name}: {self.log(name)[-6000:]}"
            time.sleep(1)

    def says(self, wanted: str, name: str, *command: str) -> None:
        self.until(name, lambda: self.run(name, *command) == wanted)

    def refuses(self, name: str, *query: str) -> None:
        """It says so instead of answering."""
        self.until(name, lambda: REFUSAL in self.log(name) or self.run(name, *query) is not None)
        assert self.run(name, *query) is None


@contextmanager
def members(example: str, folder: Path) -> Iterator[Members]:
    text = (ROOT / f"examples/clusters/{example}.yaml").read_text()
    found = Members(yaml.safe_load(text), f"t{secrets.token_hex(4)}", next(SUBNETS), folder)
    made = docker("network", "create", f"--subnet={found.subnet}.0/24", found.prefix)
    assert made.returncode == 0, made.stderr
    try:
        yield found
    finally:
        for name in found.example["services"]:
            (folder / f"{name}.log").write_text(found.log(name))
            found.kill(name)
            docker("volume", "rm", found.prefix + name)
        docker("network", "rm", found.prefix)


@pytest.fixture(scope="module", autouse=True)
def _loaded(images: Path) -> None:  # noqa: F811
    subprocess.run(["docker", "load", "--quiet", "--input", str(images)], check=True)


PSQL = ("psql", "-qAtc")
ROWS = (*PSQL, "SELECT * FROM orders ORDER BY 1")
IS_STANDBY = (*PSQL, "SELECT pg_is_in_recovery()")


@pytest.fixture
def postgres(tmp_path: Path) -> Iterator[Members]:
    """All are stopped. db1 was the primary for row 1, then db2 for row 2, which db3 has too."""
    with members("postgres", tmp_path) as db:
        db.start("db1")
        db.says("", "db1", *PSQL, "CREATE TABLE orders AS SELECT 1 AS n")
        db.start("db2", "db3")
        db.says("1", "db2", *ROWS)
        db.says("1", "db3", *ROWS)
        db.stop("db1")
        db.run("db2", "pg_ctl", "promote")
        db.says("", "db2", *PSQL, "INSERT INTO orders VALUES (2)")
        db.says("1 2", "db3", *ROWS)
        db.kill("db2", "db3")
        yield db


@pytest.mark.parametrize("is_empty", [True, False])
def test_postgres_does_not_give_way_to_an_empty_or_former_primary(
    postgres: Members, *, is_empty: bool
) -> None:
    db = postgres
    if is_empty:
        db.lose_volume("db1")
    db.start("db1")
    db.says("f", "db1", *IS_STANDBY)
    db.start("db2", "db3")
    for name in ("db2", "db3"):
        db.refuses(name, *IS_STANDBY)
        assert "orbctl exec -e THIS_ENVIRONMENT db1 -- start-postgres rejoin" in db.log(name)
    db.run("db1", "start-postgres", "rejoin")
    db.says("", "db2", *PSQL, "INSERT INTO orders VALUES (3)")
    db.says("1 2 3", "db1", *ROWS)
    db.says("1 2 3", "db3", *ROWS)


def test_postgres_keeps_each_copy_that_it_gives_up(postgres: Members) -> None:
    db = postgres
    db.start("db3")
    db.says("1 2", "db3", *ROWS)
    db.start("db1")
    db.refuses("db1", *IS_STANDBY)
    assert "orbctl exec -e THIS_ENVIRONMENT db3 -- pg_ctl promote" in db.log("db1")
    db.run("db3", "pg_ctl", "promote")
    db.says("1 2", "db1", *ROWS)
    db.run("db1", "start-postgres", "rejoin")
    db.says("2", "db1", "sh", "-c", "ls -d $PGDATA/../before-*/base | wc -l")
    db.says("1 2", "db1", *ROWS)


def test_standbys_of_postgres_follow_with_a_changed_password(postgres: Members) -> None:
    db = postgres
    db.start("db2")
    db.says("", "db2", *PSQL, "ALTER USER postgres PASSWORD 'new'; INSERT INTO orders VALUES (3)")
    db.example["services"]["db3"]["environment"] |= {"POSTGRES_PASSWORD": "new"}
    db.start("db3")
    db.says("1 2 3", "db3", *ROWS)


SQL = ("mariadb", "-u", "root", "-Ne")
ORDERS = (*SQL, "SELECT * FROM shop.orders ORDER BY 1")
SIZE = (*SQL, "SHOW STATUS LIKE 'wsrep_cluster_size'")


@pytest.fixture
def galera(tmp_path: Path) -> Iterator[Members]:
    """db1 and db2 run, and have row 1."""
    with members("galera", tmp_path) as db:
        db.start("db1")
        table = "CREATE OR REPLACE DATABASE shop; CREATE TABLE shop.orders (n INT PRIMARY KEY)"
        db.says("", "db1", *SQL, table)
        db.says("", "db1", *SQL, "REPLACE shop.orders VALUES (1)")
        db.start("db2")
        db.says("1", "db2", *ORDERS)
        yield db


def goes_on_with_db2(db: Members, rows: str) -> None:
    """The remedy that the refusal names."""
    db.run("db1", "start-mariadb", "rejoin")
    db.run("db2", "start-mariadb", "found")
    db.says(rows, "db2", *ORDERS)
    db.says(rows, "db1", *ORDERS)
    db.says("wsrep_cluster_size 2", "db1", *SIZE)
    assert db.run("db1", "sh", "-c", "tar -tf /var/lib/mysql/before-*.tar ./ibdata1") == "./ibdata1"


@pytest.mark.parametrize("waits_already", [False, True])
def test_galera_does_not_copy_an_empty_founder(galera: Members, *, waits_already: bool) -> None:
    db = galera
    db.kill("db1", "db2")
    db.lose_volume("db1")
    if waits_already:
        db.start("db2")
        db.until("db2", lambda: "gcomm: connecting to group" in db.log("db2"))
    db.start("db1")
    db.until("db1", lambda: db.run("db1", *SIZE) is not None)
    if not waits_already:
        db.start("db2")
    db.refuses("db2", *SIZE)
    goes_on_with_db2(db, "1")


def test_galera_does_not_copy_an_older_history_even_once_that_has_more_writes(
    galera: Members,
) -> None:
    db = galera
    db.stop("db1")
    db.says("", "db2", *SQL, "REPLACE shop.orders VALUES (2);" * 10)
    db.start("db3")
    db.says("1 2", "db3", *ORDERS)
    db.kill("db2", "db3")
    db.start("db1")
    db.until("db1", lambda: "gcomm: connecting to group" in db.log("db1"))
    db.run("db1", "start-mariadb", "found")
    db.says("1", "db1", *ORDERS)
    db.start("db2")
    db.refuses("db2", *SIZE)
    db.says("", "db1", *SQL, "REPLACE shop.orders VALUES (3);" * 30)
    db.kill("db2")
    db.start("db2")
    db.refuses("db2", *SIZE)
    goes_on_with_db2(db, "1 2")


def test_the_last_member_of_galera_founds_no_second_cluster(galera: Members) -> None:
    db = galera
    db.stop("db2", "db1")
    db.start("db2")
    db.until("db2", lambda: "gcomm: connecting to group" in db.log("db2"))
    db.run("db2", "start-mariadb", "found")
    db.says("", "db2", *SQL, "REPLACE shop.orders VALUES (2);" * 10)
    db.start("db1")
    db.refuses("db1", *SIZE)
    db.run("db1", "start-mariadb", "rejoin")
    db.says("1 2", "db1", *ORDERS)
    db.says("wsrep_cluster_size 2", "db2", *SIZE)


def test_galera_runs_on_if_it_has_no_room_to_rejoin(tmp_path: Path) -> None:
    with members("galera", tmp_path) as db:
        small = ("--opt=type=tmpfs", "--opt=device=tmpfs", "--opt=o=size=400m")
        docker("volume", "create", *small, f"{db.prefix}db1")
        db.start("db1")
        db.says("wsrep_cluster_size 1", "db1", *SIZE)
        assert db.run("db1", "start-mariadb", "rejoin") is None
        assert db.run("db1", *SIZE) == "wsrep_cluster_size 1"


def test_redis_chooses_another_master_if_the_first_returns_empty(tmp_path: Path) -> None:
    servers, sentinels = ("redis1", "redis2", "redis3"), ("sentinel1", "sentinel2", "sentinel3")
    with members("redis", tmp_path) as db:
        db.start(*servers)
        db.says("OK", "redis1", "redis-cli", "set", "order", "1")
        for name in servers:
            db.says("1", name, "redis-cli", "get", "order")
        db.start(*sentinels)
        for name in sentinels:
            db.says("4", name, "grep", "-c", "^sentinel known-", "sentinel.conf")
        db.stop(*sentinels, *reversed(servers))
        db.lose_volume("redis1")
        db.lose_volume("sentinel1")
        db.start(*servers, *sentinels)
        for name in servers:
            db.says("1", name, "redis-cli", "get", "order")


@pytest.mark.parametrize("empty", ["redis1", "redis3"])
def test_the_sentinels_cannot_choose_an_empty_redis(tmp_path: Path, empty: str) -> None:
    priority = ("redis-cli", "config", "get", "replica-priority")
    servers = ("redis1", "redis2", "redis3")
    with members("redis", tmp_path) as db:
        db.start(*servers)
        db.says("OK", "redis1", "redis-cli", "set", "order", "1")
        db.says("1", "redis2", "redis-cli", "get", "order")
        db.says("replica-priority 100", "redis2", *priority)
        db.kill(*servers)
        db.lose_volume(empty)
        db.start("redis2", empty)
        db.says("replica-priority 100", "redis2", *priority)
        db.says("replica-priority 0", empty, *priority)
        db.kill(empty)
        db.start(empty)
        db.says("replica-priority 0", empty, *priority)
        db.says("OK", "redis2", "redis-cli", "replicaof", "no", "one")
        db.says("OK", empty, "redis-cli", "replicaof", "redis2", "6379")
        db.says("replica-priority 100", empty, *priority)


def test_rabbitmq_gets_its_messages_back_after_an_empty_founder(tmp_path: Path) -> None:
    port = ("bash", "-c", "</dev/tcp/127.0.0.1/5672")
    with members("rabbitmq", tmp_path) as db:
        db.start("mq1")
        db.says("", "mq1", *port)
        db.start("mq2", "mq3")
        for name in ("mq2", "mq3"):
            db.says("", name, *port)
        db.says("", "mq1", "mail", "mq1", "put", "first")
        db.stop("mq3", "mq2", "mq1")
        db.lose_volume("mq1")
        db.start("mq1")
        db.says("", "mq1", *port)
        db.start("mq2")
        db.until("mq2", lambda: "BOOT FAILED" in db.log("mq2"))
        db.run("mq1", "start-rabbitmq", "rejoin")
        db.until("mq1", lambda: "Waiting for a cluster to join" in db.log("mq1"))
        db.says("ok", "mq2", "start-rabbitmq", "found")
        db.says("", "mq2", *port)
        db.says("", "mq1", *port)
        db.start("mq3")
        db.says("first", "mq3", "mail", "mq3", "list")
        db.stop("mq2")  # now the queue has a majority only if mq1 has a copy of it again
        db.says("", "mq1", "mail", "mq1", "put", "second")
        db.says("first second", "mq1", "mail", "mq1", "list")
