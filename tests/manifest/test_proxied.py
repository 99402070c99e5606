"""Labels for other proxies: they are not read, and that is said."""

from pathlib import Path

import pytest

from orb.manifest import load
from orb.manifest.proxy_labels import Proxied, Site, proxied
from orb.traffic import Ingress
from tests.manifest.loading import loaded, warnings_of

AUTH = "traefik.http.middlewares.auth.basicauth.users"


@pytest.mark.parametrize(
    ("labels", "said"),
    [
        ({}, None),
        ({"traefik.enable": "false", "traefik.http.routers.x.rule": "Host(`a.b`)"}, None),
        ({"traefik.enable": "true"}, Proxied("Traefik")),
        (
            {
                "traefik.http.routers.x.rule": "Host(`a.b`) && PathPrefix(`/api`) || Host(`c.d`)",
                "traefik.http.services.x.loadbalancer.server.port": "80",
            },
            Proxied("Traefik", (Site("a.b", "/api", 80), Site("c.d", "/", 80))),
        ),
        (
            {"traefik.http.routers.x.rule": "Host(`a.b`) && ClientIP(`10.0.0.0/8`)"},
            Proxied("Traefik", unclear=("Host(`a.b`) && ClientIP(`10.0.0.0/8`)",)),
        ),
        (
            {
                "traefik.http.routers.x.rule": "Host(`a.b`)",
                "traefik.http.routers.x.middlewares": "auth, to-https@file, authelia@docker",
                AUTH: "ann:x",
            },
            Proxied("Traefik", (Site("a.b"),), (AUTH, "the middleware authelia")),
        ),
        (
            {
                "traefik.http.routers.x.rule": "Host(`a.b`) && PathPrefix(`/api`)",
                "traefik.http.routers.x.middlewares": "short",
                "traefik.http.middlewares.short.stripprefix.prefixes": "/api",
                "traefik.http.services.x.loadbalancer.sticky.cookie": "true",
            },
            Proxied("Traefik", (Site("a.b", "/api", strip=True, sticky=True),)),
        ),
        (
            {
                "traefik.http.routers.x.rule": "Host(`a.b`) && PathPrefix(`/api`)",
                "traefik.http.routers.x.middlewares": "short",
                "traefik.http.middlewares.short.stripprefix.prefixes": "/api/v1",
            },
            Proxied("Traefik", unclear=("Host(`a.b`) && PathPrefix(`/api`)",)),
        ),
        (
            {"caddy": "a.b, c.d", "caddy.reverse_proxy": "{{upstreams 80}}"},
            Proxied("Caddy", (Site("a.b", port=80), Site("c.d", port=80))),
        ),
        (
            {"caddy_0": "a.b", "caddy_0.basic_auth.ann": "x"},
            Proxied("Caddy", (), ("caddy_0.basic_auth.ann",), ("caddy_0",)),
        ),
    ],
)
def test_labels_are_understood(labels: dict[str, str], said: Proxied | None) -> None:
    assert proxied(labels, {}, labels) == said


ROUTER = "traefik.http.routers.x"
OPEN = {f"{ROUTER}.rule": "Host(`a.b`)"}
CADDY = {"caddy": "a.b", "caddy.reverse_proxy": "{{upstreams}}"}


@pytest.mark.parametrize(
    ("labels", "guards"),
    [
        ({**OPEN, f"{ROUTER}.middlewares": "secure-headers@file,gzip"}, ()),
        ({**OPEN, f"{ROUTER}.middlewares": "https-auth@file"}, ("the middleware https-auth",)),
        (
            {
                **OPEN,
                f"{ROUTER}.middlewares": "first@file",
                "traefik.http.middlewares.first.headers.sslredirect": "true",
            },
            ("the middleware first",),
        ),
        ({**OPEN, f"{ROUTER}.entrypoints": "websecure"}, ()),
        ({**OPEN, f"{ROUTER}.entrypoints": "internal"}, ("the entry point internal",)),
        ({**CADDY, "caddy.import": "security_headers"}, ()),
        ({**CADDY, "caddy.1_import": "authelia"}, ("caddy.1_import",)),
    ],
)
def test_a_guard_that_is_defined_elsewhere_is_not_passed_over(
    labels: dict[str, str], guards: tuple[str, ...]
) -> None:
    said = proxied(labels, {}, labels)
    assert said is not None
    assert said.guards == guards


@pytest.mark.parametrize("other", ["ClientIP(`10.0.0.0/8`)", "PathPrefix(`/api`)"])
def test_a_host_in_brackets_is_not_parted_from_its_conditions(other: str) -> None:
    rule = f"(Host(`a.b`) || Host(`c.d`) || Host(`e.f`)) && {other}"
    assert proxied({f"{ROUTER}.rule": rule}, {}, {}) == Proxied("Traefik", unclear=(rule,))


@pytest.mark.parametrize("matcher", ["/api/*", "@inside"])
def test_a_part_of_a_site_of_caddy_does_not_become_all_of_it(matcher: str) -> None:
    labels = {"caddy": "a.b", "caddy.reverse_proxy": f"{matcher} {{{{upstreams 80}}}}"}
    assert proxied(labels, {}, {}) == Proxied("Caddy", unclear=("caddy",))


@pytest.mark.parametrize(
    ("label", "value", "obstacle"),
    [
        ("services.x.loadbalancer.server.scheme", "https", "scheme=https"),
        ("services.x.loadbalancer.server.scheme", "http", ""),
        ("services.other.loadbalancer.server.scheme", "https", ""),
        ("middlewares.m.addprefix.prefix", "/admin", "addprefix"),
        ("middlewares.m.replacepathregex.regex", "^/a/(.*)", "replacepathregex"),
    ],
)
def test_a_rule_is_not_converted_if_the_service_would_get_other_requests(
    label: str, value: str, obstacle: str
) -> None:
    labels = {
        f"{ROUTER}.rule": "Host(`a.b`)",
        f"{ROUTER}.service": "x",
        f"{ROUTER}.middlewares": "m, gzip" if label.startswith("middlewares") else "",
        f"traefik.http.{label}": value,
    }
    assert proxied(labels, {}, labels) == (
        Proxied("Traefik", unclear=(obstacle, "Host(`a.b`)"))
        if obstacle
        else Proxied("Traefik", (Site("a.b"),))
    )


def test_a_service_that_does_not_speak_plain_http_is_not_converted() -> None:
    labels = {"caddy": "a.b", "caddy.reverse_proxy": "{{upstreams https 8443}}"}
    assert proxied(labels, {}, {}) == Proxied("Caddy", unclear=("caddy",))
    variables = {"VIRTUAL_HOST": "a.b", "VIRTUAL_PROTO": "fastcgi"}
    assert proxied({}, variables, {}) == Proxied("nginx-proxy", unclear=("VIRTUAL_PROTO", "a.b"))


def test_a_long_name_that_is_no_host_is_refused_at_once() -> None:
    labels = {"caddy": ".".join("a" * 40) + "/x"}
    assert proxied(labels, {}, labels) == Proxied("Caddy", unclear=("caddy",))


def test_variables_of_nginx_proxy_are_understood() -> None:
    variables = {"VIRTUAL_HOST": "a.b,~^x", "VIRTUAL_PORT": "81", "VIRTUAL_PATH": "/x"}
    assert proxied({}, variables, {}) == Proxied(
        "nginx-proxy", (Site("a.b", "/x", 81),), unclear=("~^x",)
    )
    several = {"VIRTUAL_HOST_MULTIPORTS": "a.b: {/: {port: 81}}"}
    assert proxied({}, several, {}) == Proxied("nginx-proxy", unclear=tuple(several))


def test_a_rule_of_traefik_1_is_named() -> None:
    rule = "Host:a.b;PathPrefix:/x"
    assert proxied({"traefik.frontend.rule": rule}, {}, {}) == Proxied("Traefik", unclear=(rule,))


def manifest(*more: str) -> str:
    lines = (
        "services:", "  web:", "    image: web:1", "    labels:",
        '      traefik.http.routers.x.rule: "Host(`a.example`)"',
        '      traefik.http.services.x.loadbalancer.server.port: "80"', *more,
    )  # fmt: skip
    return "\n".join(lines) + "\n"


def test_what_orb_does_not_read_is_said_with_what_to_write(tmp_path: Path) -> None:
    text = manifest()
    [told] = warnings_of(tmp_path, text)
    assert told == (
        "compose.yaml:4:5: warning: Orb does not read labels for Traefik: requests for "
        "a.example do not reach this service\n"
        "  Write `x-orb: {ingress: [{host: a.example, port: 80}]}`, as `orbctl new --from` does."
    )
    assert loaded(tmp_path, text).suggested["web"].ingress == (Ingress(host="a.example", port=80),)


def test_a_suggestion_names_the_rules_that_it_lacks(tmp_path: Path) -> None:
    """It replaces the warning in the file that `new --from` writes."""
    text = manifest('      traefik.http.routers.y.rule: "Host(`b.example`) && Path(`/x`)"')
    assert loaded(tmp_path, text).suggested["web"].lines == (
        "# orb: Orb cannot convert 'Host(`b.example`) && Path(`/x`)'.",
        "x-orb:",
        "  ingress:",
        "    - {host: a.example, port: 80}",
    )


def test_what_keeps_strangers_out_is_said_also_beside_an_ingress(tmp_path: Path) -> None:
    guard = (
        "      traefik.http.routers.x.middlewares: auth",
        f"      {AUTH}: ann",
    )
    ingress = "    x-orb: {ingress: [{host: a.example, port: 80}]}"
    assert warnings_of(tmp_path, manifest(ingress)) == []
    [told] = warnings_of(tmp_path, manifest(*guard, ingress))
    assert f"'{AUTH}' restricts access in other proxies, and has no effect here" in told
    found = loaded(tmp_path, manifest(*guard))
    assert (len(found.warnings), found.suggested) == (2, {})


def test_a_proxy_of_the_app_itself_is_not_left_out_silently(tmp_path: Path) -> None:
    proxy = ("  edge:", "    image: traefik:v3", '    ports: ["80:80"]')
    [told] = warnings_of(tmp_path, manifest(*proxy))
    assert "edge reads the labels for Traefik on its own node only" in told
    assert loaded(tmp_path, manifest(*proxy)).suggested == {}


def test_the_host_of_a_service_without_its_own_network_goes_to_the_other_one(
    tmp_path: Path,
) -> None:
    """It cannot have an `ingress` itself."""
    text = """services:
  vpn:
    image: vpn
  web:
    image: web
    network_mode: service:vpn
    environment: {VIRTUAL_HOST: a.example.com, VIRTUAL_PORT: 8080}
"""
    found = loaded(tmp_path, text)
    assert [each.remedy for each in found.warnings] == [
        (
            "Write `x-orb: {ingress: [{host: a.example.com, port: 8080}]}`. "
            "It belongs to vpn, whose network this service uses."
        )
    ]
    assert found.suggested == {}


@pytest.mark.parametrize(
    ("says", "ports", "rule"),
    [
        ("labels: ['traefik.http.routers.x.rule=Host(`a.b`)']", "expose: [8000]", ", port: 8000"),
        ("labels: ['traefik.http.routers.x.rule=Host(`a.b`)']", "expose: [9999]", ""),
        ("environment: [VIRTUAL_HOST=a.b]", "expose: [80, 70]", ", port: 80"),
        ("environment: [VIRTUAL_HOST=a.b, VIRTUAL_PORT=70]", "expose: [80, 70]", ", port: 70"),
        ("environment: [VIRTUAL_HOST=a.b]", "", ""),
    ],
)
def test_a_rule_gets_the_port_that_the_proxy_would_choose(tmp_path, says, ports, rule):
    text = f"services: {{web: {{image: i, ports: ['9090:9090'], {says}, {ports}}}}}"
    (warning,) = warnings_of(tmp_path, text)
    assert f"{{ingress: [{{host: a.b{rule}}}]}}" in warning


def test_an_ingress_is_not_closed_by_the_label_of_traefik(tmp_path: Path) -> None:
    base, off, closed = (tmp_path / name for name in ("a.yaml", "b.yaml", "c.yaml"))
    base.write_text("services: {web: {image: i, expose: [80], x-orb: {ingress: [{host: a.b}]}}}")
    off.write_text("services: {web: {labels: {traefik.enable: 'false'}}}")
    closed.write_text("services: {web: {x-orb: {ingress: !reset []}}}")

    assert [one.message for one in load([base, off], environment={}).warnings] == [
        "`traefik.enable` is off, but `x-orb.ingress` leads requests to this service"
    ]
    found = load([base, off, closed], environment={})
    assert (found.warnings, found.app.services[0].ingress) == ((), ())
