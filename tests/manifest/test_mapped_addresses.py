"""A spec must not depend on the version of Python that runs `orbctl`: its tasks would restart."""

from orb.manifest.ports import parse_ip


def test_a_mapped_address_has_one_form() -> None:
    written = ["::ffff:10.0.0.1", "::FFFF:a00:1", "::ffff:0.0.0.0", "::ffff:10.0.0.1%a", "::"]
    found = [parse_ip(one, one) for one in written]
    assert found == ["::ffff:a00:1", "::ffff:a00:1", "::ffff:0:0", "::ffff:a00:1%a", ""]
