#!/bin/sh
# Runs the tests with real processes and containers. Root runs several at once, each worker in a
# machine of its own (machine.sh), so that no test disturbs another, and those that fail once more
# without others beside them. Elsewhere all run one by one.
# Usage: integration.sh PYTHON [PYTEST-OPTIONS]; $MACHINES is the number of workers.
set -eu
cd "$(dirname "$0")/.."
python=$1
shift

ORB_MACHINES=$(mktemp -d)
export ORB_MACHINES
# The engine starts a copy of its program for each container, which need not collect garbage.
export GOGC=400
bookshop=
trap '[ -z "$bookshop" ] || kill "$bookshop" 2>/dev/null || true; rm -rf "$ORB_MACHINES"' EXIT

has_engine() { docker version >/dev/null 2>&1; }

if has_engine; then
  sh deploy/example-image.sh
fi
# Only files with such tests are read, as each worker reads them all.
files=$(grep -rlE 'pytest\.mark\.(slow|docker)' tests --include='test_*.py' | sort)
run() {
  # shellcheck disable=SC2086 # one argument per file
  "$python" -m pytest -q -rs -m '(slow or docker) and not soak' \
    -o "cache_dir=$ORB_MACHINES/cache" "$@" $files
}

if ! why=$(sh tests/machine.sh true 2>&1); then
  echo "The tests run one by one, as this user cannot start separate machines: $why"
  run "$@"
  exit
fi

if has_engine; then
  docker save --output "$ORB_MACHINES/images.tar" orb-example:1
  # The machines reach no registry. The test of the book shop waits for this archive meanwhile.
  # Where it cannot be made, the file is empty, and the test says why.
  export ORB_BOOKSHOP_IMAGES="$ORB_MACHINES/bookshop.tar"
  case "$*" in *soak*)
    {
      { sh deploy/bookshop-images.sh && docker save --output "$ORB_MACHINES/partial.tar" \
        bookshop-db:1 bookshop-redis:1 bookshop-proxy:1 bookshop-app:1; } ||
        : >"$ORB_MACHINES/partial.tar"
      mv "$ORB_MACHINES/partial.tar" "$ORB_BOOKSHOP_IMAGES"
    } &
    bookshop=$! ;;
  esac
fi
# The workers read the tests while their engines start; tests/conftest.py then waits for this file.
export ORB_ENGINE_READY=/run/orb-engine-ready
worker="popen//python=sh tests/machine.sh $python"
status=0
run --tx "${MACHINES:-6}*$worker" --dist load --maxschedchunk 1 "$@" || status=$?
if [ "$status" = 1 ]; then  # tests failed; anything else is an error of the run
  echo "Failed tests run once more, one by one: what passes now depends on the load of this machine"
  run --tx "1*$worker" --dist load --last-failed "$@"
  exit
fi
exit "$status"
