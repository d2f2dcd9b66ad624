# images.sh NAME OLD builds four images from this machine's files, so that TestCompose needs no registry. It runs in the
# root of the repository, and keeps its files in $TMPDIR.
#   NAME:go    stands in for golang, and has the modules that the command needs
#   NAME:base  stands in for distroless/static: a user without privileges, and no shell
#   NAME:old   has the program OLD, laid out as in the Dockerfile
#   NAME:broken  is the same, but exits at once
set -euo pipefail
name=$1 old=$2 go=$TMPDIR/go base=$TMPDIR/base

# libraries ROOT PROGRAM copies the shared libraries of PROGRAM.
libraries() { { ldd "$2" || true; } | { grep -o '/[^ ]*' || true; } | xargs -r cp -L --parents -t "$1"; }

mkdir -p "$go"/{bin,usr/local} "$base"/etc "$TMPDIR"/old/{data,usr/local/bin}
mkdir -m 1777 "$go/tmp" "$base/tmp"
for program in sh mkdir git; do
	cp -L "$(type -P $program)" "$go/bin"
	libraries "$go" "$go/bin/$program"
done
export CGO_ENABLED=0
go list -deps ./cmd/paxbench >/dev/null
GOPROXY=file://$(go env GOMODCACHE)/cache/download GOMODCACHE=$go/go/pkg/mod go list -modcacherw -deps ./cmd/paxbench >/dev/null 2>&1
tar -c --exclude=testdata --exclude='*_test.go' -C "$go" . -C "$(go env GOROOT)" --transform 's,^[a-zA-Z],usr/local/go/&,' \
	VERSION go.env bin pkg src |
	docker import -c 'ENV PATH=/bin:/usr/local/go/bin HOME=/tmp GOPATH=/go GOPROXY=off GOTOOLCHAIN=local' - "$name:go"

echo 'nonroot:x:65532:65532::/:/sbin/nologin' >"$base/etc/passwd"
echo 'nonroot:x:65532:' >"$base/etc/group"
tar -c -C "$base" . | docker import -c 'USER 65532' - "$name:base"

cp "$old" "$TMPDIR/old/usr/local/bin/paxbench"
libraries "$TMPDIR/old" "$old"
tar -c --owner 65532 --group 65532 -C "$TMPDIR/old" . -C "$base" etc tmp |
	docker import -c 'USER 65532' -c 'ENTRYPOINT ["/usr/local/bin/paxbench"]' - "$name:old"
printf '%s\n' "FROM $name:old" 'ENV PAXBENCH_FSYNC=broken' | docker build -q -t "$name:broken" -
