"""A service that returns to its former version changes nothing for the others."""

from dataclasses import replace

import pytest

from controlplane.state.undone_services import beside_others
from orb.combined_specs import with_services
from orb.contents import FileKind, SecretSpec, digest_of
from orb.spec import AppSpec
from tests.factories import a_grant, a_service_spec, with_files

GRANT = a_grant("pass", b"same", kind=FileKind.SECRET)
OF_FILE = SecretSpec(name="pass", digest=digest_of(b"same"))
STORED = replace(OF_FILE, external=True)


def shop(secret, image):
    services = (a_service_spec("web", image=image), a_service_spec("worker"))
    return AppSpec(
        name="shop", services=tuple(with_files(one, GRANT) for one in services), secrets=(secret,)
    )


@pytest.mark.parametrize("former", [OF_FILE, replace(STORED, outside_name="shared")])
def test_a_shared_secret_with_the_same_content_keeps_its_source(former: SecretSpec) -> None:
    now, then = shop(STORED, "app:v2"), shop(former, "app:v1")
    undone = with_services(now, beside_others(now, then, ["web"]), ["web"])
    assert undone == shop(STORED, "app:v1")
