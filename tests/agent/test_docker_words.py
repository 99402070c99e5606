"""What the Docker Engine says of a failure, as people are told."""

import pytest

from agent.runtime.containers.engine import in_short, refusal

RUNC = "failed to create shim task: OCI runtime create failed: runc create failed"
WHY = 'exec: "serv": executable file not found in $PATH'


@pytest.mark.parametrize(
    "passed_on",
    [
        f"{RUNC}: unable to start container process",
        "OCI runtime create failed: container_linux.go:380: starting container process caused",
    ],
)
def test_why_a_process_does_not_start_is_told_without_who_passed_it_on(passed_on: str) -> None:
    assert in_short(f"{passed_on}: {WHY}: unknown") == f"cannot start it: {WHY}"


def test_a_host_name_that_is_too_long_for_the_kernel_is_named() -> None:
    said = f"{RUNC}: error during container init: sethostname: invalid argument: unknown"
    assert in_short(said) == "cannot start it: its `hostname` has more than 64 characters"


@pytest.mark.parametrize(
    "why",
    [
        "listen tcp4 127.0.0.1:8097: bind: address already in use",
        "Bind for 0.0.0.0:8097 failed: port is already allocated",
        "failed to bind host port for 0.0.0.0:8097:172.18.0.2:80/tcp: address already in use",
        "failed to bind host port for [::1]:8097:[fd00::2]:80/tcp: address already in use",
        "failed to bind host port 192.0.2.1:8097/udp: address already in use",
    ],
)
def test_a_port_that_is_taken_is_told_by_its_number(why: str) -> None:
    passed_on = "driver failed programming external connectivity on endpoint a (46aef5)"
    assert in_short(f"{passed_on}: {why}") == "port 8097 is taken on this machine"
    assert refusal(f"{passed_on}: {why}", 500).no_room  # other nodes are tried at once


def test_a_port_that_is_taken_counts_also_without_its_number() -> None:
    assert refusal("failed to listen on TCP socket: address already in use", 500).no_room
    lost = "failed to bind host port 192.0.2.1:80/tcp: cannot assign requested address"
    assert (in_short(lost), refusal(lost, 500).no_room) == (lost, False)


def test_anything_else_is_told_as_it_is_said() -> None:
    assert in_short("Bind for 0.0.0.0:80 failed") == "Bind for 0.0.0.0:80 failed"


def test_a_full_disk_is_no_reason_to_stay_on_the_node() -> None:
    full = refusal("mkdir /var/lib/docker/overlay2/1f-init: no space left on device", 500)
    other = refusal("Bind for 0.0.0.0:80 failed", 500)
    assert (full.path_missing, other.path_missing) == (True, False)


def test_a_taken_port_that_docker_28_has_chosen_itself_is_recognised() -> None:
    why = "failed to bind host port for 192.0.2.1::172.18.0.2:80/tcp: address already in use"

    failure = refusal(why, 500)

    assert (failure.taken_port, failure.no_room) == (0, True)


def test_a_taken_fixed_address_is_not_mistaken_for_a_port() -> None:
    assert in_short("Address already in use") == (
        "Address already in use: another container on its network has its fixed address"
    )
