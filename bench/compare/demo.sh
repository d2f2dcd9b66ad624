#!/usr/bin/env bash
# Checks that `paxbench compare` is sensitive enough on this machine under its current load. Three bad builds must each
# be reported as a regression (exit 4): one uses 10% more CPU time, one fails 1% of its operations, and one cannot keep
# up with the load. A build that is compared with itself TIMES times must pass every time (exit 0).
# usage: bench/compare/demo.sh [TIMES] [FLAGS of compare...]      or: make compare-demo TIMES=10
set -euo pipefail
cd "$(dirname "$0")/../.."
times=${1:-10}
shift || true
flags=("$@")
dir=$(mktemp -d ./compare-demo.XXXXXX)
trap 'rm -rf "$dir"' EXIT

plant=$(go list ./internal/plant).preset
build() { go build -tags planted -ldflags "-X '$plant=$2'" -o "$dir/$1" ./cmd/paxbench; }
build same ''
cp "$dir/same" "$dir/base"
build slower 'slow apply'
build failing 'fail one percent'
build throttled 'throttled apply'

one() { # arguments: binary name, expected exit code, more flags
	local name=$1 want=$2 code=0 start=$SECONDS
	shift 2
	"$dir/base" compare --binary-a "$dir/base" --binary-b "$dir/$name" --data-dir "$dir/data" -q -v "${flags[@]}" "$@" \
		>"$dir/report" || code=$?
	printf '%-9s exit %d, wanted %d  %4d s  load %s  %s\n' "$name" "$code" "$want" $((SECONDS - start)) \
		"$(cut -d' ' -f1 /proc/loadavg)" "$(summary <"$dir/report")"
	[ "$code" = "$want" ] && return
	[ "$code" != 130 ] || exit 130 # interrupted
	wrong=$((wrong + 1))
	cat "$dir/report"
}

summary() { # prints the first reason for the verdict, or else how sensitive the comparison was
	awk '/^VERDICT/ { getline; sub(/^ +/, ""); reason = $0 }
		/pairs, interleaved/ { pairs = $2 }
		/^TIMES/ { times = 1 }
		times && /^  cpu \(gate\)/ { cpu = pairs " pairs: cpu B/A " $7 ", " $8 " to " $10 ", detects " $13 }
		END { print reason ? reason : cpu }'
}

wrong=0
one slower 4
one failing 4
one throttled 4 --rate 100000 # it applies at most 40,000 commands per second
for _ in $(seq "$times"); do
	one same 0
done
echo "$((times + 3 - wrong)) of $((times + 3)) comparisons gave the expected result"
[ "$wrong" = 0 ]
