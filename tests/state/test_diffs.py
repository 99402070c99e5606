"""What a release changes, in lines for people."""

from dataclasses import replace

from controlplane.state.diffs import CHANGES_PER_RELEASE_MAX, changes, of_release
from controlplane.state.wording import TEXT_CHARACTERS_MAX
from orb.container import Device, Hook, Kernel, Logging, Networking, NetworkSpec, Security, Ulimit
from orb.ids import Millis
from orb.resources import Resources
from orb.spec import (
    AppSpec,
    Condition,
    Dependency,
    Healthcheck,
    Mode,
    Mount,
    MountKind,
    Port,
    Protocol,
    PublishMode,
    UpdateConfig,
    UpdateOrder,
    VolumeSpec,
)
from orb.traffic import Ingress
from tests.factories import a_service_spec, a_task_spec, an_app_spec


def test_each_difference_has_a_line_that_names_it() -> None:
    old = a_service_spec(task=a_task_spec(image="app:v1", environment={"A": "1", "B": "x"}))
    check = Healthcheck(test=("CMD", "true"), interval_ms=Millis(5))
    port = Port(target=80, published=8080)
    task = a_task_spec(
        image="app:v2", environment={"B": "y", "C": "z"}, healthcheck=check, ports=(port,)
    )
    new = replace(a_service_spec(replicas=5, task=task), mode=Mode.REPLICATED_JOB)
    assert changes(an_app_spec(old), an_app_spec(new)) == (
        "web: image app:v1 -> app:v2",
        "web: environment.A removed",
        "web: environment.B changed",
        "web: environment.C added",
        "web: ports (none) -> 8080:80",
        "web: healthcheck added",
        "web: mode replicated -> replicated-job",
        "web: replicas 3 -> 5",
    )


def test_a_change_reads_as_the_manifest_does() -> None:
    old, new = a_service_spec(), a_service_spec()
    container = replace(
        new.task.container,
        command=("sh", "-c", "echo one\necho two"),
        mounts=(
            Mount(kind=MountKind.VOLUME, source="data", target="/data"),
            Mount(kind=MountKind.BIND, source="/srv", target="/srv", read_only=True),
            Mount(kind=MountKind.TMPFS, target="/run"),
        ),
        stop_grace_period_ms=Millis(90_000),
        init=True,
        tmpfs={"/cache": ""},
        kernel=Kernel(ulimits=(Ulimit(name="nofile", soft=1, hard=2),), pids_limit=1_000_000),
        security=Security(devices=(Device(source="/dev/fuse"),)),
    )
    task = replace(
        new.task,
        container=container,
        limits=Resources(milli_cpus=1500, memory_bytes=512 << 20),
        ports=(Port(target=53, published=0, protocol=Protocol.UDP, mode=PublishMode.HOST),),
    )
    update = UpdateConfig(
        monitor_ms=Millis(5_000), order=UpdateOrder.STOP_FIRST, max_failure_ratio=0.25
    )
    needs = (Dependency(service="db", condition=Condition.HEALTHY), Dependency(service="mq"))
    ingress = (Ingress(host="shop.example", path="/api"),)
    new = replace(new, task=task, update=update, depends_on=needs, ingress=ingress)
    assert changes(an_app_spec(old), an_app_spec(new)) == (
        "web: command (none) -> sh -c echo one echo two",
        "web: volumes (none) -> data:/data, /srv:/srv:ro, tmpfs:/run",
        "web: stop_grace_period 10s -> 1m30s",
        "web: init false -> true",
        "web: tmpfs./cache added",
        "web: devices (none) -> /dev/fuse",
        "web: ulimits (none) -> nofile=1:2",
        "web: pids_limit 0 -> 1000000",
        "web: limits.cpus 0 -> 1.5",
        "web: limits.memory 0 -> 512M",
        "web: ports (none) -> any:53/udp (host)",
        "web: update_config.order start-first -> stop-first",
        "web: update_config.monitor 30s -> 5s",
        "web: update_config.max_failure_ratio 0 -> 0.25",
        "web: depends_on (none) -> db (healthy), mq",
        "web: ingress (none) -> shop.example/api",
    )


def test_of_long_values_the_beginning_is_told_and_of_those_that_begin_alike_that_they_changed() -> (
    None
):
    def spec(command: str) -> AppSpec:
        task = a_task_spec()
        container = replace(task.container, command=(command,))
        return an_app_spec(a_service_spec(task=replace(task, container=container)))

    long = "x" * TEXT_CHARACTERS_MAX
    assert changes(spec("a"), spec(f"{long}1")) == (f"web: command a -> {long}…",)
    assert changes(spec(f"{long}1"), spec(f"{long}2")) == ("web: command changed",)


def test_services_and_volumes_come_and_go() -> None:
    old = replace(an_app_spec(a_service_spec("a")), volumes=(VolumeSpec(name="data"),))
    new = an_app_spec(a_service_spec("b", replicas=1))
    assert changes(old, new) == (
        "a: removed",
        "b: added, 1 x app:v1",
        "volume data: removed; its data stays where it is",
    )


def test_a_password_is_never_told() -> None:
    def spec(password: str) -> AppSpec:
        task = a_task_spec(environment={"PASSWORD": password})
        container = replace(
            task.container,
            logging=Logging(driver="splunk", options={"splunk-token": password}),
            post_start=(Hook(command=("init",), environment={"PASSWORD": password}),),
        )
        return an_app_spec(a_service_spec(task=replace(task, container=container)))

    assert changes(spec("old-secret"), spec("new-secret")) == (
        "web: environment.PASSWORD changed",
        "web: logging.options.splunk-token changed",
        "web: post_start changed",
    )


def test_only_so_many_lines_are_kept() -> None:
    many = an_app_spec(*(a_service_spec(f"s{number}") for number in range(150)))
    lines = changes(None, many)
    assert len(lines) == CHANGES_PER_RELEASE_MAX
    assert lines[-1] == "… and 51 more changes"


def test_other_bits_under_the_same_name_are_a_change() -> None:
    def spec(image: str, digit: str) -> AppSpec:
        task = a_task_spec(image=image)
        pinned = replace(task.container, image_digest=f"sha256:{digit * 64}" if digit else "")
        return an_app_spec(a_service_spec(task=replace(task, container=pinned)))

    assert changes(spec("app:v1", "a"), spec("app:v1", "b")) == (
        "web: image app:v1 sha256:aaaaaaaaaaaa -> sha256:bbbbbbbbbbbb",
    )
    assert changes(spec("app:v1", ""), spec("app:v1", "b")) == (
        "web: image app:v1 (not pinned) -> sha256:bbbbbbbbbbbb",
    )
    assert changes(spec("app:v1", "a"), spec("app:v2", "b")) == ("web: image app:v1 -> app:v2",)


def test_how_many_replicas_a_global_service_does_not_have_is_not_told() -> None:
    old, new = a_service_spec(replicas=2), a_service_spec(replicas=1, mode=Mode.GLOBAL)
    assert changes(an_app_spec(old), an_app_spec(new)) == ("web: mode replicated -> global",)


def on_networks(*names: str, internal: str = "") -> AppSpec:
    task = a_task_spec()
    defined = (NetworkSpec(name=internal, internal=True),) if internal else ()
    container = replace(task.container, networks=names, networking=Networking(networks=defined))
    return an_app_spec(a_service_spec(task=replace(task, container=container)))


def test_a_changed_network_is_not_told_as_one_that_the_service_leaves() -> None:
    old = on_networks("back", "cache", internal="back")
    assert changes(old, on_networks("back", "cache", internal="cache")) == (
        "web: networks.back.internal true -> false",
        "web: networks.cache.internal false -> true",
    )
    assert changes(old, on_networks("cache")) == ("web: networks back, cache -> cache",)
    assert changes(on_networks(), on_networks(internal="default")) == (
        "web: networks.default.internal false -> true",
    )


def test_a_changed_network_is_stored_as_before_beside_older_servers() -> None:
    old, new = on_networks("back", internal="back"), on_networks("back")
    assert of_release(old, new, (), rules=2) == (("web: networks back -> (none)",), ("web",))


def with_rules(*rules: Ingress) -> AppSpec:
    return an_app_spec(replace(a_service_spec(), ingress=rules))


def test_changed_settings_of_an_ingress_are_told_with_their_values() -> None:
    shop, api = Ingress(host="shop.test"), Ingress(host="shop.test", path="/api", port=80)
    old = with_rules(shop, api)
    assert changes(old, with_rules(replace(shop, port=81), replace(api, tls="off"))) == (
        "web: ingress shop.test/ port (none) -> 81",
        "web: ingress shop.test/api tls auto -> off",
    )
    assert changes(old, with_rules(replace(api, port=81))) == (
        "web: ingress shop.test/, shop.test/api -> shop.test/api",
        "web: ingress shop.test/api port 80 -> 81",
    )
    assert changes(old, with_rules(api, shop)) == (
        "web: ingress shop.test/, shop.test/api -> shop.test/api, shop.test/",
    )


def test_a_changed_ingress_is_stored_as_before_beside_older_servers() -> None:
    old, new = (with_rules(Ingress(host="shop.test", port=port)) for port in (80, 81))
    assert of_release(old, new, (), rules=2) == (("web: ingress changed",), ("web",))


def test_an_empty_entrypoint_can_replace_that_of_the_image() -> None:
    task = a_task_spec()
    emptied = replace(task, container=replace(task.container, entrypoint=()))
    old, new = (an_app_spec(a_service_spec(task=one)) for one in (task, emptied))
    assert changes(old, new) == ("web: entrypoint added",)
