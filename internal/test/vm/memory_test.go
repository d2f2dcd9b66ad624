//go:build vm && linux

package vm

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testrelease"
)

const (
	// memoryLimit is what docs/operate/sizing.md asks for with a state of 8 MiB.
	memoryLimit = "272M"
	slowReaders = 200
	// unboundedRelease let the socket buffers of slow readers grow beyond its memory budget.
	unboundedRelease = "a479e057"
)

// The unit's sandbox could hide the cgroup's limit from the node, and the kernel would then kill it without a warning.
// This test fills the store. The node must warn, later refuse, and then still serve reads and deletions.
func TestUnitRefusesBeforeMemoryLimit(t *testing.T) {
	s := startService(t, program)
	const size = 512 << 10
	var acked, ackedAtWarning int
	for {
		status := call[int](s.guest, "Put", Write{fmt.Sprintf("fill-%d.", acked), size})
		if status == http.StatusInsufficientStorage {
			break
		}
		if status != http.StatusOK {
			t.Fatalf("write %d has status %d:\n%s", acked, status, s.journal())
		}
		acked++
		if acked%16 != 0 {
			continue // the checks below cost more than a write
		}
		s.checkNeverRestarted()
		if ackedAtWarning == 0 && strings.Contains(s.journal(), "is running short of memory") {
			ackedAtWarning = acked
		}
	}
	t.Logf("with MemoryMax=%s, the node warns by %d MiB of values, and refuses at %d MiB",
		memoryLimit, ackedAtWarning*size>>20, acked*size>>20)
	if ackedAtWarning == 0 || ackedAtWarning == acked {
		t.Fatalf("the node refused writes without an earlier warning:\n%s", s.journal())
	}
	if sizes := call[map[string]int](s.guest, "Scan", "fill-0."); sizes["fill-0."] != size {
		t.Fatalf("the full node reads %v", sizes)
	}
	s.run("paxbench kv delete fill-0. --cluster-id 7 --targets 127.0.0.1:7001")
	s.checkNeverRestarted()
}

// Under cgroup v2, socket buffers count towards the memory limit, though the node's heap does not show them. This test
// lets many watchers stop reading. The node must stay alive and keep taking writes.
func TestUnitSurvivesSlowReaders(t *testing.T) {
	t.Run("current", func(t *testing.T) {
		s := startService(t, program)
		if reading := s.stallReaders(); reading != slowReaders {
			t.Fatalf("only %d of %d watchers got their data:\n%s", reading, slowReaders, s.journal())
		}
		s.checkNeverRestarted()
	})
	t.Run("control", func(t *testing.T) {
		s := startService(t, testrelease.Build(t, unboundedRelease))
		s.stallReaders()
		if s.oomKills() == 0 {
			t.Fatalf("the kernel did not kill release %s, so this test would miss its fault", unboundedRelease)
		}
	})
}

// A service is a cluster of one node, which runs under the shipped unit with a memory limit.
type service struct{ *guest }

func startService(t *testing.T, paxbench string) service {
	s := service{boot(t, guestConfig{programs: programImage(t, paxbench), systemd: true})}
	// At its limit, a node whose code can be evicted thrashes for minutes before the kernel kills it. A tmpfs prevents that.
	s.run(`mount -t tmpfs program /mnt
		cp /usr/local/bin/paxbench /mnt
		mount --bind /mnt/paxbench /usr/local/bin/paxbench`)
	s.run(`[ $(stat -f -c %T /sys/fs/cgroup) = cgroup2fs ]
		install -m 644 /usr/local/bin/paxbench.service /etc/systemd/system
		mkdir /etc/paxbench
		printf 'PAXBENCH_%s\n' NODE=1 CLUSTER_ID=7 PEERS=1=127.0.0.1:7001 START=alone KV_HTTP=127.0.0.1:8001 \
			>/etc/paxbench/node.env
		systemctl set-property paxbench MemoryMax=` + memoryLimit + `
		systemctl start paxbench`)
	if err := s.put(Write{"started", 1}); err != nil {
		t.Fatalf("%v\n%s", err, s.journal())
	}
	return s
}

func (s service) journal() string { return s.run("journalctl -u paxbench -o cat") }

// counter returns a field of a file of the cgroup file system.
func (s service) counter(file, field string) int {
	s.t.Helper()
	n, err := strconv.Atoi(s.run(fmt.Sprintf("sed -n 's/^%s //p' /sys/fs/cgroup/%s", field, file)))
	check(s.t, err)
	return n
}

// oomKills asks the slice, because the service gets a new cgroup with each restart.
func (s service) oomKills() int { return s.counter("system.slice/memory.events", "oom_kill") }

func (s service) checkNeverRestarted() {
	s.t.Helper()
	state := s.run("systemctl show paxbench -p NRestarts -p SubState | sort | xargs")
	if state != "NRestarts=0 SubState=running" || s.oomKills() > 0 {
		s.t.Fatalf("the service has %s after %d OOM kills:\n%s", state, s.oomKills(), s.journal())
	}
}

// stallReaders stores 8 MB, adds slow watchers of them, and writes in between. It returns how many watchers got their data.
// It stops early if the kernel kills the node.
func (s service) stallReaders() (reading int) {
	s.t.Helper()
	// The watchers would normally use the buffers of other machines. The first line gives TCP the memory that it has
	// with 16 GiB, so that the kernel does not shrink all buffers. The second keeps the watchers' share small.
	s.run(`echo 190000 250000 380000 >/proc/sys/net/ipv4/tcp_mem
		echo 4096 131072 1048576 >/proc/sys/net/ipv4/tcp_rmem`)
	for i := range 80 {
		check(s.t, s.put(Write{fmt.Sprint("watched-", i), 100_000}))
	}
	var started, peak int
	for started < slowReaders && s.oomKills() == 0 {
		for range 10 {
			started++
			if call[bool](s.guest, "Stall", "watched-") {
				reading++
			}
		}
		peak = max(peak, s.counter("system.slice/memory.stat", "sock"))
		check(s.t, s.put(Write{"progress", started}))
	}
	s.t.Logf("%d of %d watchers got data; up to %d MiB of socket buffers; %d OOM kills",
		reading, started, peak>>20, s.oomKills())
	return reading
}
