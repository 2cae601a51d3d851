#!/usr/bin/env bash
# side_by_side.sh FIRST SECOND: run two shell commands at the same time, and fail if either fails.
#
# SECOND runs at a lower priority, in the CPU time that FIRST leaves. Its output is printed last.
set -uo pipefail

output=$(mktemp)
# With job control, SECOND gets a process group that can be stopped as a whole.
set -m
nice -n 5 bash -c "$2" >"$output" 2>&1 </dev/null &
second=$!
set +m
trap 'kill -INT -- -"$second" 2>/dev/null; rm -f "$output"' EXIT
trap 'exit 130' INT

failed=()
bash -c "$1" || failed+=("$1")
wait "$second" || failed+=("$2")
cat "$output"
((${#failed[@]} == 0)) || { printf 'failed: %s\n' "${failed[@]}" >&2; exit 1; }
