#!/bin/sh
# Runs a command, and meanwhile another one in the processor time that it leaves unused. The output
# of that one comes last. Both must succeed.
# Usage: meanwhile.sh 'BACKGROUND COMMAND' COMMAND [ARGUMENTS]
set -eu
lowest="chrt --idle 0"
$lowest true 2>/dev/null || lowest="nice -n 19"
output=$(mktemp)
$lowest sh -c "exec $1" >"$output" 2>&1 &
background=$!
trap '[ -z "$background" ] || kill "$background" 2>/dev/null || true; rm -f "$output"' EXIT
trap 'exit 130' HUP INT TERM
shift

"$@"
echo "Waiting for the tests in the background …"
status=0
wait "$background" || status=$?
background=
cat "$output"
exit "$status"
