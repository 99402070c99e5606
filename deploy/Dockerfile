# One image for servers, nodes and orbctl. The lab builds it; a server in a container can use it too.
#
#   docker build -f deploy/Dockerfile -t orb:lab .
#
# BASE      a Debian 12 (or newer) image with Python 3.15; `deploy/lab/lab.sh base` makes one
#           without a registry
# PIP_FLAGS `--no-index` takes every package from build/wheels, which `lab.sh wheels` fills
ARG BASE=python:3.15-slim
FROM ${BASE}
RUN python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' \
    || { echo "The base image needs Python 3.15 or newer: name another one with BASE" >&2; exit 1; }
# Since Debian 13, the program `docker` has a package of its own.
RUN set -e; \
    missing=; \
    for program in docker dockerd haproxy tini iptables nft wg wireguard-go conntrack ip mount; do \
      command -v "$program" >/dev/null || missing="$missing $program"; \
    done; \
    if [ -n "$missing" ]; then \
      apt-get update; \
      apt-get install -y --no-install-recommends \
        ca-certificates conntrack docker.io haproxy iptables iproute2 mount nftables procps \
        tini wireguard-go wireguard-tools; \
      command -v docker >/dev/null || apt-get install -y --no-install-recommends docker-cli; \
      rm -rf /var/lib/apt/lists/*; \
    fi
ARG PIP_FLAGS=
COPY . /src
RUN python3 -m venv /opt/orb \
    && /opt/orb/bin/pip install --quiet --disable-pip-version-check ${PIP_FLAGS} \
         --find-links /src/build/wheels '/src[all]' \
    && ln -s /opt/orb/bin/orbctl /opt/orb/bin/orb-server /opt/orb/bin/orb-agent /usr/local/bin/ \
    && install -m 755 /src/deploy/lab/node.sh /usr/local/bin/orb-lab-node \
    && rm -rf /src
ENTRYPOINT ["tini", "-g", "--"]
CMD ["orbctl", "--help"]
