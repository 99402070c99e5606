"""Habits of people who come from Docker Compose and Swarm."""

from dataclasses import replace
from pathlib import Path

import pytest

from orb.manifest import load
from orb.manifest.x_orb import ascii_host
from orb.spec import MountKind, ServiceSpec, VolumeSpec
from orb.traffic import Ingress
from tests.manifest.loading import loaded, refusal, service_of, warnings_of


def test_placeholders_of_swarm_stay_for_the_agent_but_for_what_all_tasks_share(
    tmp_path: Path,
) -> None:
    service = service_of(
        tmp_path,
        "hostname: '{{.Service.Name}}-{{.Task.Slot}}'\n"
        "deploy: {labels: {tier: front}}\n"
        'environment: {A: \'{{index .Service.Labels "tier"}}\', B: "{{ .Node.Hostname }}",'
        ' C: "{{.Time}}"}\n',
    )
    container = service.task.container
    assert container.hostname == "web-{{.Task.Slot}}"
    assert container.environment == {"A": "front", "B": "{{ .Node.Hostname }}", "C": "{{.Time}}"}


def test_a_volume_named_after_the_service_is_one_for_each_service(tmp_path: Path) -> None:
    text = (
        "services:\n"
        "  a: {image: i, volumes: ['data:/d']}\n"
        "  b: {image: i, volumes: ['data:/d', 'all:/all']}\n"
        "  c: {image: i, volumes: ['idle:/d'], profiles: [tools]}\n"
        "volumes:\n"
        "  data: {name: 'data-{{.Service.Name}}-{{.Task.Slot}}'}\n"
        "  idle: {name: '{{.Service.Name}}-idle'}\n"
        "  all:\n"
    )
    app = loaded(tmp_path, text).app
    mine = [
        VolumeSpec(name=f"data.{name}", outside_name=f"data-{name}-{{{{.Task.Slot}}}}")
        for name in "ab"
    ]
    assert app.volumes == (VolumeSpec(name="all"), *mine)
    [[first], [second, _]] = [service.task.container.mounts for service in app.services]
    assert [first.volume, second.volume] == mine
    other = text.replace("  all:", "  data.a:\n  all:")
    assert "data.a would be the volume of a, and is another one here" in refusal(tmp_path, other)


@pytest.mark.parametrize(
    ("replicas", "volume", "count"),
    [(1, "data:/d", 0), (2, "data:/d", 1), (2, "data:/d:ro", 0), (2, "nfs:/d", 0)],
)
def test_replicas_that_write_to_different_volumes_are_told_of(
    tmp_path: Path, replicas: int, volume: str, count: int
) -> None:
    text = (
        f"services: {{web: {{image: i, scale: {replicas}, volumes: ['{volume}']}}}}\n"
        "volumes: {data: , nfs: {driver_opts: {type: nfs, device: ':/x', o: addr=h}}}\n"
    )
    notes = [note.message for note in loaded(tmp_path, text).notes]
    assert sum("do not share the data in data" in note for note in notes) == count


@pytest.mark.parametrize(
    ("mode", "said"),
    [
        ("440", "`mode` 440 is read as a decimal number, as in Compose: 0670\n  Write 0440."),
        ("1777", "`mode` 1777 is read as a decimal number, as in Compose: 3361\n  Write 01777."),
        ("1023", ""),
        ("0440", ""),
        ("'440'", ""),
        ("288", ""),
    ],
)
def test_permissions_without_the_leading_zero_are_noticed(
    tmp_path: Path, mode: str, said: str
) -> None:
    text = (
        f"services: {{a: {{image: i, configs: [{{source: c, target: /c, mode: {mode}}}]}}}}\n"
        "configs: {c: {content: x}}\n"
    )
    assert [line.partition("warning: ")[2] for line in warnings_of(tmp_path, text)] == (
        [said] if said else []
    )


@pytest.mark.parametrize("file", [b"A=1\rB=2\r", b"A=1\r\nB=2\r\n", b"A=1\nB=2"])
@pytest.mark.parametrize("form", ["", ", format: raw"])
def test_files_of_variables_may_have_any_line_ends(tmp_path: Path, file: bytes, form: str) -> None:
    (tmp_path / "a.env").write_bytes(file)
    service = service_of(tmp_path, f"env_file: [{{path: a.env{form}}}]")
    assert service.task.container.environment == {"A": "1", "B": "2"}


@pytest.mark.parametrize(
    ("name", "found"),
    [
        ("Shop.Example.com", "shop.example.com"),
        ("bücher.example", "xn--bcher-kva.example"),
        ("bu\u0308cher.example", "xn--bcher-kva.example"),
        ("straße.example", "xn--strae-oqa.example"),
        ("*.例え.テスト", "*.xn--r8jz45g.xn--zckzah"),
    ],
)
def test_a_host_name_may_have_letters_of_any_language(name: str, found: str) -> None:
    assert ascii_host(name) == found


def test_an_ingress_may_have_such_a_host(tmp_path: Path) -> None:
    text = "services: {a: {image: i, ports: [80], x-orb: {ingress: {host: Bücher.example}}}}"
    [service] = loaded(tmp_path, text).app.services
    assert service.ingress == (Ingress(host="xn--bcher-kva.example"),)


def test_a_variable_without_a_value_is_named_where_it_breaks_something(tmp_path: Path) -> None:
    text = "services:\n  a: {image: 'a:$TAG'}\n  b:\n    image: b:${TAG}\n"
    for variables, said in (({}, "is not set"), ({"TAG": ""}, "has no value here")):
        told = refusal(tmp_path, text, variables)
        assert "compose.yaml:4:5: 'b:' is not an image name" in told
        assert f"the variable TAG {said}" in told


@pytest.mark.parametrize("volume", ["data:/d:z", "data:/d:Z", "data:/d:rprivate", "./x:/d:nocopy"])
def test_options_that_change_nothing_cause_no_warning(tmp_path: Path, volume: str) -> None:
    text = f"services: {{web: {{image: 'web:1', volumes: ['{volume}']}}}}\nvolumes: {{data: }}\n"
    assert warnings_of(tmp_path, text) == []


def test_a_step_with_its_own_image_has_the_command_of_that(tmp_path: Path) -> None:
    steps = "pre_start: [{image: 'tool:1'}, {command: [migrate]}]\n"
    text = (
        f"services:\n  web:\n    image: web:1\n    command: serve\n    entrypoint: run\n    {steps}"
    )
    first, second = (
        service.task.container
        for service in loaded(tmp_path, text).app.services
        if service.name != "web"
    )
    assert (first.image, first.command, first.entrypoint) == ("tool:1", None, None)
    assert (second.image, second.command, second.entrypoint) == ("web:1", ("migrate",), ("run",))


@pytest.mark.parametrize(
    "identity",
    [
        "hostname: site, networks: [back]",
        "mac_address: '02:42:ac:11:00:02', networks: [back]",
        "networks: {back: {aliases: [site]}}",
        "networks: {back: {ipv4_address: 10.5.0.9, link_local_ips: [169.254.0.9]}}",
    ],
)
def test_a_step_has_neither_the_names_nor_the_addresses_of_its_service(
    tmp_path: Path, identity: str
) -> None:
    """The names would lead to the finished job too, and the old replica still has the address."""

    def step(keys: str) -> ServiceSpec:
        text = (
            f"services: {{web: {{image: i, pre_start: [{{command: migrate}}], {keys}}}}}\n"
            "networks: {back: {ipam: {config: [{subnet: 10.5.0.0/24}]}}}\n"
        )
        return loaded(tmp_path, text).app.services[1]

    assert step(identity) == step("networks: [back]")


@pytest.mark.parametrize(
    ("volume", "count"),
    [
        ("/data", 1),
        ("{type: volume, target: /data}", 1),
        ("{type: volume, source: '', target: /data}", 1),
        ("{type: volume, source: null, target: /data}", 1),
        ("{target: /data}", 1),
        ("'data:/data'", 0),
        ("{source: data, target: /data}", 0),
        ("{type: volume, source: data, target: /data}", 0),
        ("{type: tmpfs, target: /data}", 0),
    ],
)
def test_a_step_does_not_share_an_anonymous_volume(tmp_path: Path, volume: str, count: int) -> None:
    keys = f"pre_start: [{{command: a}}, {{command: b}}], volumes: [{volume}]"
    text = f"services: {{web: {{image: i, {keys}}}}}\nvolumes: {{data: }}\n"
    said = [line.partition("warning: ")[2] for line in warnings_of(tmp_path, text)]
    effect = "web does not get what its `pre_start` writes to this anonymous volume"
    assert said == [f"{effect}\n  If it must, use a named volume."] * count


def test_a_step_runs_only_where_its_service_may_run(tmp_path: Path) -> None:
    """It gets the secrets of the service, and prepares the folders that this binds."""
    placement = "{constraints: [node.labels.zone == safe], max_replicas_per_node: 1}"
    keys = f"pre_start: [{{command: migrate}}], deploy: {{placement: {placement}}}"
    web, step = loaded(tmp_path, f"services: {{web: {{image: i, {keys}}}}}").app.services
    assert step.task.placement == replace(web.task.placement, max_replicas_per_node=0)


@pytest.mark.parametrize("priority", ["low", "high"])
def test_a_step_has_the_priority_of_its_service(tmp_path: Path, priority: str) -> None:
    """Otherwise it waits for room that its service may take, or takes room that this may not."""
    keys = f"pre_start: [{{command: migrate}}], x-orb: {{priority: {priority}}}"
    web, step = loaded(tmp_path, f"services: {{web: {{image: i, {keys}}}}}").app.services
    assert step.priority == web.priority


def test_a_step_inherits_a_limit_of_swap_with_that_of_memory(tmp_path: Path) -> None:
    def app(limit: str) -> object:
        keys = f"pre_start: [{{command: a}}, {{mem_limit: 2g}}], memswap_limit: 2g, {limit}"
        return loaded(tmp_path, f"services: {{web: {{image: i, {keys}}}}}").app

    assert app("deploy: {resources: {limits: {memory: 1g}}}") == app("mem_limit: 1g")


def test_a_changed_file_that_is_bound_is_another_app_where_the_nodes_are_this_machine(
    tmp_path: Path,
) -> None:
    for name in ("app.conf", "state"):
        (tmp_path / name).write_text("one")
    (tmp_path / "compose.yaml").write_text(
        "services: {web: {image: 'web:1', volumes: ['./app.conf:/a:ro', './state:/b']}}\n"
    )

    def app() -> object:
        return load([tmp_path / "compose.yaml"], environment={}, here=True).app

    before = app()
    assert app() == before
    (tmp_path / "app.conf").write_text("two")
    after = load([tmp_path / "compose.yaml"], environment={}, here=True).app
    assert after != before
    first, second = after.services[0].task.container.mounts
    assert (first.kind, len(first.content), second.content) == (MountKind.BIND, 64, "")
    assert replace(first, content="").source == str(tmp_path / "app.conf")


def test_a_manifest_in_utf_16_is_read_with_its_files(tmp_path: Path) -> None:
    (tmp_path / ".env").write_bytes("TAG=ä\r\n".encode("utf-16"))
    text = "services: {web: {image: 'web:1', environment: {A: $TAG}}}\r\n"
    found = loaded(tmp_path, text.encode("utf-16"))
    assert found.app.services[0].task.container.environment == {"A": "ä"}


@pytest.mark.parametrize(
    ("written", "found"),
    [("${UID}:${GID}", "0"), ("'1000:'", "1000"), ("':1000'", "0:1000"), ("1000:50", "1000:50")],
)
def test_an_empty_user_or_group_means_what_the_engine_takes_for_it(
    tmp_path: Path, written: str, found: str
) -> None:
    hook = f"pre_stop:\n  - command: ls\n    user: {written}"
    service = service_of(tmp_path, f"user: {written}\n{hook}")
    container = service.task.container
    assert (container.user, container.pre_stop[0].user) == (found, found)


def test_an_empty_test_leaves_the_health_check_of_the_image(tmp_path: Path) -> None:
    task = service_of(tmp_path, "healthcheck: {test: []}").task
    assert (task.healthcheck, task.healthcheck_disabled) == (None, False)
    assert task.healthcheck_times is None


@pytest.mark.parametrize(
    ("environment", "variables", "url"),
    [
        ("", {}, "db.example/1"),
        ("environment: {HOST: own}", {}, "own/1"),
        ("environment: {HOST: own}", {"HOST": "shell"}, "shell/1"),
    ],
)
def test_a_file_of_variables_uses_its_own_before_those_of_earlier_files(
    tmp_path: Path, environment: str, variables: dict[str, str], url: str
) -> None:
    (tmp_path / "base.env").write_text("HOST=localhost\nN=1\n")
    (tmp_path / "prod.env").write_text("HOST=db.example\nURL=$HOST/$N\n")
    service = service_of(tmp_path, f"env_file: [base.env, prod.env]\n{environment}", variables)
    assert service.task.container.environment["URL"] == url


def test_the_variables_of_an_environment_use_each_other(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("HOST=localhost\n")
    (tmp_path / ".env.prod").write_text("HOST=db.example\nURL=$HOST/1\n")
    (tmp_path / "compose.yaml").write_text("services: {web: {image: a, command: $URL}}")
    found = load([tmp_path / "compose.yaml"], environment={}, target_environment="prod")
    assert found.app.services[0].task.container.command == ("db.example/1",)


@pytest.mark.parametrize(
    ("variables", "services"),
    [
        ({}, ["db", "web"]),
        ({"WITHOUT_DB": "1"}, ["web"]),
        ({"COMPOSE_PROFILES": "other"}, ["web"]),
        ({"COMPOSE_PROFILES": ""}, ["db", "web"]),
    ],
)
def test_a_profile_without_a_name_is_enabled_unless_others_are(
    tmp_path: Path, variables: dict[str, str], services: list[str]
) -> None:
    db = "{image: db, profiles: ['${WITHOUT_DB:+never}']}"
    found = loaded(tmp_path, f"services: {{web: {{image: a}}, db: {db}}}", variables)
    assert [service.name for service in found.app.services] == services


@pytest.mark.parametrize("key", ["cpus", "mem_limit", "mem_reservation", "pids_limit"])
def test_a_short_key_with_0_contradicts_nothing(tmp_path: Path, key: str) -> None:
    """Compose reads it as unset: `mem_limit: ${LIMIT:-0}`."""
    limits = "limits: {cpus: 1, memory: 1g, pids: 9}"
    deploy = f"deploy: {{resources: {{{limits}, reservations: {{memory: 1m}}}}}}"
    assert service_of(tmp_path, f"{key}: 0\n{deploy}") == service_of(tmp_path, deploy)


@pytest.mark.parametrize(("bind", "is_lost"), [("selinux: z", True), ("propagation: slave", False)])
def test_an_option_that_the_engine_cannot_combine_with_selinux_is_named(
    tmp_path: Path, bind: str, *, is_lost: bool
) -> None:
    mount = f"type: bind, source: /srv, target: /d, bind: {{recursive: disabled, {bind}}}"
    found = warnings_of(tmp_path, f"services: {{web: {{image: i, volumes: [{{{mount}}}]}}}}")
    assert any("`recursive` has no effect beside `selinux`" in each for each in found) is is_lost


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("deploy: {resources: {limits: {memory: 512}}}", "memory"),
        ("deploy: {resources: {reservations: {memory: '512'}}}", "memory"),
        ("mem_limit: 512", "mem_limit"),
        ("mem_reservation: 512", "mem_reservation"),
        ("mem_limit: 0", ""),
        ("mem_limit: 536870912", ""),
        ("mem_reservation: 1M", ""),
    ],
)
def test_memory_without_its_unit_gets_a_warning(tmp_path: Path, text: str, key: str) -> None:
    found = loaded(tmp_path, f"services:\n  web:\n    image: i\n    {text}\n").warnings
    expected = [f"`{key}` has no unit, so it means 512 bytes"] if key else []
    assert [one.message for one in found] == expected


@pytest.mark.parametrize(
    ("files", "value", "warnings"),
    [("a, b, a", "b", 1), ("a, b, {path: a}", "b", 1), ("a, a, b", "b", 0), ("a, b, ./a", "a", 0)],
)
def test_an_env_file_that_is_listed_twice_counts_at_its_first_position(
    tmp_path: Path, files: str, value: str, warnings: int
) -> None:
    for name in "ab":
        (tmp_path / name).write_text(f"X={name}")
    found = loaded(tmp_path, f"services: {{web: {{image: i, env_file: [{files}]}}}}")
    assert found.app.services[0].task.container.environment == {"X": value}
    assert len(found.warnings) == warnings


@pytest.mark.parametrize("placeholders", [(), (".gitkeep",)])
def test_the_first_file_in_an_empty_folder_changes_the_task(tmp_path: Path, placeholders) -> None:
    (tmp_path / "sql").mkdir()
    (tmp_path / "compose.yaml").write_text("services: {a: {image: a, volumes: ['./sql:/s:ro']}}")

    def task_with(*names: str):
        for name in names:
            (tmp_path / "sql" / name).write_text("")
        return load([tmp_path / "compose.yaml"], environment={}, here=True).app.services[0].task

    assert not task_with(*placeholders).runs_as(task_with("1.sql"))
