"""How the ports of a service are shown."""

from cli.columns import published
from orb.cluster import PublishedView


def test_ports_in_a_row_are_shown_as_a_range() -> None:
    def shown(*pairs: tuple[int, int | None], protocol: str = "tcp") -> str:
        return published(
            [
                PublishedView(target=inside, published=out, protocol=protocol)
                for inside, out in pairs
            ]
        )

    assert shown((80, 8080), (81, 8081), (9000, None)) == "8080:80, 8081:81, 9000"
    thousand = [(number, number + 1) for number in range(12_000, 13_000)]
    assert shown(*thousand, protocol="udp") == "12001-13000:12000-12999/udp"
    assert shown((1, None), (2, None), (3, None), (4, 4)) == "1-3, 4:4"


def test_the_address_of_a_port_is_shown_and_ends_a_range():
    addresses = enumerate(("127.0.0.1", "::1", ""), 9000)
    ports = [PublishedView(target=port, published=port, host_ip=ip) for port, ip in addresses]
    assert published(ports) == "127.0.0.1:9000:9000, [::1]:9001:9001, 9002:9002"
