"""`orbctl new`: manifests to start with."""

import io
import os
from errno import ENOSPC
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from cli.main import main
from orb.manifest import load
from orb.spec import Port
from orb.traffic import Ingress


@pytest.fixture
def folder(home: Path) -> Path:
    """The folder that the person stands in."""
    return home / "project"


def orbctl(*arguments: str, given: str | io.BytesIO | None = None) -> Result:
    return CliRunner().invoke(main, ("new", *arguments), input=given, catch_exceptions=False)


class Terminal(io.BytesIO):
    """Somebody who types."""

    def isatty(self) -> bool:
        return True


def test_flags_instead_of_answers_write_a_manifest_that_runs(folder: Path) -> None:
    result = orbctl("--name", "shop", "--image", "nginx:1", "--port", "8080:80")
    assert (result.exit_code, result.stdout) == (0, "compose.yaml is written.\n")
    app = load([folder / "compose.yaml"], environment={}).app
    (service,) = app.services
    assert (app.name, service.name, service.replicas) == ("shop", "shop", 2)
    assert service.task.container.image == "nginx:1"
    assert service.task.ports == (Port(target=80, published=8080),)


@pytest.mark.parametrize(
    ("port", "expected"),
    [("none", ()), ("53/udp", ("53", 53)), ("80:90", ("80", 90)), ("127.0.0.1:8:9", ("8", 9))],
)
def test_ports_are_taken_in_every_form(
    folder: Path, port: str, expected: tuple[str, int] | tuple[()]
) -> None:
    assert orbctl("--name", "a", "--image", "i", "--port", port).exit_code == 0
    ports = load([folder / "compose.yaml"], environment={}).app.services[0].task.ports
    assert tuple((str(each.published), each.target) for each in ports) == (
        (expected,) if expected else ()
    )


def test_a_store_has_one_replica_with_a_volume_and_a_known_image_its_own_port(
    folder: Path,
) -> None:
    """Two replicas would be two stores behind one name."""
    assert orbctl("--name", "db", "--image", "postgres:17", "--port", "5433").exit_code == 0
    app = load([folder / "compose.yaml"], environment={}).app
    (service,) = app.services
    assert service.replicas == 1
    assert service.task.ports == (Port(target=5432, published=5433),)
    assert [(each.source, each.target) for each in service.task.container.mounts] == [
        ("data", "/var/lib/postgresql/data")
    ]


@pytest.mark.parametrize("image", ["postgres", "postgres:18.1-alpine", "postgres:alpine"])
def test_postgres_since_18_gets_its_volume_one_folder_higher(folder: Path, image: str) -> None:
    assert orbctl("--name", "db", "--image", image, "--port", "5432").exit_code == 0
    (service,) = load([folder / "compose.yaml"], environment={}).app.services
    assert [each.target for each in service.task.container.mounts] == ["/var/lib/postgresql"]


def test_a_tag_of_an_older_debian_is_an_older_postgres(folder: Path) -> None:
    assert orbctl("--name", "db", "--image", "postgres:bullseye", "--port", "5432").exit_code == 0
    (service,) = load([folder / "compose.yaml"], environment={}).app.services
    assert [each.target for each in service.task.container.mounts] == ["/var/lib/postgresql/data"]


def test_without_a_terminal_all_must_be_given(folder: Path) -> None:
    result = orbctl("--name", "shop", given="nginx\n")
    assert result.exit_code == 2
    assert "pass --name, --image and --port" in result.stderr
    assert list(folder.iterdir()) == []


def test_three_questions_are_asked_with_what_the_folder_says(folder: Path) -> None:
    (folder / "Dockerfile").write_text("FROM scratch\n  expose 3000\n")
    result = orbctl(given=Terminal(b"\n\n\n"))
    assert result.exit_code == 0
    assert "Image [project:latest]" in result.stderr
    text = (folder / "compose.yaml").read_text()
    assert "    build: .\n" in text
    assert 'ports: ["3000:3000"]' in text


def test_only_what_is_not_given_is_asked(folder: Path) -> None:
    result = orbctl("--name", "shop", "--port", "none", given=Terminal(b"redis:8\n"))
    assert result.stderr.count("[") == 1
    assert 'image: "redis:8"' in (folder / "compose.yaml").read_text()


def test_nothing_is_replaced_without_asking(folder: Path) -> None:
    path = folder / "compose.yaml"
    path.write_text("mine")
    arguments = ("--name", "a", "--image", "i", "--port", "80")
    assert orbctl(*arguments).exit_code == 1
    assert path.read_text() == "mine"
    assert orbctl(*arguments, "-y").exit_code == 0
    assert "image: i" in path.read_text()


def test_a_manifest_that_would_be_refused_is_not_written(folder: Path) -> None:
    result = orbctl("--name", "My App", "--image", "i", "--port", "80")
    assert result.exit_code == 2
    assert "Call it My-App." in result.stderr
    assert list(folder.iterdir()) == []


COMPOSE = """\
# Our shop.
services:
  web:
    image: web:1   # pinned
    cpu_percent: 50
    volumes:
      - ./src:/src
    command: |
      echo "one"
      echo "two"
"""


def test_an_import_keeps_the_file_and_adds_remarks(folder: Path) -> None:
    source = folder / "docker-compose.yml"
    source.write_text(COMPOSE)
    result = orbctl("--from", str(source))
    assert result.exit_code == 0
    assert "1 service, 3 remarks" in result.stderr
    text = (folder / "orb.yaml").read_text()
    kept = [line for line in text.splitlines() if "# orb:" not in line]
    assert kept[1:] == COMPOSE.splitlines()
    said = "    # orb: `cpu_percent` of the service 'web' has no effect: it is for Windows. Use"
    assert said in text
    assert load([folder], environment={}).app == load([source], environment={}).app


def test_an_import_ends_as_its_source_ends(folder: Path) -> None:
    source = folder / "docker-compose.yml"
    source.write_text(COMPOSE.removesuffix("\n"))
    assert orbctl("--from", str(source)).exit_code == 0
    assert load([folder], environment={}).app == load([source], environment={}).app


def test_an_import_tells_what_is_wrong_and_writes_nothing(folder: Path) -> None:
    source = folder / "docker-compose.yml"
    source.write_text("services: {web: {imag: i}}\n")
    result = orbctl("--from", str(source))
    assert result.exit_code == 2
    assert "Did you mean `image`?" in result.stderr
    assert [each.name for each in folder.iterdir()] == ["docker-compose.yml"]


def test_an_import_elsewhere_must_mean_the_same(folder: Path, home: Path) -> None:
    source = folder / "docker-compose.yml"
    source.write_text(COMPOSE)
    target = home / "orb.yaml"
    result = orbctl("--from", str(source), "-f", str(target))
    assert result.exit_code == 2
    assert "would have another meaning" in result.stderr
    assert not target.exists()
    assert orbctl("--from", str(source), "-f", str(source)).exit_code == 2
    assert orbctl("--from", str(source), "--name", "a").exit_code == 2


def test_an_override_of_an_imported_file_is_named(folder: Path) -> None:
    (folder / "docker-compose.yml").write_text("services: {web: {image: i}}\r\n")
    (folder / "docker-compose.override.yml").write_text("services: {web: {tty: true}}\n")
    result = orbctl("--from", "docker-compose.yml")
    assert "docker-compose.override.yml is an override" in result.stderr
    assert (folder / "orb.yaml").read_bytes().count(b"\r\n") == 4


def test_labels_for_other_proxies_become_an_ingress(folder: Path) -> None:
    (folder / "old.yaml").write_bytes(
        "services:\n  web:\n    image: web:1\n    labels:\n"
        "      caddy: bücher.example\n      caddy.reverse_proxy: '{{upstreams 80}}'\n".encode(
            "utf-16"
        )
    )
    assert orbctl("--from", "old.yaml").exit_code == 0
    [service] = load([folder / "orb.yaml"], environment={}).app.services
    assert service.ingress == (Ingress(host="xn--bcher-kva.example", port=80),)
    assert "does not read" not in (folder / "orb.yaml").read_text()


def hosts_after_import(folder: Path, text: str) -> dict[str, list[str]]:
    (folder / "old.yaml").write_text(text)
    assert orbctl("--from", "old.yaml").stdout == "orb.yaml is written.\n"
    services = load([folder / "orb.yaml"], environment={}).app.services
    return {one.name: [rule.host for rule in one.ingress] for one in services}


def proxied(name: str) -> str:
    return f"labels: {{caddy: {name}.example, caddy.reverse_proxy: '{{{{upstreams 80}}}}'}}"


@pytest.mark.parametrize(
    "text",
    [
        f"services: {{a: {{image: i, user: ü, {proxied('a')}}}, b: {{image: i, {proxied('b')}}}}}",
        f"services:\n  a:\n    image: i\n    {proxied('a')}\n  b: {{image: i, {proxied('b')}}}",
        (
            f"services:\n  a: {{\n    image: i,\n    {proxied('a')}}}\n"
            f"  b: {{image: i,\n    {proxied('b')}}}"
        ),
    ],
)
def test_a_service_in_braces_gets_an_ingress_too(folder: Path, text: str) -> None:
    assert hosts_after_import(folder, text) == {"a": ["a.example"], "b": ["b.example"]}


def test_a_service_that_another_one_extends_gets_a_remark_instead(folder: Path) -> None:
    text = (
        f"services:\n  a: &a\n    image: i\n    {proxied('a')}\n"
        "  worker:\n    <<: *a\n    labels: {}\n"
        f"  b:\n    image: i\n    {proxied('b')}\n"
    )
    assert hosts_after_import(folder, text) == {"a": [], "b": ["b.example"], "worker": []}
    remedy = "Write `x-orb: {ingress: [{host: a.example, port: 80}]}`.\n"
    assert remedy in (folder / "orb.yaml").read_text()


def test_a_remark_is_not_put_into_a_value_of_several_lines(folder: Path) -> None:
    line = '  a: {image: i, command: "sleep\n    5", entrypoint: "a\n    b", cpu_percent: 5}\n'
    assert hosts_after_import(folder, f"services:\n{line}") == {"a": []}
    assert (folder / "orb.yaml").read_text().endswith(f"Use `cpus`.\n{line}")


def test_an_import_keeps_all_ends_of_lines(folder: Path) -> None:
    """U+2028 ends a line too, also within a text."""
    text = 'services:\r\n  web:\n    image: i\n    environment:\n      A: "x\u2028y"\n'
    (folder / "docker-compose.yml").write_bytes(text.encode())
    assert orbctl("--from", "docker-compose.yml").exit_code == 0
    assert (folder / "orb.yaml").read_bytes().decode().endswith(text)


def test_a_manifest_stays_when_the_disk_is_full(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = folder / "compose.yaml"
    path.write_text("before")
    write = Path.write_bytes

    def full(self: Path, data: bytes) -> int:
        if data == b"before":
            return write(self, data)
        write(self, data[:5])
        raise OSError(ENOSPC, "No space left on device")

    monkeypatch.setattr(Path, "write_bytes", full)
    assert orbctl("--name", "a", "--image", "i", "--port", "80", "-y").exit_code != 0
    assert path.read_text() == "before"


def test_services_with_profiles_are_imported_like_others(folder: Path) -> None:
    text = f"services:\n  a:\n    image: i\n    profiles: [x]\n    {proxied('a')}\n"
    (folder / "old.yaml").write_text(text)
    assert orbctl("--from", "old.yaml").exit_code == 0
    [service] = load([folder / "orb.yaml"], environment={}, profiles=["x"]).app.services
    assert service.ingress == (Ingress(host="a.example", port=80),)


def test_an_import_needs_no_files_of_profiles(folder: Path) -> None:
    text = "services: {a: {image: i}, b: {image: i, profiles: [x], env_file: none}}"
    assert hosts_after_import(folder, text) == {"a": []}


@pytest.mark.parametrize(("target", "code"), [("orb.yaml", 0), ("sub/orb.yaml", 2), ("link", 2)])
def test_an_import_keeps_its_source_and_what_is_built(folder: Path, target: str, code: int) -> None:
    text = "name: a\nservices: {a: {build: .}}\n"
    (folder / "old.yaml").write_text(text)
    (folder / "link").symlink_to("old.yaml")
    (folder / "sub").mkdir()
    assert orbctl("--from", "old.yaml", "-f", target, "-y").exit_code == code
    assert (folder / "old.yaml").read_text() == text


def test_the_import_of_a_private_file_is_private(folder: Path) -> None:
    (folder / "old.yaml").write_text(COMPOSE)
    (folder / "old.yaml").chmod(0o400)
    assert orbctl("--from", "old.yaml").exit_code == 0
    assert (folder / "orb.yaml").stat().st_mode & 0o777 == 0o600


def test_only_a_regular_file_is_replaced(folder: Path) -> None:
    os.mkfifo(folder / "out")  # as /dev/stdout, it would be read first, for ever
    result = orbctl("--name", "a", "--image", "i", "--port", "none", "-f", "out", "-y")
    assert (result.exit_code, result.stderr) == (
        2,
        "error: out is not a regular file\n  → name a file with -f\n",
    )


@pytest.mark.parametrize(
    ("variables", "target", "said"),
    [
        ("", "orb.yaml", ["copy it to orb.override.yaml, or it is ignored."]),
        ("", "mine.yaml", ["name it with -f after mine.yaml."]),
        ("", "compose.yaml", []),
        ("COMPOSE_FILE=compose.yml", "orb.yaml", ["orb.yaml is ignored until you name it there."]),
        ("COMPOSE_FILE=./orb.yaml", "orb.yaml", []),
        ("COMPOSE_FILE=.", "orb.yaml", ["copy it to orb.override.yaml, or it is ignored."]),
        ("COMPOSE_FILE=.:compose.override.yml", "orb.yaml", []),
        ("COMPOSE_FILE=.", "mine.yaml", ["mine.yaml is ignored until you name it there."]),
        ("COMPOSE_FILE=a\0b", "orb.yaml", ["orb.yaml is ignored until you name it there."]),
    ],
)
def test_an_import_names_the_files_that_would_be_ignored(
    folder: Path, variables: str, target: str, said: list[str]
) -> None:
    for name in ("compose.yml", "compose.override.yml"):
        (folder / name).write_text("services: {web: {image: i}}")
    (folder / ".env").write_text(variables)
    notes = orbctl("--from", "compose.yml", "-f", target).stderr.splitlines()[1:]
    assert [one.partition(": ")[2] for one in notes] == said


def test_the_override_does_not_belong_to_a_file_of_another_name(folder: Path) -> None:
    for name in ("compose.prod.yml", "compose.override.yml"):
        (folder / name).write_text("services: {web: {image: i}}")
    result = orbctl("--from", "compose.prod.yml")
    assert (result.exit_code, result.stderr.splitlines()[1:]) == (0, [])


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        (["traefik.http.routers.w.rule=Host(`${DOMAIN}`)"], [("b.example", "/", 80)]),
        (["traefik.http.routers.w.rule=Host(`w.$DOMAIN`)"], [("w.b.example", "/", 80)]),
        (["traefik.http.routers.w.rule=Host(`${LATER:-a.example}`)"], [("c.example", "/", 80)]),
        (["traefik.http.routers.w.rule=Host(`a.example`)"], [("a.example", "/", 80)]),
        (
            ["traefik.http.routers.w.rule=Host(`${DOMAIN}`) && PathPrefix(`/api`)"],
            [("b.example", "/api", 80)],
        ),
        (
            ["traefik.http.routers.w.rule=Host(`a.example`) && PathPrefix(`/${PART}`)"],
            [("a.example", "/two", 80)],
        ),
        (
            ["caddy=https://${DOMAIN}", "caddy.reverse_proxy={{upstreams ${PORT}}}"],
            [("b.example", "/", 82)],
        ),
        (["traefik.http.routers.w.rule=${RULE}"], []),
        (
            [
                "traefik.http.routers.a.rule=Host(`${DOMAIN}`)",
                "traefik.http.routers.w.rule=Host(`www.${DOMAIN}`)",
                "traefik.http.services.w.loadbalancer.server.port=80",
            ],
            [("b.example", "/", 80), ("www.b.example", "/", 80)],
        ),
        ([">-\n        traefik.http.routers.w.rule=Host(`${DOMAIN}`)"], [("b.example", "/", 80)]),
        (
            ["traefik.http.routers.w.rule=Host(`${LATER:+${PART}.}a.example`)"],
            [("two.a.example", "/", 80)],
        ),
        (
            ["caddy=a.example", "caddy.reverse_proxy={{upstreams 80}}", "caddy.tls=me@${DOMAIN}"],
            [("a.example", "/", 80)],
        ),
    ],
)
def test_an_ingress_follows_the_variables_of_its_labels(folder: Path, labels, expected) -> None:
    (folder / ".env").write_text("DOMAIN=a.example\nPART=one\nPORT=81\nRULE='Host(`a.example`)'\n")
    if len(labels) == 1:
        labels = [*labels, "traefik.http.services.w.loadbalancer.server.port=80"]
    items = "".join(f"      - {one}\n" for one in labels)
    hosts_after_import(folder, f"services:\n  w:\n    image: i\n    labels:\n{items}")
    other = {"DOMAIN": "b.example", "LATER": "c.example", "PART": "two", "PORT": "82"}
    [service] = load([folder / "orb.yaml"], environment=other).app.services
    assert [(one.host, one.path, one.port) for one in service.ingress] == expected


def test_so_it_does_for_a_variable_that_is_passed_on(folder: Path) -> None:
    (folder / ".env").write_text("VIRTUAL_HOST=a.example\n")
    hosts_after_import(
        folder, "services: {w: {image: i, expose: [80], environment: [VIRTUAL_HOST]}}"
    )
    [service] = load([folder / "orb.yaml"], environment={"VIRTUAL_HOST": "b.example"}).app.services
    assert [one.host for one in service.ingress] == ["b.example"]


def test_a_compose_file_that_the_new_one_hides_is_named(folder: Path) -> None:
    (folder / "docker-compose.yml").write_text("services: {web: {image: web}}")
    result = orbctl("--name", "shop", "--image", "nginx:1", "--port", "8080:80")
    assert result.stderr.splitlines()[:2] == [
        "warning: Orb and Compose now ignore docker-compose.yml",
        "  → to deploy that file instead, delete compose.yaml",
    ]


def test_the_override_of_an_environment_is_named(folder: Path) -> None:
    for name in ("docker-compose.yml", "docker-compose.prod.yml"):
        (folder / name).write_text("services: {web: {image: i}}")
    assert orbctl("--from", "docker-compose.yml").stderr.splitlines()[1:] == [
        "docker-compose.prod.yml is ignored now: copy it to orb.prod.yaml if it is for `-e prod`."
    ]


def test_a_service_that_a_variable_switches_on_gets_no_ingress(folder: Path) -> None:
    (folder / "old.yaml").write_text(
        "services:\n  admin:\n    image: i\n    expose: [80]\n    labels:\n"
        "      - traefik.enable=${OPEN:-true}\n"
        "      - traefik.http.routers.a.rule=Host(`a.example`)\n"
    )
    assert orbctl("--from", "old.yaml").exit_code == 0
    found = load([folder / "orb.yaml"], environment={})
    assert found.app.services[0].ingress == ()
    (warning,) = found.warnings
    assert warning.remedy == (
        "Write `x-orb: {ingress: [{host: a.example}]}`. Put it only into the overrides of the "
        "environments in which `traefik.enable` is on."
    )
