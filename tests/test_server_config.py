"""What orb-server is told, and what it makes of it."""

from pathlib import Path

import pytest

from controlplane.config import options_among_servers, read_config
from orb.config_kinds import Address, ServerAddress, parse_server
from orb.errors import InvalidInput, NotFound
from orb.ids import ServerName


def test_a_server_alone_needs_only_its_name() -> None:
    config = read_config(["--name=s1"], {})
    assert config.members == {
        ServerName("s1"): ServerAddress(Address("127.0.0.1", 7400), Address("127.0.0.1", 7401))
    }
    assert config.client_listener == Address("127.0.0.1", 7400)


def test_an_option_below_the_table_of_servers_is_noticed(tmp_path: Path) -> None:
    (file := tmp_path / "server.toml").write_text(
        '[servers]\ns1 = "10.0.0.1"\nmetrics-listen = "127.0.0.1:9100"\n'
    )
    config = read_config(["--name=s1", "--config", str(file)], {})
    assert options_among_servers(config) == ["metrics-listen"]


def test_it_listens_where_the_others_are_told_to_find_it_or_where_it_is_told() -> None:
    servers = "s1=10.0.0.1,s2=10.0.0.2:80,s3=[::1]:81:82"
    config = read_config(["--name=s3", "--listen=0.0.0.0:9"], {"ORB_SERVER_SERVERS": servers})
    assert config.members == {
        ServerName("s1"): ServerAddress(Address("10.0.0.1", 7400), Address("10.0.0.1", 7401)),
        ServerName("s2"): ServerAddress(Address("10.0.0.2", 80), Address("10.0.0.2", 7401)),
        ServerName("s3"): ServerAddress(Address("::1", 81), Address("::1", 82)),
    }
    assert config.client_listener == Address("0.0.0.0", 9)  # noqa: S104 - only read
    assert config.peer_listener == Address("::1", 82)


@pytest.mark.parametrize("text", ["", ":80", "h:x", "h:80:", "h:80:90:1", "[::1", "h:80:99999"])
def test_an_address_that_is_none_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not"):
        parse_server(text)


@pytest.mark.parametrize(
    ("servers", "message"),
    [
        ("s2=h", "`servers` does not name this server, 's1': it has s2"),
        ("s1=h,s2=h", "`servers` gives the address h:7400 twice"),
        (",".join(f"s{n}=h{n}" for n in range(1, 9)), "`servers` has 8 names; the maximum is 7"),
        ("s1=h,S2=x", "'S2' is not a valid name"),
    ],
)
def test_servers_that_cannot_be_are_refused(servers: str, message: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        read_config(["--name=s1", f"--servers={servers}"], {})
    assert message in caught.value.message


def test_clients_and_servers_need_two_ports() -> None:
    with pytest.raises(InvalidInput, match="`listen` and `peer-listen` are both"):
        read_config(["--name=s1", "--servers=s1=h", "--listen=h:7401"], {})


def test_a_cluster_keeps_what_it_is_told() -> None:
    with pytest.raises(InvalidInput, match="`in-memory` needs a single server"):
        read_config(["--name=s1", "--servers=s1=a,s2=b", "--in-memory"], {})


def test_the_network_of_services_is_one_or_is_refused() -> None:
    assert read_config(["--name=s1", "--service-network=10.9.0.0/16"], {}).service_network == (
        "10.9.0.0/16"
    )
    with pytest.raises(InvalidInput) as caught:
        read_config(["--name=s1", "--service-network=10.9.0.1/16"], {})
    assert "is no network like 10.210.0.0/16" in caught.value.message


def test_an_acme_directory_is_asked_over_https_only() -> None:
    url = "https://ca.example.org/directory"
    assert read_config(["--name=s1", f"--acme-directory={url}"], {}).acme_directory == url
    with pytest.raises(InvalidInput, match="begins with https://"):
        read_config(["--name=s1", "--acme-directory=http://ca.example.org"], {})
    with pytest.raises(NotFound, match="does not exist"):
        read_config(["--name=s1", "--acme-ca=/nowhere.pem"], {})


def test_an_acme_directory_is_refused_only_for_a_port_that_cannot_work() -> None:
    for port in ("44e", "99999"):
        with pytest.raises(InvalidInput, match="is no number up to 65535"):
            read_config(["--name=s1", f"--acme-directory=https://ca.example.org:{port}/d"], {})
    for url in ("https://ca.example.org:14000 ", "https://[2001:db8::1]:8443/d "):
        assert read_config(["--name=s1", f"--acme-directory={url}"], {}).acme_directory == url


def test_metrics_are_for_this_machine_unless_people_say_otherwise() -> None:
    def listener(*arguments: str) -> Address | None:
        return read_config(["--name=s1", *arguments], {}).metrics_listen

    assert listener() == Address("127.0.0.1", 7402)
    assert listener("--metrics-listen=0.0.0.0:80") == Address("0.0.0.0", 80)  # noqa: S104 - only read
    assert listener("--metrics-listen=off") is None


def with_private_tmp(monkeypatch: pytest.MonkeyPatch, folder: Path, unit: str) -> None:
    """Let `private` in *folder* be the /var/tmp of a unit, with a disk in it and a link to it."""
    (folder / "link").symlink_to("private")
    (folder / "mounts").write_text(
        "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"
        f"2 1 8:1 /var/tmp/systemd-private-bbb850ff-{unit}.service-pjLu6Q/tmp {folder}/private "
        "rw - ext4 /dev/sda1 rw\n"
        f"3 2 8:2 / {folder}/private/disk rw - ext4 /dev/sda2 rw\n"
    )
    monkeypatch.setattr("controlplane.config.MOUNTS", folder / "mounts")


@pytest.mark.parametrize("data", ["private", "private/orb/server", "link/orb"])
def test_a_data_folder_that_systemd_deletes_at_each_stop_is_refused(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, data: str
) -> None:
    with_private_tmp(monkeypatch, tmp_path, "orb-server")
    with pytest.raises(InvalidInput, match="systemd deletes whenever this server stops"):
        read_config(["--name=s1", f"--data={tmp_path / data}"], {})


@pytest.mark.parametrize(
    ("unit", "data", "more"),
    [
        ("orb-server", "private2", []),
        ("orb-server", "private/disk/orb", []),
        ("orb-server", "private/orb", ["--in-memory"]),
        ("ci-runner", "private/orb", []),
    ],
)
def test_other_data_folders_may_be_used_beside_a_temporary_one(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, unit: str, data: str, more: list[str]
) -> None:
    with_private_tmp(monkeypatch, tmp_path, unit)
    config = read_config(["--name=s1", f"--data={tmp_path / data}", *more], {})
    assert config.data == tmp_path / data
