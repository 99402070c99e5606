"""`build` of a service: read whole, for `orbctl` alone."""

from dataclasses import replace
from pathlib import Path

import pytest

from orb.container import Ulimit
from orb.manifest import load
from orb.manifest.build_spec import BuildSecret, BuildSpec
from orb.manifest.diagnostics import Place
from orb.manifest.render import render
from tests.manifest.loading import loaded, refusal, warnings_of


def build_of(folder: Path, text: str, variables: dict[str, str] | None = None) -> BuildSpec:
    found = loaded(folder, text, variables).builds["web"]
    return replace(found, place=Place(""))


def test_a_folder_alone_is_the_context(tmp_path: Path) -> None:
    text = "services: {web: {build: ./web}}"
    assert build_of(tmp_path, text) == BuildSpec(place=Place(""), context=f"{tmp_path}/web")


def test_an_address_stays_as_it_is(tmp_path: Path) -> None:
    text = "services: {web: {build: 'https://example.com/a.git#main:web'}}"
    assert build_of(tmp_path, text).context == "https://example.com/a.git#main:web"


WHOLE = """
name: shop
services:
  other: {image: "other:1"}
  web:
    image: reg.example:5000/web:2
    pull_policy: build
    build:
      context: web
      dockerfile: Other.Dockerfile
      args: [A=1, FROM_HERE, ABSENT]
      target: final
      labels: {a: b}
      cache_from: ["web:1"]
      cache_to: ["type=inline"]
      network: host
      shm_size: 64m
      platforms: [linux/amd64]
      secrets: [token, {source: key, target: id}]
      ssh: [default]
      extra_hosts: ["a:10.0.0.1", "b=::1"]
      additional_contexts: {base: "service:other", more: ../more}
      ulimits: {nofile: {soft: 1, hard: 2}}
      tags: ["web:extra"]
      no_cache: true
      pull: true
secrets:
  token: {environment: TOKEN}
  key: {file: ./key}
"""


def test_every_key_is_read(tmp_path: Path) -> None:
    found = build_of(tmp_path, WHOLE, {"FROM_HERE": "x"})
    assert found == BuildSpec(
        place=Place(""),
        context=f"{tmp_path}/web",
        dockerfile="Other.Dockerfile",
        args={"A": "1", "FROM_HERE": "x"},
        target="final",
        labels={"a": "b"},
        cache_from=("web:1",),
        cache_to=("type=inline",),
        network="host",
        shm_size_bytes=64 << 20,
        platforms=("linux/amd64",),
        secrets=(
            BuildSecret(name="token", source="token", variable="TOKEN"),
            BuildSecret(name="id", source="key", path=f"{tmp_path}/key"),
        ),
        ssh=("default",),
        extra_hosts=("a=10.0.0.1", "b=::1"),
        additional_contexts={"base": "service:other", "more": f"{tmp_path.parent}/more"},
        ulimits=(Ulimit(name="nofile", soft=1, hard=2),),
        tags=("web:extra",),
        no_cache=True,
        pull=True,
        always=True,
    )


def test_the_canonical_text_says_the_same_again(tmp_path: Path) -> None:
    first = loaded(tmp_path, WHOLE)
    text = render(first.app, first.given, first.builds)
    again = tmp_path / "again.yaml"
    again.write_text(text)
    second = load([again], environment={})
    assert second.app == first.app
    assert replace(second.builds["web"], place=Place("")) == replace(
        first.builds["web"], place=Place("")
    )


@pytest.mark.parametrize("keys", ["[default, a=key, b=~/key]", "{default: , a: key, b: ~/key}"])
@pytest.mark.parametrize("inner", ["", "/inner"])
def test_keys_for_ssh_start_at_the_folder_of_their_file(
    tmp_path: Path, keys: str, inner: str
) -> None:
    text = f"services: {{web: {{build: {{ssh: {keys}}}}}}}"
    if inner:
        (tmp_path / "inner").mkdir()
        (tmp_path / "inner" / "compose.yaml").write_text(text)
        text = "include: [inner/compose.yaml]"
    found = build_of(tmp_path, text, {"HOME": "/home/ann"})
    assert found.ssh == ("default", f"a={tmp_path}{inner}/key", "b=/home/ann/key")


def test_the_place_of_an_image_is_known(tmp_path: Path) -> None:
    found = loaded(tmp_path, WHOLE)
    assert {name: place.line for name, place in found.image_places.items()} == {
        "other": 4,
        "web": 6,
    }


@pytest.mark.parametrize(
    ("build", "says"),
    [
        ("{dockerfile: a, dockerfile_inline: b}", "has two Dockerfiles"),
        ("{secrets: [nothing]}", "the secret 'nothing' is not declared"),
        ("{contxt: .}", "Did you mean `context`?"),
        ("{args: 5}", "`args` must be a map"),
        ("{ulimits: {nofle: 1}}", "Did you mean `nofile`?"),
    ],
)
def test_what_cannot_be_built_is_refused_where_it_stands(
    tmp_path: Path, build: str, says: str
) -> None:
    text = f"services:\n  web:\n    build: {build}\nsecrets: {{stored: {{external: true}}}}\n"
    said = refusal(tmp_path, text)
    assert says in said
    assert "compose.yaml:3:" in said


def test_what_the_builder_does_not_do_is_said(tmp_path: Path) -> None:
    text = "services: {web: {build: {context: ., privileged: true}}}"
    (said,) = warnings_of(tmp_path, text)
    assert "`privileged` of `build` has no effect: the builder runs no privileged steps" in said


def test_of_several_platforms_the_first_is_built_and_that_is_said(tmp_path: Path) -> None:
    text = "services: {web: {build: {context: ., platforms: [linux/amd64, linux/arm64]}}}"
    found = loaded(tmp_path, text)
    assert found.builds["web"].platforms == ("linux/amd64",)
    assert "it is built only for linux/amd64" in str(found.warnings)


def test_a_secret_of_the_cluster_is_not_there_for_a_build(tmp_path: Path) -> None:
    text = "services: {web: {build: {context: ., secrets: [s]}}}\nsecrets: {s: {external: true}}\n"
    found = loaded(tmp_path, text)
    assert found.builds["web"].secrets == ()
    assert "the secret 's' is not on this machine: a build cannot read it" in str(found.warnings)
