"""No key is silently ignored: each that has an effect changes the app, or something is said."""

from pathlib import Path

import pytest

from orb.manifest import ManifestError, load
from orb.manifest.keys import Support
from orb.manifest.service_keys import OF_CONTAINER
from orb.manifest.tables import SECTIONS

VARIABLES = {"S": "s", "T": "t", "HOME": "/root"}
REST = """
volumes: {v: , w: }
networks: {n: , m: }
configs: {c: {content: x}, d: {content: y}}
secrets: {s: {environment: S}, t: {environment: T}}
"""
SERVICE = "services: {web: {image: i, HERE}, db: {image: d}}" + REST
GIVEN_TO_BUILD = "build: {context: ., secrets: [{source: s, HERE}]}"
DEVICE = "deploy: {resources: {reservations: {devices: [{capabilities: [gpu], HERE}]}}}"
IN_SERVICE = {
    "build": "build: {context: ., HERE}",
    "build.secrets.*": GIVEN_TO_BUILD,
    "build.ulimits.*": "build: {context: ., ulimits: {nofile: {HERE}}}",
    "extends": "extends: {HERE}",
    "healthcheck": "healthcheck: {HERE}",
    "depends_on.*": "depends_on: {db: {HERE}}",
    "ports.*": "ports: [{HERE}]",
    "volumes.*": "volumes: [{HERE}]",
    "volumes.*.bind": "volumes: [{type: bind, source: /x, target: /y, bind: {HERE}}]",
    "volumes.*.volume": "volumes: [{type: volume, source: v, target: /y, volume: {HERE}}]",
    "volumes.*.tmpfs": "volumes: [{type: tmpfs, target: /y, tmpfs: {HERE}}]",
    "networks.*": "networks: {n: {HERE}, m: }",
    "configs.*": "configs: [{HERE}]",
    "secrets.*": "secrets: [{HERE}]",
    "env_file.*": "env_file: [{HERE}]",
    "logging": "logging: {HERE}",
    "ulimits.*": "ulimits: {nofile: {HERE}}",
    "devices.*": "devices: [{HERE}]",
    "post_start.*": "post_start: [{HERE}]",
    "pre_start.*": "pre_start: [{HERE}]",
    "pre_stop.*": "pre_stop: [{HERE}]",
    "blkio_config": "blkio_config: {HERE}",
    "gpus.*": "gpus: [{HERE}]",
    "deploy": "deploy: {HERE}",
    "deploy.resources": "deploy: {resources: {HERE}}",
    "deploy.resources.limits": "deploy: {resources: {limits: {HERE}}}",
    "deploy.resources.reservations": "deploy: {resources: {reservations: {HERE}}}",
    "deploy.resources.reservations.devices.*": DEVICE,
    "deploy.resources.reservations.generic_resources.*": (
        "deploy: {resources: {reservations: {generic_resources: [{HERE}]}}}"
    ),
    "deploy.resources.reservations.generic_resources.*.discrete_resource_spec": (
        "deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {HERE}}]}}}"
    ),
    "deploy.placement": "deploy: {placement: {HERE}}",
    "deploy.placement.preferences.*": "deploy: {placement: {preferences: [{HERE}]}}",
    "deploy.restart_policy": "deploy: {restart_policy: {HERE}}",
    "deploy.update_config": "deploy: {update_config: {HERE}}",
    "x-orb": "expose: [80], x-orb: {HERE}",
}
USES = "services: {web: {image: i, volumes: [v:/v], networks: [n], configs: [c], secrets: [s]}}\n"
PLACES = {
    "": "services: {web: {image: i, volumes: [], labels: {}}}\nHERE",
    "include.*": "services: {web: {image: i}}\ninclude: [{HERE}]",
    "services.*": SERVICE,
    **{f"services.*.{path}": SERVICE.replace("HERE", text) for path, text in IN_SERVICE.items()},
    "volumes.*": USES + "volumes: {v: {HERE}}\nnetworks: {n: }\nconfigs: {c: {content: x}}\n"
    "secrets: {s: {environment: S}}",
    "networks.*": USES + "volumes: {v: }\nnetworks: {n: {HERE}}\nconfigs: {c: {content: x}}\n"
    "secrets: {s: {environment: S}}",
    "configs.*": USES + "volumes: {v: }\nnetworks: {n: }\nconfigs: {c: {HERE}}\n"
    "secrets: {s: {environment: S}}",
    "secrets.*": USES + "volumes: {v: }\nnetworks: {n: }\nconfigs: {c: {content: x}}\n"
    "secrets: {s: {HERE}}",
    "x-orb": "name: shop\nservices: {web: {image: i}}\nx-orb: {HERE}",
}
PLACES |= {
    "volumes.*.external": PLACES["volumes.*"].replace("HERE", "external: {HERE}"),
    "volumes.*.x-orb": PLACES["volumes.*"].replace("HERE", "x-orb: {HERE}"),
    "networks.*.external": PLACES["networks.*"].replace("HERE", "external: {HERE}"),
    "networks.*.ipam": PLACES["networks.*"].replace("HERE", "ipam: {HERE}"),
    "networks.*.ipam.config.*": PLACES["networks.*"].replace("HERE", "ipam: {config: [{HERE}]}"),
    "secrets.*.external": PLACES["secrets.*"].replace("HERE", "external: {HERE}"),
    **{
        f"services.*.blkio_config.{name}.*": SERVICE.replace(
            "HERE", f"blkio_config: {{{name}: [{{HERE}}]}}"
        )
        for name in (
            "device_read_bps",
            "device_read_iops",
            "device_write_bps",
            "device_write_iops",
            "weight_device",
        )
    },
}
for _name, _extra in (
    ("services.*", "image: i, "),
    ("services.*.build", "context: ., "),
    ("services.*.build.secrets.*", "source: s, "),
    ("services.*.deploy.resources.reservations.devices.*", "capabilities: [gpu], "),
):
    PLACES[f"{_name} bare"] = PLACES[_name].replace(f"{_extra}HERE", "HERE")
PLACES["bare"] = "{HERE}"
"""For each map of keys a manifest with that map in it: HERE stands for its keys."""

# What is written with the key, and after the bar without it, or with another value. Where a place
# is `bare`, what it needs anyway is in the sample.
# ruff: noqa: E501 - a sample is a line
SAMPLES = """
: application: other | name: a
bare: configs: {c: {content: x}}, services: {web: {image: i, configs: [c]}} | services: {web: {image: i, configs: [c]}}
: include: [other.yaml] |
: name: a | name: b
: networks: {default: {driver: x}} |
bare: secrets: {s: {environment: S}}, services: {web: {image: i, secrets: [s]}} | services: {web: {image: i, secrets: [s]}}
bare: services: {web: {image: j}} | services: {web: {image: i}}
: volumes: {v: } |
: x-orb: {policy: {}} |
include.*: path: other.yaml |
include.*: path: other.yaml, env_file: a.env | path: other.yaml
include.*: path: other.yaml, project_directory: sub | path: other.yaml
services.*: annotations: {a: b}
services.*: blkio_config: {weight: 20}
services.*: build: . |
services.*: cap_add: [NET_ADMIN]
services.*: cap_drop: [ALL]
services.*: cgroup: host
services.*: cgroup_parent: a
services.*: command: a
services.*: configs: [c]
services.*: container_name: a
services.*: cpu_period: 50000, cpu_quota: 1000 | cpu_quota: 1000
services.*: cpu_quota: 1000
services.*: cpu_rt_period: 5000
services.*: cpu_rt_runtime: 5000
services.*: cpu_shares: 5
services.*: cpus: 2
services.*: cpuset: 0-1
services.*: depends_on: [db]
services.*: deploy: {replicas: 3}
services.*: device_cgroup_rules: ['c 1:3 mr']
services.*: devices: [/dev/null]
services.*: dns: 1.1.1.1
services.*: dns_opt: [ndots:1]
services.*: dns_search: a.b
services.*: domainname: a
services.*: entrypoint: a
services.*: env_file: a.env
services.*: environment: {A: b}
services.*: expose: [80]
services.* bare: extends: db | image: i
services.*: external_links: [other:o]
services.*: extra_hosts: ['a:1.1.1.1']
services.*: gpus: all
services.*: group_add: [5]
services.*: healthcheck: {test: a}
services.*: hostname: a
services.* bare: image: a | image: b
services.*: init: true
services.*: ipc: host
services.*: label_file: a.env
services.*: labels: [a=b]
services.*: links: [db]
services.*: logging: {driver: none}
services.*: mac_address: '02:42:ac:11:00:02'
services.*: mem_limit: 1g
services.*: mem_reservation: 1g
services.*: mem_swappiness: 5
services.*: memswap_limit: 2g, mem_limit: 1g | mem_limit: 1g
services.*: network_mode: none
services.*: networks: [n]
services.*: oom_kill_disable: true
services.*: oom_score_adj: 5
services.*: pid: host
services.*: pids_limit: 5
services.*: platform: linux/arm64
services.*: ports: [80]
services.*: post_start: [{command: a}]
services.*: pre_start: [{command: a}]
services.*: pre_stop: [{command: a}]
services.*: privileged: true
services.*: profiles: [a]
services.*: pull_policy: always
services.*: read_only: true
services.*: restart: on-failure
services.*: runtime: a
services.*: scale: 3
services.*: secrets: [s]
services.*: security_opt: [no-new-privileges]
services.*: shm_size: 1g
services.*: stdin_open: true
services.*: stop_grace_period: 3s
services.*: stop_signal: SIGINT
services.*: storage_opt: {size: 1g}
services.*: sysctls: {net.core.somaxconn: 5}
services.*: tmpfs: /a
services.*: tty: true
services.*: ulimits: {nofile: 5}
services.*: user: a
services.*: userns_mode: host
services.*: uts: host
services.*: volumes: [v:/v]
services.*: volumes_from: [db]
services.*: working_dir: /a
services.*: x-orb: {priority: high}
services.*.build: additional_contexts: {a: ./a}
services.*.build: args: {A: b}
services.*.build: cache_from: [a]
services.*.build: cache_to: [a]
services.*.build bare: context: a | context: b
services.*.build: dockerfile: a
services.*.build: dockerfile_inline: FROM scratch
services.*.build: entitlements: [network.host]
services.*.build: extra_hosts: ['a:1.1.1.1']
services.*.build: labels: {a: b}
services.*.build: network: host
services.*.build: no_cache: true
services.*.build: platforms: [linux/arm64]
services.*.build: provenance: true
services.*.build: pull: true
services.*.build: sbom: true
services.*.build: secrets: [s]
services.*.build: shm_size: 1g
services.*.build: ssh: [default]
services.*.build: tags: [a]
services.*.build: target: a
services.*.build: ulimits: {nofile: 5}
services.*.build.secrets.* bare: source: t | source: s
services.*.build.secrets.*: target: t
services.*.build.ulimits.*: hard: 9, soft: 5 | hard: 8, soft: 5
services.*.build.ulimits.*: hard: 9, soft: 5 | hard: 9, soft: 6
services.*.extends: service: db, file: base.yaml | service: db
services.*.extends: service: db | service: db, file: base.yaml
services.*.healthcheck: test: a, disable: true | test: a
services.*.healthcheck: test: a, interval: 3s | test: a
services.*.healthcheck: test: a, retries: 9 | test: a
services.*.healthcheck: test: a, start_interval: 3s | test: a
services.*.healthcheck: test: a, start_period: 3s | test: a
services.*.healthcheck: test: a | test: b
services.*.healthcheck: test: a, timeout: 3s | test: a
services.*.depends_on.*: condition: service_healthy
services.*.depends_on.*: required: false
services.*.depends_on.*: restart: true
services.*.ports.*: target: 80, app_protocol: proxy | target: 80
services.*.ports.*: target: 80, host_ip: 127.0.0.1 | target: 80
services.*.ports.*: target: 80, mode: host | target: 80
services.*.ports.*: target: 80, name: a | target: 80
services.*.ports.*: target: 80, protocol: udp | target: 80
services.*.ports.*: target: 80, published: 80 | target: 80
services.*.ports.*: target: 80 | target: 81
services.*.volumes.*: type: bind, source: /a, target: /b, bind: {propagation: shared} | type: bind, source: /a, target: /b
services.*.volumes.*: type: volume, source: v, target: /b, read_only: true | type: volume, source: v, target: /b
services.*.volumes.*: type: volume, source: v, target: /b | type: volume, source: w, target: /b
services.*.volumes.*: type: volume, source: v, target: /b | type: volume, source: v, target: /c
services.*.volumes.*: type: tmpfs, target: /b, tmpfs: {size: 5} | type: tmpfs, target: /b
services.*.volumes.*: type: tmpfs, target: /b | type: volume, target: /b
services.*.volumes.*: type: volume, source: v, target: /b, volume: {nocopy: true} | type: volume, source: v, target: /b
services.*.volumes.*.bind: create_host_path: false
services.*.volumes.*.bind: propagation: shared
services.*.volumes.*.bind: recursive: disabled
services.*.volumes.*.bind: selinux: z
services.*.volumes.*.volume: nocopy: true
services.*.volumes.*.volume: subpath: a
services.*.volumes.*.tmpfs: mode: 0700
services.*.volumes.*.tmpfs: size: 5
services.*.networks.*: aliases: [a]
services.*.networks.*: driver_opts: {a: b}
services.*.networks.*: gw_priority: 5
services.*.networks.*: interface_name: a
services.*.networks.*: ipv4_address: 10.0.0.1
services.*.networks.*: ipv6_address: '2001:db8::1'
services.*.networks.*: link_local_ips: [169.254.1.1]
services.*.networks.*: mac_address: '02:42:ac:11:00:02'
services.*.networks.*: priority: 5
services.*.configs.*: source: c, gid: 5 | source: c
services.*.configs.*: source: c, mode: 0400 | source: c
services.*.configs.*: source: c, target: /a | source: d, target: /a
services.*.configs.*: source: c, target: /a | source: c
services.*.configs.*: source: c, uid: 5 | source: c
services.*.secrets.*: source: s, gid: 5 | source: s
services.*.secrets.*: source: s, mode: 0400 | source: s
services.*.secrets.*: source: s, target: /a | source: t, target: /a
services.*.secrets.*: source: s, target: /a | source: s
services.*.secrets.*: source: s, uid: 5 | source: s
services.*.env_file.*: path: a.env, format: raw | path: a.env
services.*.env_file.*: path: a.env | path: none.env, required: false
services.*.env_file.*: path: none.env, required: false | path: none.env
services.*.logging: driver: none
services.*.logging: options: {max-size: 5m}
services.*.ulimits.*: hard: 9, soft: 5 | hard: 8, soft: 5
services.*.ulimits.*: hard: 9, soft: 5 | hard: 9, soft: 6
services.*.devices.*: source: /dev/a, permissions: r | source: /dev/a
services.*.devices.*: source: /dev/a | source: /dev/b
services.*.devices.*: source: /dev/a, target: /dev/c | source: /dev/a
services.*.post_start.*: command: a | command: b
services.*.post_start.*: command: a, environment: {A: b} | command: a
services.*.post_start.*: command: a, privileged: true | command: a
services.*.post_start.*: command: a, user: a | command: a
services.*.post_start.*: command: a, working_dir: /a | command: a
services.*.pre_start.*: image: a |
services.*.pre_start.*: per_replica: true |
services.*.pre_stop.*: command: a | command: b
services.*.pre_stop.*: command: a, environment: {A: b} | command: a
services.*.pre_stop.*: command: a, privileged: true | command: a
services.*.pre_stop.*: command: a, user: a | command: a
services.*.pre_stop.*: command: a, working_dir: /a | command: a
services.*.blkio_config: device_read_bps: [{path: /a, rate: 5}]
services.*.blkio_config: device_read_iops: [{path: /a, rate: 5}]
services.*.blkio_config: device_write_bps: [{path: /a, rate: 5}]
services.*.blkio_config: device_write_iops: [{path: /a, rate: 5}]
services.*.blkio_config: weight: 20
services.*.blkio_config: weight_device: [{path: /a, weight: 20}]
services.*.blkio_config.device_read_bps.*: path: /a, rate: 5 | path: /b, rate: 5
services.*.blkio_config.device_read_bps.*: path: /a, rate: 5 | path: /a, rate: 6
services.*.blkio_config.device_read_iops.*: path: /a, rate: 5 | path: /b, rate: 5
services.*.blkio_config.device_read_iops.*: path: /a, rate: 5 | path: /a, rate: 6
services.*.blkio_config.device_write_bps.*: path: /a, rate: 5 | path: /b, rate: 5
services.*.blkio_config.device_write_bps.*: path: /a, rate: 5 | path: /a, rate: 6
services.*.blkio_config.device_write_iops.*: path: /a, rate: 5 | path: /b, rate: 5
services.*.blkio_config.device_write_iops.*: path: /a, rate: 5 | path: /a, rate: 6
services.*.blkio_config.weight_device.*: path: /a, weight: 20 | path: /b, weight: 20
services.*.blkio_config.weight_device.*: path: /a, weight: 20 | path: /a, weight: 30
services.*.gpus.*: capabilities: [gpu, compute] | capabilities: [gpu]
services.*.gpus.*: count: 2 | count: 1
services.*.gpus.*: device_ids: ['1']
services.*.gpus.*: driver: amd
services.*.gpus.*: options: {a: b}
services.*.deploy: endpoint_mode: dnsrr
services.*.deploy: labels: {a: b}
services.*.deploy: mode: global
services.*.deploy: placement: {constraints: [node.name == a]}
services.*.deploy: replicas: 3
services.*.deploy: resources: {limits: {cpus: 1}}
services.*.deploy: restart_policy: {condition: none}
services.*.deploy: update_config: {delay: 3s}
services.*.deploy.resources: limits: {cpus: 1}
services.*.deploy.resources: reservations: {cpus: 1}
services.*.deploy.resources.limits: cpus: 1
services.*.deploy.resources.limits: memory: 1g
services.*.deploy.resources.limits: pids: 5
services.*.deploy.resources.reservations: cpus: 1
services.*.deploy.resources.reservations: devices: [{capabilities: [gpu]}]
services.*.deploy.resources.reservations: generic_resources: [{discrete_resource_spec: {kind: a, value: 1}}]
services.*.deploy.resources.reservations: memory: 1g
services.*.deploy.resources.reservations.devices.* bare: capabilities: [tpu] | capabilities: [gpu]
services.*.deploy.resources.reservations.devices.*: count: 2
services.*.deploy.resources.reservations.devices.*: device_ids: ['1', '2']
services.*.deploy.resources.reservations.devices.*: driver: amd
services.*.deploy.resources.reservations.devices.*: options: {a: b}
services.*.deploy.resources.reservations.generic_resources.*: discrete_resource_spec: {kind: a, value: 1}
services.*.deploy.resources.reservations.generic_resources.*.discrete_resource_spec: kind: a, value: 1 | kind: b, value: 1
services.*.deploy.resources.reservations.generic_resources.*.discrete_resource_spec: kind: a, value: 1 | kind: a, value: 2
services.*.deploy.placement: constraints: [node.name == a]
services.*.deploy.placement: max_replicas_per_node: 1
services.*.deploy.placement: preferences: [{spread: node.labels.a}]
services.*.deploy.placement.preferences.*: spread: node.labels.a
services.*.deploy.restart_policy: condition: none
services.*.deploy.restart_policy: delay: 3s
services.*.deploy.restart_policy: max_attempts: 3
services.*.deploy.restart_policy: window: 3s
services.*.deploy.update_config: delay: 3s
services.*.deploy.update_config: failure_action: pause
services.*.deploy.update_config: max_failure_ratio: 0.5
services.*.deploy.update_config: monitor: 3s
services.*.deploy.update_config: order: stop-first
services.*.deploy.update_config: parallelism: 3
services.*.x-orb: autoscale: {max: 9}
services.*.x-orb: ingress: {host: a.b}
services.*.x-orb: priority: high
services.*.x-orb: rollout: {steps: [10%]}
volumes.*: driver: a
volumes.*: driver_opts: {a: b}
volumes.*: external: true
volumes.*: labels: {a: b}
volumes.*: name: a
volumes.*: x-orb: {size: 1g}
volumes.*.external: name: a
networks.*: attachable: true
networks.*: driver: overlay
networks.*: driver_opts: {a: b}
networks.*: enable_ipv4: false
networks.*: enable_ipv6: true
networks.*: external: true
networks.*: internal: true
networks.*: ipam: {driver: a}
networks.*: labels: {a: b}
networks.*: name: a
networks.*.external: name: a
networks.*.ipam: config: [{subnet: 10.1.0.0/16}]
networks.*.ipam: driver: a
networks.*.ipam: options: {a: b}
networks.*.ipam.config.*: subnet: 10.1.0.0/16, aux_addresses: {a: 10.1.0.9} | subnet: 10.1.0.0/16
networks.*.ipam.config.*: subnet: 10.1.0.0/16, gateway: 10.1.0.9 | subnet: 10.1.0.0/16
networks.*.ipam.config.*: subnet: 10.1.0.0/16, ip_range: 10.1.1.0/24 | subnet: 10.1.0.0/16
networks.*.ipam.config.*: subnet: 10.1.0.0/16 | subnet: 10.2.0.0/16
configs.*: content: a | content: b
configs.*: environment: S | environment: T
configs.*: file: a.env | file: other.yaml
configs.*: content: a, name: b | content: a
secrets.*: environment: S | environment: T
secrets.*: external: true | environment: S
secrets.*: file: a.env | file: other.yaml
secrets.*: environment: S, name: b | environment: S
secrets.*.external: name: a
x-orb: unselected: [a]
x-orb: awaited: [web]
x-orb: origins: {shop: elsewhere}
x-orb: not_sent: [/srv/a]
x-orb: overridden: {OF_FILE: [FOLDER]}
x-orb: links: {a: ['web:www']}
"""
FILES = {
    "other.yaml": "services: {other: {image: 'o:${A:-none}', env_file: {path: b.env, required: "
    "false}}}",
    "base.yaml": "services: {db: {image: base, tty: true}}",
    ".env": "OF_FILE=1",
    "a.env": "A='b'\n",
    "sub/b.env": "B=c\n",
}


def sample(line: str) -> tuple[str, str, str]:
    """The place, the keys, and the keys without."""
    place, _, keys = line.partition(": ")
    here, _, without = keys.partition(" |")
    return place, here.strip(), without.strip()


LINES = [line for line in SAMPLES.splitlines() if line]
LINES += [  # a step has all keys of a container
    line.replace("services.*", "services.*.pre_start.*", 1)
    for line in LINES
    if line.startswith("services.*: ") and line.split(": ")[1] in OF_CONTAINER
]


def meaning(folder: Path, text: str) -> tuple[object, ...]:
    """All that comes of a manifest: what is run, built and said."""
    (folder / "compose.yaml").write_text(text.replace("FOLDER", str(folder)))
    try:
        found = load([folder / "compose.yaml"], environment=VARIABLES)
    except ManifestError as error:
        return (str(error),)
    said = [(each.severity, each.message) for each in (*found.warnings, *found.notes)]
    printed = (found.unselected, found.unselected_links, found.origin, found.given.not_sent)
    return (found.app, found.contents, found.builds, printed, said)


@pytest.mark.parametrize("line", LINES)
def test_a_key_changes_the_app_or_something_is_said(tmp_path: Path, line: str) -> None:
    for name, text in FILES.items():
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
    place, here, without = sample(line)
    template = PLACES[place]
    with_key = meaning(tmp_path, template.replace("HERE", here))
    assert with_key != meaning(tmp_path, template.replace("HERE", without))
    if len(with_key) == 1:
        # Refused: then for the key's own sake, and not because the sample is a bad one.
        key = here.partition(":")[0]
        assert any(word in str(with_key) for word in (f"`{key}", key, "image", "another app")), (
            with_key
        )


def test_there_is_a_sample_of_every_key_that_has_an_effect() -> None:
    samples = [(place.removesuffix("bare").strip(), here) for place, here, _ in map(sample, LINES)]
    shown = {(place, word) for place, here in samples for word in _keys(here)}
    wanted = {
        (".".join(section.path), key.name)
        for section in SECTIONS
        for key in section.table.values()
        if key.support in {Support.HONOURED, Support.PARTLY}
    }
    assert sorted(wanted - shown) == []


def _keys(text: str) -> list[str]:
    """The keys of the outermost map."""
    depth, begin, found = 0, 0, []
    for number, character in enumerate(f"{text},"):
        depth += {"{": 1, "[": 1, "}": -1, "]": -1}.get(character, 0)
        if character == "," and not depth:
            found.append(text[begin:number].partition(":")[0].strip())
            begin = number + 1
    return found
