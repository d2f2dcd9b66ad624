package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// inLab runs a shell script beside the hosts of bench/lab.sh, and checks that its output matches every pattern. In the
// script, 'run' starts a short run on three hosts, and 'clean' waits until nothing of it is left anywhere.
func inLab(t *testing.T, script string, patterns ...string) {
	t.Helper()
	if out, err := exec.Command("sh", "-c", "PATH=$PATH:/usr/sbin:/sbin; "+
		"test -w /dev/loop-control && command -v mkfs.ext4 && unshare -n nft add table inet t").CombinedOutput(); err != nil {
		t.Skipf("needs root, loop devices and nftables: %v: %s", err, out)
	}
	t.Parallel()
	lab, err := filepath.Abs("../../bench/lab.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(lab, "sh", "-c", `
		run() { exec "$0" run --hosts h1,h2,h3 --rate 500 --keys 100 --warmup 100ms --no-probe "$@"; }
		left() {
			ls -A . | grep -v '^log$'
			find "$LAB_DISK" -mindepth 2
			grep -s "^.* /var/tmp/paxbench" /proc/[0-9]*/mountinfo
			for h in h1 h2 h3 l1 l2; do
				ip netns exec $h nft list ruleset
				for p in $(ip netns pids $h); do grep -shvxE 'sshd.*|unshare' /proc/$p/comm; done
			done
		}
		clean() {
			for _ in $(seq 200); do [ -z "$(left)" ] && echo nothing is left && return; sleep 0.1; done
			left
		}
		await() { until grep -qs "$1" log; do kill -0 $! || exit; sleep 0.02; done; }
		`+script, program)
	cmd.Dir, cmd.Env = t.TempDir(), append(plainEnv(os.Environ()), "NO_COLOR=1")
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 77 {
		t.Skipf("%s", out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).Match(out) {
			t.Fatalf("no %q (%v) in:\n%s", pattern, err, out)
		}
	}
}

// TestHostsSurviveFaults checks that a run over ssh, with two load hosts, keeps every write through a partition and a
// power loss. The power loss must show as an outage of at least its own length.
func TestHostsSurviveFaults(t *testing.T) {
	testutil.Long(t)
	inLab(t, `(run --load-hosts l1,l2 --duration 3s --fault partition:leader@100ms+500ms --fault power-loss@1200ms+300ms)
		rm -rf paxbench-data # a busy machine makes the run invalid, which keeps the logs
		clean`,
		`SAFETY +ok`, `l2 +load`, `power-loss all \(node 1, 2, 3\)( +[\d.]+ m?s){2} +([3-9]\d\d ms|[\d.]+ s|never)`,
		"nothing is left")
}

// TestPowerLossTearsLargeWrites checks that a cluster comes back by itself when its nodes lose power within a write.
func TestPowerLossTearsLargeWrites(t *testing.T) {
	testutil.Long(t)
	inLab(t, `(run --duration 2s --value-size 16KiB --fault power-loss@500ms+100ms)`, `SAFETY +ok`, `torn writes`)
}

// TestPowerLossFindsMissingFsync checks that the power loss is real: without fsync, it must lose acknowledged writes.
func TestPowerLossFindsMissingFsync(t *testing.T) {
	testutil.Long(t)
	inLab(t, `(run --duration 1500ms --fsync never --fault power-loss@500ms+100ms)`, `SAFETY +VIOLATED.* lost`)
}

// TestHostsAfterKill checks that kill -9 of a run with a frozen disk leaves nothing, and that a run which loses a host
// reports that and still audits the other nodes.
func TestHostsAfterKill(t *testing.T) {
	testutil.Long(t)
	inLab(t, `(run --duration 60s --fault stall-disk@100ms+50s) >log 2>&1 &
		await injected; kill -9 $!; clean; rm log
		(run --duration 60s) >log 2>&1 &
		await ops/s; ssh h2 kill -9 -1; wait $!; echo "exit $?"; cat log`,
		"nothing is left", "exit 6", `host h2 was lost`, `SAFETY +ok.* 2 of 3 replicas`)
}

// TestAbortWhileFrozen checks that a run thaws a stalled disk when another node's exit aborts it. Otherwise it would
// wait forever for a process that cannot die.
func TestAbortWhileFrozen(t *testing.T) {
	testutil.Long(t)
	inLab(t, `(run --duration 60s --fault stall-disk:node1@100ms+50s) >log 2>&1 &
		await injected; sleep 0.2
		for p in $(ip netns pids h2); do grep -qs with-parent /proc/$p/cmdline && kill -9 $p; done
		wait $!; echo "exit $?"; cat log; rm -rf paxbench-data; clean`,
		"exit 1", "node 2 on h2 exited unexpectedly", "nothing is left")
}
