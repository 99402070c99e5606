"""Images between engines whose image stores give them different IDs."""

import io
import tarfile
from pathlib import Path

from orb.images import received_name
from tests.agent.fake_images import FakeImages, identity_of
from tests.dispatcher.test_images import Machine, push, told
from tests.serving import Serving

CONFIGURATION = b'{"rootfs": {"type": "layers", "diff_ids": []}}'
OF_NODES = identity_of(CONFIGURATION)
MANIFEST = f'{{"config": {{"digest": "{OF_NODES}"}}}}'.encode()
OF_BUILDER = identity_of(MANIFEST)


def an_archive() -> bytes:
    whole = io.BytesIO()
    with tarfile.open(fileobj=whole, mode="w") as archive:
        for name, content in (("one.json", CONFIGURATION), ("two.json", MANIFEST)):
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return whole.getvalue()


def a_classic_store() -> FakeImages:
    """It knows an image by its configuration."""
    store = FakeImages()
    store.calls = lambda _: OF_NODES
    return store


def test_an_image_from_another_kind_of_store_comes_to_two_nodes(tmp_path: Path) -> None:
    """With a single copy, its service could not move when that node fails."""

    async def story(served: Serving, machines: dict[str, Machine]) -> None:
        holders, _ = await push(served, an_archive(), pin=OF_BUILDER)
        assert sorted(holders) == ["n1", "n2"]
        names = {"app:v1": OF_NODES, received_name(OF_BUILDER): OF_NODES}
        assert [one.images.names for one in machines.values()] == [names, names]

    told(tmp_path, story, n1=a_classic_store(), n2=a_classic_store())
