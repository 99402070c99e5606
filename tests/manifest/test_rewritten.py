"""What Compose allows and is written otherwise here: names with dots, `pre_start`; and forms that
people use though the specification hardly mentions them."""

from pathlib import Path

import pytest

from orb.container import Endpoint
from orb.ids import Millis
from orb.manifest.render import render
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    MountKind,
    Port,
    RestartCondition,
    RestartPolicy,
)
from tests.manifest.loading import loaded, refusal, service_of

DOTTED = """
services:
  app.master:
    image: i
    links: [app.db]
    depends_on: [app.db, web]
  app.db:
    image: i
    networks: [back]
  web:
    image: i
    depends_on:
      app.master: {condition: service_healthy}
  seen:
    image: i
    networks: {back: {aliases: [other]}, default: }
    links: ["app.db:data"]
networks: {back: {}}
"""


def test_a_service_with_a_dot_is_called_otherwise_and_reached_as_before(tmp_path: Path) -> None:
    found = loaded(tmp_path, DOTTED.replace("depends_on: [app.db, web]", "depends_on: [app.db]"))
    services = {service.name: service for service in found.app.services}
    assert list(services) == ["app-db", "app-master", "seen", "web"]
    assert services["web"].depends_on == (
        Dependency(service="app-master", condition=Condition.HEALTHY),
    )
    assert services["app-master"].depends_on == (Dependency(service="app-db"),)
    assert services["app-master"].task.container.networking.endpoints == (
        Endpoint(network="default", aliases=("app.master",)),
    )
    aliases = services["app-db"].task.container.networking.endpoints[0].aliases
    assert set(aliases) == {"app.db", "data"}
    said = (
        "the service app.master gets the name app-master; other services still reach it as "
        "app.master"
    )
    assert f"compose.yaml:3:3: note: {said}" in "".join(map(str, found.notes))


def test_the_new_name_must_be_free(tmp_path: Path) -> None:
    text = "services: {a.b: {image: i}, a-b: {image: i}}"
    assert "1:12: 'a.b' and 'a-b' would both get the name a-b" in refusal(tmp_path, text)


def test_a_cycle_of_services_with_dots_is_found(tmp_path: Path) -> None:
    assert "app-master → web → app-master" in refusal(tmp_path, DOTTED)


PRE_START = """
services:
  web:
    image: web:1
    environment: {A: one, B: two}
    volumes: ["data:/data"]
    depends_on: [db]
    command: serve
    read_only: true
    pre_start:
      - command: [./migrate, up]
        environment: [B=three]
        volumes: ["more:/more"]
      - {image: busybox, command: "chown 1 /data", user: root, working_dir: /data}
  db: {image: db}
volumes: {data: , more: }
"""


def test_each_step_before_the_start_is_a_job_that_the_service_waits_for(tmp_path: Path) -> None:
    found = loaded(tmp_path, PRE_START)
    services = {service.name: service for service in found.app.services}
    first, second = services["web-pre_start-1"], services["web-pre_start-2"]
    done = Condition.COMPLETED
    assert services["web"].depends_on == (
        Dependency(service="db"),
        Dependency(service="web-pre_start-2", condition=done),
    )
    assert first.depends_on == (Dependency(service="db"),)
    assert second.depends_on == (
        Dependency(service="db"),
        Dependency(service="web-pre_start-1", condition=done),
    )
    assert {first.mode, second.mode} == {Mode.REPLICATED_JOB}
    assert first.restart.condition is RestartCondition.NONE
    container = first.task.container
    assert (container.image, container.command) == ("web:1", ("./migrate", "up"))
    assert container.environment == {"A": "one", "B": "three"}
    assert [mount.target for mount in container.mounts] == ["/data", "/more"]
    assert container.read_only
    assert second.task.container.image == "busybox"
    assert (second.task.container.user, second.task.container.working_dir) == ("root", "/data")
    assert "this step runs as the job web-pre_start-1 before web" in str(found.notes)


def test_a_step_for_every_replica_is_refused_as_compose_does(tmp_path: Path) -> None:
    text = "services: {web: {image: i, pre_start: [{command: a, per_replica: true}]}}"
    assert "1:53: `per_replica` is not supported: a step runs once" in refusal(tmp_path, text)
    assert "Did you mean `command`?" in refusal(tmp_path, text.replace("command", "comand"))


@pytest.mark.parametrize("text", [DOTTED.replace(", web]", "]"), PRE_START])
def test_what_is_rewritten_is_written_out_and_read_back(tmp_path: Path, text: str) -> None:
    found = loaded(tmp_path, text)
    again = loaded(tmp_path, render(found.app, found.given))
    assert again.app == found.app


def test_a_port_may_want_to_be_told_who_asks(tmp_path: Path) -> None:
    ports = "[{target: 25, published: 25, app_protocol: proxy}, {target: 80, app_protocol: http}]"
    found = loaded(tmp_path, f"services: {{web: {{image: i, ports: {ports}}}}}")
    assert [port.proxy_protocol for port in found.app.services[0].task.ports] == [True, False]


def test_a_port_may_want_to_be_asked_by_http_2(tmp_path: Path) -> None:
    ports = "[{target: 25, app_protocol: grpc}, {target: 26, app_protocol: H2C}, {target: 80}]"
    found = loaded(tmp_path, f"services: {{web: {{image: i, ports: {ports}}}}}")
    assert [port.http2 for port in found.app.services[0].task.ports] == [True, True, False]


@pytest.mark.parametrize(
    "ports", ["['8000-8010:80']", "[{target: 80, published: '8000-8010'}]"]
)  # fmt: skip
def test_of_a_range_for_one_port_the_first_is_taken_and_said(tmp_path: Path, ports: str) -> None:
    found = loaded(tmp_path, f"services: {{web: {{image: i, ports: {ports}}}}}")
    assert found.app.services[0].task.ports == (Port(target=80, published=8000),)
    assert "the port is published on 8000, the first of 8000-8010" in str(found.notes)


@pytest.mark.parametrize(
    ("word", "condition"),
    [
        ("no", RestartCondition.NONE),
        ("always", RestartCondition.ANY),
        ("unless-stopped", RestartCondition.ANY),
    ],
)
def test_a_restart_policy_takes_the_words_of_restart(
    tmp_path: Path, word: str, condition: RestartCondition
) -> None:
    service = service_of(tmp_path, f"deploy: {{restart_policy: {{condition: {word}}}}}")
    assert service.restart == RestartPolicy(condition=condition, window_ms=Millis(0))


def test_a_source_that_starts_with_a_dot_is_a_path(tmp_path: Path) -> None:
    (tmp_path / ".data").mkdir()
    service = service_of(tmp_path, "volumes: ['.data:/data']")
    (mount,) = service.task.container.mounts
    assert (mount.kind, mount.source) == (MountKind.BIND, f"{tmp_path}/.data")


def test_configs_come_before_secrets_wherever_they_were_named(tmp_path: Path) -> None:
    (tmp_path / "a.conf").write_text("a")
    text = (
        "services: {web: {image: i, secrets: [s], volumes: ['./a.conf:/etc/a.conf:ro']}}\n"
        "secrets: {s: {environment: S}}\n"
    )
    found = loaded(tmp_path, text, {"S": "x"})
    assert [grant.name for grant in found.app.services[0].task.container.files] == ["a.conf", "s"]


def test_an_image_whose_variable_is_missing_is_told_once(tmp_path: Path) -> None:
    found = refusal(tmp_path, "services: {web: {image: '${ID:?which one}'}}")
    assert found.splitlines() == [
        "compose.yaml:1:25: the variable ID must have a value: which one",
        "  Set ID in the environment or in the file .env.",
    ]


def test_an_app_without_services_is_told_once(tmp_path: Path) -> None:
    found = refusal(tmp_path, "services: {web: {image: i, profiles: [extra]}}")
    assert found.splitlines() == [
        "compose.yaml:1:1: no service is left to run",
        "  Enable a profile with --profile, or remove `profiles`.",
    ]


def test_a_long_bind_of_an_included_file_starts_at_its_own_folder(tmp_path: Path) -> None:
    inner = tmp_path / "inner"
    (inner / "data").mkdir(parents=True)
    (inner / "compose.yaml").write_text(
        "services: {db: {image: i, volumes: [{type: bind, source: data, target: /data}]}}"
    )
    found = loaded(tmp_path, "include: [inner/compose.yaml]")
    (mount,) = found.app.services[0].task.container.mounts
    assert (mount.kind, mount.source) == (MountKind.BIND, f"{inner}/data")


def test_an_external_config_is_told_once(tmp_path: Path) -> None:
    text = "services: {web: {image: i, configs: [c]}}\nconfigs: {c: {external: true}}\n"
    why = "`external` of the config 'c' is not supported: only secrets are stored in a cluster"
    assert refusal(tmp_path, text).splitlines() == [
        f"compose.yaml:2:15: {why}",
        "  Use `file` or `content`.",
    ]


@pytest.mark.parametrize(
    ("source", "path"), [("~/a", "/home/ann/a"), ("~", "/home/ann"), ("~bob/a", "/home/ann/bob/a")]
)
def test_a_tilde_is_the_home_of_who_runs_it(tmp_path: Path, source: str, path: str) -> None:
    text = f"services: {{web: {{image: i, volumes: ['{source}:/x']}}}}"
    found = loaded(tmp_path, text, {"HOME": "/home/ann"})
    assert [mount.source for mount in found.app.services[0].task.container.mounts] == [path]


@pytest.mark.parametrize(("name", "why"), [("a\\0b", "zero character"), ("\\ud800", "not UTF-8")])
def test_a_path_that_no_machine_has_is_told(tmp_path: Path, name: str, why: str) -> None:
    text = f'services: {{web: {{image: i, volumes: ["./{name}:/x"]}}}}'
    assert why in refusal(tmp_path, text)


@pytest.mark.parametrize(
    ("ports", "address"),
    [
        ("['localhost:80:80']", "127.0.0.1"),
        ("['*:80:80']", ""),
        ("[{target: 80, published: 80, host_ip: localhost}]", "127.0.0.1"),
        ("[{target: 80, published: 80, host_ip: '*'}]", ""),
    ],
)
def test_words_for_addresses_are_taken(tmp_path: Path, ports: str, address: str) -> None:
    assert service_of(tmp_path, f"ports: {ports}").task.ports == (
        Port(target=80, published=80, host_ip=address),
    )


def test_several_addresses_of_a_host_may_stand_in_one_text(tmp_path: Path) -> None:
    service = service_of(tmp_path, "extra_hosts: ['db=10.0.0.1,10.0.0.2']")
    assert service.task.container.networking.extra_hosts == ("db:10.0.0.1", "db:10.0.0.2")


@pytest.mark.parametrize(
    ("body", "said"),
    [
        ("ports: ['80:80', '81:81', '80:80']", "sets the same target again"),
        ("depends_on: [a, a]", "'a' is listed twice"),
    ],
)
def test_what_stands_twice_counts_once_and_that_is_said(
    tmp_path: Path, body: str, said: str
) -> None:
    found = loaded(tmp_path, f"services: {{web: {{image: i, {body}}}, a: {{image: i}}}}")
    web = found.app.services[-1]
    assert len(web.task.ports) == (2 if "ports" in body else 0)
    assert len(web.depends_on) == (0 if "ports" in body else 1)
    assert said in str(found.warnings)
