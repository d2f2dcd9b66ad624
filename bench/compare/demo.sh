#!/usr/bin/env bash
# Checks that `paxbench compare` is sensitive enough on this machine under its current load. A build that uses 10% more
# CPU time in Apply must be reported as a regression (exit 4), and a build compared with itself must not (exit 0).
# Both comparisons run TIMES times and must give the expected result every time.
# usage: bench/compare/demo.sh [TIMES] [FLAGS of compare...]      or: make compare-demo TIMES=10
set -euo pipefail
cd "$(dirname "$0")/../.."
times=${1:-10}
shift || true
dir=$(mktemp -d ./compare-demo.XXXXXX)
trap 'rm -rf "$dir"' EXIT

plant=$(go list ./wire/plant).preset
go build -tags planted -o "$dir/same" ./cmd/paxbench
cp "$dir/same" "$dir/base"
go build -tags planted -ldflags "-X '$plant=slow apply'" -o "$dir/slow" ./cmd/paxbench

one() { # arguments: binary name, expected exit code, repetition number
	local code=0 start=$SECONDS
	"$dir/base" compare --binary-a "$dir/base" --binary-b "$dir/$1" --data-dir "$dir/data" -q "${flags[@]}" >"$dir/report" || code=$?
	printf '%-4s against base %2d of %d: exit %d, wanted %d  %4d s  load %s  %s\n' "$1" "$3" "$times" "$code" "$2" $((SECONDS - start)) "$(cut -d' ' -f1 /proc/loadavg)" \
		"$(awk '/pairs, interleaved/ { n = $1 " pairs" } /^  cpu \(gate\)/ { print n ": cpu B/A " $7 ", " $8 " to " $10 ", detects " $13 }' "$dir/report")"
	[ "$code" = "$2" ] && return
	[ "$code" != 130 ] || exit 130 # interrupted
	wrong=$((wrong + 1))
	cat "$dir/report"
}

flags=("$@")
wrong=0
for i in $(seq "$times"); do
	one slow 4 "$i"
	one same 0 "$i"
done
echo "$((2 * times - wrong)) of $((2 * times)) comparisons gave the expected result"
[ "$wrong" = 0 ]
