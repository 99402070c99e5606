"""What a build of deploy/Dockerfile copies into the image."""

from pathlib import Path

from docker.utils.build import exclude_paths

ROOT = Path(__file__).parents[1]
NEEDED = {
    "LICENSE",
    "README.md",
    "pyproject.toml",
    "agent/main.py",
    "cli/main.py",
    "controlplane/main.py",
    "orb/v1/types_pb2.py",
    "build/wheels/click.whl",
    "deploy/Dockerfile",
    "deploy/lab/node.sh",
}
PRIVATE = {
    ".env",
    "certs/ca/ca-key.pem",
    "orb-certs/ca/ca-key.pem",
    "build/lab/certs/ca/ca-key.pem",
    "deploy/certs/ca/ca-key.pem",
    "examples/shop/.orb/dev/certs/ca/ca-key.pem",
}


def test_the_image_gets_no_keys_that_lie_in_the_clone(tmp_path: Path) -> None:
    """A layer keeps what it has copied, also if the next one deletes it."""
    for name in NEEDED | PRIVATE:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    rules = [line for line in lines if not line.startswith("#")]
    sent = exclude_paths(str(tmp_path), rules, "deploy/Dockerfile")
    assert {name for name in sent if (tmp_path / name).is_file()} == NEEDED
