"""Bad manifests: what, where, why, and what to do; several at once."""

from pathlib import Path

import pytest

from orb.manifest import ManifestError
from tests.manifest.loading import loaded, refusal, warnings_of

SERVICE_CASES = [
    ("imgae: x", "3:5: 'imgae' is not a key of the service 'web'\n  Did you mean `image`?"),
    ("replicas: 3", "'replicas' is not a key of the service 'web'\n  In a service it is `deploy:"),
    ("ports: [70000]", "'70000': ports go from 1 to 65535, upwards"),
    ("ports: ['80:81', '80:82']", "the port 80/tcp is published twice, by web"),
    ("ports: ['80-90:80-81']", "'80-90:80-81' publishes 2 ports as 11"),
    ("ports: ['1-65535']", "names more than 1000 ports"),
    ("ports: ['80/sctp']", "has a protocol other than tcp and udp"),
    ("ports: ['x:80']", "'x:80' is not a port"),
    ("ports: ['1.2.3.4.5:80:80']", "'1.2.3.4.5' is not an IP address"),
    ("ports: [{published: 80}]", "a port needs a `target`"),
    ("ports: [{target: 80, publihsed: 80}]", "Did you mean `published`?"),
    ("ports: 80:80", "`ports` must be a list, not text"),
    ("depends_on: [web]", "web depends on itself"),
    (
        "depends_on: [dbb]",
        "web depends on 'dbb', which is not a service here\n  Did you mean `db`?",
    ),
    ("depends_on: {db: {condition: service_health}}", "Did you mean `service_healthy`?"),
    ("deploy: {replicas: -1}", "`replicas` must be from 0 to 20000, not '-1'"),
    ("deploy: {replicas: 99999999999999999999999999}", "`replicas` must be from 0 to 20000"),
    ("deploy: {replicas: 1.5}", "`replicas` must be a whole number"),
    ("deploy: {replicas: many}", "`replicas` must be a number, not 'many'"),
    ("deploy: {replicas: [1]}", "`replicas` must be a number, not a list"),
    ("deploy: {mode: globl}", "Did you mean `global`?"),
    ("deploy: {mode: global, replicas: 3}", "a global service has one replica on each node"),
    (
        "deploy: {mode: replicated-job}\nrestart: always",
        "a job cannot be restarted whenever it ends",
    ),
    ("scale: 2\ndeploy: {replicas: 3}", "`scale` and `deploy.replicas` differ"),
    ("mem_limit: -5m", "`mem_limit` must be an amount like 64M or 1.5G, not '-5m'"),
    ("mem_limit: 99999999999t", "`mem_limit` must be from 0 to"),
    ("mem_limit: 64X", "`mem_limit` must be an amount"),
    ("cpus: -1", "`cpus` must be from 0 to 1000000"),
    ("cpus: .nan", "`cpus` must be a number, not '.nan'"),
    ("cpus: 1e999999999", "`cpus` must be from 0 to 1000000"),
    ("cpus: 1\ndeploy: {resources: {limits: {cpus: 2}}}", "contradict each other"),
    ("cpus: 1\ndeploy: {resources: {reservations: {cpus: 2}}}", "the reserved CPU is above"),
    ("stop_grace_period: 30", "must be a time like 1m30s, not '30'\n  Write 30s for seconds."),
    ("stop_grace_period: 999999h", "`stop_grace_period` in milliseconds must be from 0"),
    ("stop_signal: SIGRTMIN+31", "'SIGRTMIN+31' is not a signal\n  Did you mean `SIGRTMIN`?"),
    ("stop_signal: SIGTREM", "'SIGTREM' is not a signal\n  Did you mean `SIGTERM`?"),
    ("restart: allways", "`restart` must be no, always, unless-stopped"),
    ("restart: always:3", "`restart` must be no, always, unless-stopped"),
    ("\u00a0init: true", "It has a no-break space"),
    ("healthcheck: {test: [curl, x]}", "starts with CMD, CMD-SHELL or NONE"),
    ("healthcheck: {test: [CMD]}", "CMD has the wrong number of words"),
    ("healthcheck: {test: x, interval: soon}", "`interval` must be a time like 1m30s"),
    ("healthcheck: {test: x, retries: -1}", "`retries` must be from 0"),
    ("volumes: ['dta:/d']", "the volume 'dta' is not declared\n  Did you mean `data`?"),
    ("volumes: ['data:d']", "'d' is not an absolute path"),
    ("volumes: ['data:/']", "a mount cannot replace the root folder `/`"),
    ("volumes: ['a:b:c:d']", "'a:b:c:d' is not a volume"),
    (r"volumes: ['C:\x:/x']", "is a path of Windows, and nodes run Linux"),
    ("volumes: [{type: bind, target: /d}]", "a bind needs a `source`"),
    ("volumes: [{type: npipe, target: /d}]", "volumes of the type npipe are not supported"),
    ("networks: [frnt]", "the network 'frnt' is not declared\n  Did you mean `front`?"),
    ("environment: [{A: 1}]", "an item of `environment` is a map"),
    ("environment: {A: [1]}", "the variable 'A' must be text, not a list"),
    ("environment: A=1", "`environment` must be a map, not text"),
    ("env_file: none.env", "cannot read"),
    ('command: "a \'b"', "`command` cannot be split into words: ' at character 3 needs quotes"),
    ("tty: maybe", "`tty` must be true or false, not text"),
    ("hostname: a b", "'a b' is not a hostname"),
    ("user: 'a;b'", "'a;b' is not a user"),
    ("working_dir: srv", "'srv' is not an absolute path"),
    ("image: Web:1", "'Web:1' is not an image name"),
    ("image: ''", "the service 'web' needs an `image`"),
    ("image: 'a b'", "'a b' is not an image name"),
    ("platform: a/b/c/d", "'a/b/c/d' is not a platform"),
    ("deploy: {placement: {constraints: [disk = ssd]}}", "is not a constraint"),
    ("deploy: {placement: {constraints: ['nod.name == a']}}", "Did you mean node.name?"),
    ("deploy: {placement: {constraints: ['node.name =~ (a+']}}", "not a pattern"),
    (
        "deploy: {placement: {constraints: [node.name == a, node.name == b]}}",
        "no node can satisfy all constraints of node.name: node.name == a, node.name == b",
    ),
    ("deploy: {placement: {preferences: [{spread: zone}]}}", "nodes have no 'zone'"),
    ("deploy: {update_config: {max_failure_ratio: 2}}", "must be from 0 to 1, not '2'"),
    ("network_mode: service:nobody", "`network_mode`: 'nobody' is not a service here"),
    ("network_mode: service:web", "`network_mode`: web cannot join itself"),
    ("network_mode: container:other", "`network_mode`: no service here has the container 'other'"),
    (
        "network_mode: service:db\nports: ['80:80']",
        "web uses the network of db and cannot have its own ports",
    ),
    (
        "network_mode: service:db\nx-orb: {ingress: {host: a.example, port: 80}}",
        "web uses the network of db and cannot have its own `ingress`",
    ),
    ("network_mode: service:db\nnetworks: [front]", "cannot be combined with `networks`"),
    (
        "network_mode: service:db\ndeploy: {mode: global}",
        "web is global and runs on every node, but db",
    ),
    ("uts: service:db", "`uts` cannot join another container"),
    ("ipc: service:db", "db does not share its memory"),
    ("volumes_from: [nobody]", "`volumes_from`: 'nobody' is not a service here"),
    ("volumes_from: [db:wr]", "'db:wr' is not a service with `:ro` or `:rw`"),
    ("volumes_from: ['container:x:ro']", "`volumes_from`: no service here has the container 'x'"),
    (
        "external_links: [other]",
        "'other' of another app cannot be reached on any network of this service",
    ),
    ("external_links: [other:db]", "'other' of another app cannot be given the name 'db'"),
    ("network_mode: hst", "`network_mode` must be one of bridge, host, none"),
    ("network_mode: shop_net", "To join a network, list it under `networks` instead."),
    ("network_mode: none\nnetworks: [front]", "cannot be combined with `networks`"),
    ("pid: container:x", "`pid`: no service here has the container 'x'"),
    ("cap_add: [NET_ADMN]", "'NET_ADMN' is not a Linux capability\n  Did you mean `NET_ADMIN`?"),
    ("security_opt: [nonsense]", "'nonsense' is not a security option"),
    ("security_opt: ['seccomp=none.json']", "cannot read"),
    ("devices: [dev]", "'dev' is not an absolute path"),
    ("devices: [/dev/x:/dev/y:z]", "'z' is not a combination of r, w and m"),
    ("device_cgroup_rules: [all]", "'all' is not a rule like `c 1:3 rwm`"),
    ("ulimits: {nofle: 1}", "Did you mean `nofile`?"),
    ("ulimits: {nofile: {soft: 3, hard: 2}}", "the soft limit is above the hard one"),
    ("sysctls: {'a b': 1}", "'a b' is not a kernel setting"),
    ("memswap_limit: 1g", "`memswap_limit` limits memory and swap together, and needs a"),
    ("mem_limit: 2g\nmemswap_limit: 1g", "is below the memory limit"),
    ("cpus: 1\ncpu_quota: 5000", "cannot be combined with `cpu_period` and `cpu_quota`"),
    ("cpuset: all", "'all' is not a list of CPU cores"),
    ("extra_hosts: [db]", "'db' is not `name:address`"),
    ("extra_hosts: ['db:x']", "'x' is not an IP address"),
    ("dns: nowhere", "'nowhere' is not an IP address"),
    ("mac_address: '1:2'", "'1:2' is not a MAC address"),
    ("networks: {front: {ipv4_address: x}}", "'x' is not an IP address"),
    ("pull_policy: alwys", "Did you mean `always`?"),
    ("post_start: [{user: me}]", "a hook of `post_start` needs a `command`"),
    ("gpus: some", "`gpus` must be one of all"),
    ("gpus: [{count: 1, device_ids: ['0']}]", "`count` and `device_ids` contradict each other"),
    (
        "volumes: [{type: volume, source: data, target: /d, volume: {subpath: ../x}}]",
        "'../x' is not a path inside the volume",
    ),
    ("x-orb: {autoscal: {}}", "Did you mean `autoscale`?"),
    ("x-orb: {schedule: {cron: 1 2 * * *}}", "is not active yet: it would run once"),
    ("x-orb: {schedule: {cron: nightly}}", "`cron` of `schedule` must be like 15 2 * * *"),
    ("x-orb: {autoscale: {cpu: 700%}}", "`cpu` of `autoscale` must be from 0% to 100%"),
    ("x-orb: {autoscale: {min: 5, max: 2}}", "`min` of `autoscale` is larger than `max`"),
    ("x-orb: {autoscale: {lag: {tpic: a}}}", "Did you mean `topic`?"),
    ("x-orb: {ingress: [{host: 'a b'}]}", "must be like shop.example.com, not 'a b'"),
    ("x-orb: {rollout: {steps: [10]}}", "must be from 0% to 100%, not '10'"),
    ("x-orb: {stateful: {failover: never}}", "must be one of auto, manual, not 'never'"),
    ("x-orb: {budget: {max_unavailable: -1}}", "must be from 0 to 20000, not '-1'"),
    ("hostname: ${X:?say it}", "the variable X must have a value: say it"),
    ("hostname: ${X", "has no closing brace"),
]


@pytest.mark.parametrize(("body", "expected"), SERVICE_CASES)
def test_a_bad_service_is_refused(tmp_path: Path, body: str, expected: str) -> None:
    lines = "".join(f"    {line}\n" for line in body.splitlines())
    image = "" if body.startswith("image:") else "    image: web:1\n"
    text = (
        f"services:\n  web:\n{lines}{image}  db: {{image: db}}\n"
        "volumes: {data: {}}\nnetworks: {front: {}}\n"
    )
    found = refusal(tmp_path, text)
    assert expected in found
    assert found.startswith("compose.yaml:")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "compose.yaml: the file is empty"),
        ("hello", "compose.yaml:1:1: a manifest must be a map, not text"),
        ("- a", "compose.yaml:1:1: a manifest must be a map, not a list"),
        ("name: a", "compose.yaml:1:1: the manifest has no services"),
        ("services: {}", "compose.yaml:1:1: no service is left to run"),
        ("services: []", "compose.yaml:1:11: `services` must be a map, not a list"),
        ("servics: {web: {image: i}}", "compose.yaml:1:1: 'servics' is not a key of a manifest"),
        ("services: {web: 3}", "compose.yaml:1:17: the service 'web' must be a map, not the num"),
            ("services: {_web: {image: i}}", "Call it web."),
        (f"services: {{{'w' * 64}: {{image: i}}}}", "use at most 63"),
        ("name: é\nservices: {web: {image: i}}", "compose.yaml:1:7: 'é' is not a valid app name"),
        ("services: {web: {image: i}, web: {image: j}}", "the key 'web' appears twice"),
        ("services: {web: {}}", "compose.yaml:1:12: the service 'web' needs an `image`"),
        (
            "services:\nweb:\n  image: i",
            ("compose.yaml:1:1: `services` is empty\n  Indent each service under it.\n"
            "compose.yaml:2:1: 'web' is not a key of a manifest\n"
            "  If it is a service, indent it under `services`."),
        ),
        (
            "services:\n  web:\n  image: i\n  ports: ['80']",
            ("compose.yaml:3:3: `image` is a key of a service but is at the level of the services\n"
            "  Indent it under the service that it belongs to.\ncompose.yaml:4:3: `ports`"),
        ),
        ("services: [{web: {image: i}}]", "Write `name: value` without a dash before it."),
        ("application: a\nimge: i\nreplicas: 1", "2:1: 'imge' is not a key of the short form"),
        ("application: a\nimage: i\nport: [1]", "3:7: `port` must be a number"),
        ("application: a\nimage: i\nport: 0", "'0:0'"),
        ("services: {w: {image: i}}\nvolumes: {'a b': {}}", "not a volume name"),
        ("services: {w: {image: i}}\nvolumes: {a: {driver: 'n f s'}}", "not the name of a driver"),
        ("services: {w: {image: i}}\ninclude: [x.yaml]", "compose.yaml:2:11: cannot read x.yaml"),
        ("services: {w: {image: 'i:$T'}}", "1:23: warning: the variable T is not set"),
    ],
)  # fmt: skip
def test_a_bad_manifest_is_refused(tmp_path: Path, text: str, expected: str) -> None:
    assert expected in refusal(tmp_path, text)


def test_a_missing_file_that_comes_as_an_example_is_to_be_copied(tmp_path: Path) -> None:
    (tmp_path / ".env.example").write_text("A=\n")
    text = "services: {web: {image: i, env_file: .env}}"
    assert refusal(tmp_path, text) == (
        "compose.yaml:1:38: cannot read .env: No such file or directory\n"
        "  Copy .env.example to .env, and fill it in."
    )


def test_services_that_wait_for_each_other_are_refused(tmp_path: Path) -> None:
    text = """services:
  a: {image: i, depends_on: [b]}
  b: {image: i, depends_on: [c]}
  c: {image: i, depends_on: [b, d]}
  d: {image: i}
"""
    assert refusal(tmp_path, text) == (
        "compose.yaml:3:30: services wait for each other: b → c → b\n  Remove one of "
        "these dependencies."
    )


def test_a_service_that_others_wait_for_cannot_run_for_ever(tmp_path: Path) -> None:
    text = """services:
  web: {image: i, depends_on: {a: {condition: service_completed_successfully}}}
  a: {image: i, restart: always}
"""
    assert refusal(tmp_path, text) == (
        "compose.yaml:3:17: a always restarts, but others wait for it to end\n  Use `on-failure`."
    )


def test_two_services_cannot_publish_the_same_port(tmp_path: Path) -> None:
    text = "services:\n  a: {image: i, ports: ['80:1']}\n  b: {image: i, ports: ['80:2']}\n"
    assert refusal(tmp_path, text) == (
        "compose.yaml:3:25: the port 80/tcp is published twice, by a and b\n"
        "  Publish one of them on another port."
    )


def test_too_many_services_are_refused(tmp_path: Path) -> None:
    text = "services:\n" + "".join(f"  s{n}: {{image: i}}\n" for n in range(501))
    assert "an app has 1 to 500 services, not 501" in refusal(tmp_path, text)


def test_too_much_text_is_refused(tmp_path: Path) -> None:
    line = "x" * 120_000
    text = "x-a: &a " + line + "\nservices:\n"
    text += "".join(f"  s{n}: {{image: i, environment: {{A: *a}}}}\n" for n in range(10))
    assert "characters of text; at most" in refusal(tmp_path, text)
    text = f"services: {{w: {{image: i, environment: {{A: {line * 2}}}}}}}\n"
    assert "a text of 240000 bytes" in refusal(tmp_path, text)


def test_several_findings_are_told_in_the_order_of_the_file(tmp_path: Path) -> None:
    text = """services:
  w+b:
    image: i
    ports: [0]
    restrat: always
  db:
    image: i
    depends_on: [nobody]
    mem_limit: lots
"""
    lines = [line for line in refusal(tmp_path, text).splitlines() if line[0] != " "]
    assert [line.split(": ")[0] for line in lines] == [
        "compose.yaml:2:3", "compose.yaml:4:13", "compose.yaml:5:5", "compose.yaml:8:18",
        "compose.yaml:9:16",
    ]  # fmt: skip


def test_more_errors_than_people_read_are_counted(tmp_path: Path) -> None:
    text = "services:\n  web:\n    image: i\n" + "".join(f"    k{n}: 1\n" for n in range(150))
    with pytest.raises(ManifestError) as caught:
        loaded(tmp_path, text)
    assert (len(caught.value.diagnostics), caught.value.left_out) == (100, 50)
    assert str(caught.value).endswith("… and 50 more")


def test_keys_without_effect_are_said_with_the_consequence(tmp_path: Path) -> None:
    text = "services:\n  web:\n    image: i\n    isolation: hyperv\n    x-orb: {owner: me}\n"
    assert warnings_of(tmp_path, text) == [
        (
            "compose.yaml:4:5: warning: `isolation` of the service 'web' has no effect: "
            "it is for Windows"
        ),
        (
            "compose.yaml:5:13: warning: `owner` of `x-orb` of a service is not active "
            "yet: no notification is sent"
        ),
    ]


def test_what_compose_passes_over_is_passed_over_and_said(tmp_path: Path) -> None:
    text = """services:
  web:
    image: i
    volumes: [data:/d:roz]
    deploy: {placement: {constraints: [node.role == manager]}}
volumes: {data: }
"""
    assert warnings_of(tmp_path, text) == [
        (
            "compose.yaml:4:15: warning: 'roz' has no effect, as in Compose: "
            "it is not an option of volumes\n  Did you mean `ro`?"
        ),
        (
            "compose.yaml:5:40: warning: 'node.role == manager' has no effect: nodes have "
            "no roles, any may run it\n  Label these nodes and write `node.labels.<name> "
            "== <value>`."
        ),
    ]
