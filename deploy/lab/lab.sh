#!/bin/sh
# The lab on this machine: `lab.sh up | down | base | wheels | image`. See docker-compose.yml.
#
# BASE is the base image. The default is python:3.15-slim. If that cannot be pulled and debootstrap is
# installed, the script creates a base from Debian packages and the Python of this machine.
# PIP_FLAGS, such as `--index-url URL`, is for pip in the image. It downloads packages only if those of
# this machine do not fit the Python of the image.
set -eu
cd "$(dirname "$0")/../.."
image=${ORB_LAB_IMAGE:-orb:lab}
made=orb-lab-base:3.15
venv=${VENV:-.venv}

say() { echo "lab: $*"; }

compose() {
  if docker compose version >/dev/null 2>&1; then
    docker compose --project-name orb-lab "$@"
  else
    docker-compose --project-name orb-lab "$@"
  fi
}

base() {
  if [ -n "${BASE:-}" ]; then return; fi
  BASE=python:3.15-slim
  if docker image inspect "$BASE" >/dev/null 2>&1 || docker pull --quiet "$BASE" >/dev/null 2>&1; then
    return
  fi
  BASE=$made
  if docker image inspect "$BASE" >/dev/null 2>&1; then return; fi
  command -v debootstrap >/dev/null || {
    echo "python:3.15-slim cannot be pulled. Name another base with BASE=…, or install debootstrap." >&2
    exit 1
  }
  python=$("$venv/bin/python" -c 'import os, sys; print(os.path.realpath(sys.base_prefix))')
  case "$python" in / | /usr)
    echo "python:3.15-slim cannot be pulled, and the Python of the system cannot be copied. Name another base with BASE=…" >&2
    exit 1
    ;;
  esac
  say "no registry answers: creating $made from Debian packages (a minute) …"
  root=$(mktemp -d)
  debootstrap --variant=minbase \
    --include=ca-certificates,conntrack,docker.io,haproxy,iptables,iproute2,nftables,procps,tini,wireguard-go,wireguard-tools \
    bookworm "$root" >/dev/null
  rm -rf "$root"/var/cache/apt/* "$root"/var/lib/apt/lists/*
  mkdir -p "$root$python"
  cp -a "$python/." "$root$python"
  [ "$python" = /usr/local ] || ln -s "$python/bin/python3" "$root/usr/local/bin/"
  chmod 755 "$root"
  tar -C "$root" -c . | docker import - "$made" >/dev/null
  rm -rf "$root"
}

wheels() {
  say "collecting the packages …"
  rm -rf build/wheels
  "$venv/bin/pip" wheel --quiet --disable-pip-version-check --wheel-dir build/wheels '.[all]' 'hatchling>=1.33' 'editables'
}

build_with() {
  docker build --quiet --file deploy/Dockerfile --build-arg "BASE=$BASE" \
    --build-arg "PIP_FLAGS=$1" --tag "$image" . >/dev/null
}

build() {
  base
  wheels
  say "building $image on $BASE …"
  # The packages are for the Python of this machine, and the image may have another one.
  if ! build_with --no-index 2>/dev/null; then
    say "the collected packages are not enough: building again with downloads …"
    build_with "${PIP_FLAGS:-}"
  fi
  BASE='' sh deploy/example-image.sh # its base is busybox: Debian has no `httpd`
  mkdir -p build/lab
  docker save --output build/lab/example.tar orb-example:1
}

context() {
  # Certificates and a context for orbctl on this machine.
  container=$(compose ps -q s1)
  mkdir -p build/lab
  rm -rf build/lab/certs
  docker cp "$container:/certs" build/lab/certs
  net=${ORB_LAB_NET:-10.177.177}
  "$venv/bin/orbctl" init --cluster lab --server "s1=$net.11" --server "s2=$net.12" \
    --server "s3=$net.13" build/lab/certs >/dev/null
}

case "${1:-up}" in
  up)
    build
    say "starting three servers and three nodes …"
    compose up --detach
    context
    say "ready when \`$venv/bin/orbctl --context lab status\` shows three nodes"
    ;;
  down)
    compose down --volumes --timeout 15
    rm -rf build/lab
    ;;
  base) base && say "the base is $BASE" ;;
  wheels) wheels ;;
  image) build ;;
  *) echo "usage: lab.sh up | down | base | wheels | image" >&2; exit 2 ;;
esac
