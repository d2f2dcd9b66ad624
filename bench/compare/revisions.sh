#!/usr/bin/env bash
# Compares the working tree with another revision on this machine. It builds both, compares their exact counts, and then
# times them in interleaved runs. It returns the exit code of `paxbench compare`, where 4 means a regression.
# usage: bench/compare/revisions.sh BASE [FLAGS of compare...]      or: make compare BASE=main
set -euo pipefail
cd "$(dirname "$0")/../.."
base=${1:-}
[ -n "$base" ] || { echo "give a revision to compare with, as in: make compare BASE=main" >&2; exit 2; }
shift
commit=$(git rev-parse --verify --quiet "$base^{commit}") || { echo "there is no revision $base" >&2; exit 2; }

remove() {
  git worktree remove --force "$1/tree" 2>/dev/null || true
  rm -rf "$1"
}

# A running comparison and its child process hold a lock on the file "running". The kernel releases the lock when they
# exit, so a directory with an unlocked file was left behind by a killed comparison.
left=()
for old in ./compare.??????; do
  if [ -f "$old/running" ] && flock -n "$old/running" true; then left+=("$old"); fi
done
if [ ${#left[@]} -gt 0 ]; then
  echo "killed comparisons have left $(du -shc "${left[@]}" | tail -n 1 | cut -f 1): ${left[*]}" >&2
  answer=
  if [ -t 0 ] && [ -t 2 ]; then read -r -t 10 -p "Remove it? [y/N] (the comparison starts in 10 seconds) " answer || echo >&2; fi
  case $answer in
    y | Y | yes) for old in "${left[@]}"; do remove "$old"; done ;;
    *) echo "To remove it: rm -r ${left[*]}; git worktree prune" >&2 ;;
  esac
fi

dir=$(mktemp -d ./compare.XXXXXX)
trap 'remove "$dir"' EXIT
exec 9>"$dir/running"
flock 9

git worktree add --quiet --detach "$dir/tree" "$commit"
(cd "$dir/tree" && go build -o ../base ./cmd/paxbench)
go build -o "$dir/head" ./cmd/paxbench
# On a signal, wait for the comparison to stop and print its report before removing its directory.
trap : INT HUP
trap 'kill -TERM $pid' TERM
"$dir/head" compare --binary-a "$dir/base" --name-a "base, $base ($(git rev-parse --short "$commit"))" \
  --binary-b "$dir/head" --name-b "head, $(git describe --always --dirty=' with changes')" --data-dir "$dir/data" "$@" &
pid=$!
while code=0; wait "$pid" || code=$?; kill -0 "$pid" 2>/dev/null; do :; done
exit "$code"
