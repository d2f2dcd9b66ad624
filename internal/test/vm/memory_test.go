//go:build vm && linux

package vm

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

const (
	// memoryLimit is what docs/operate/sizing.md asks for with a state of 8 MiB.
	memoryLimit = "272M"
	slowReaders = 200
	// slowReaderBytesMax bounds the kernel's buffers for one slow reader. Without budget.LimitUnsent, they take over 500 KiB.
	slowReaderBytesMax = 100 << 10
	// unboundedRelease let the socket buffers of slow readers and of waiting uploads grow beyond its memory budget.
	unboundedRelease = "a479e057"
)

// The unit's sandbox could hide the cgroup's limit from the node, and the kernel would then kill it without a warning.
// This test fills the store. The node must warn, later refuse, and then still serve reads and deletions. After a crash,
// the unit must start it again within the same limit.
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

	s.run("systemctl kill -s KILL paxbench")
	last := fmt.Sprintf("fill-%d.", acked-1)
	if sizes := call[map[string]int](s.guest, "Scan", last); sizes[last] != size || s.oomKills() > 0 {
		t.Fatalf("after a crash and %d OOM kills, the node reads %v:\n%s", s.oomKills(), sizes, s.journal())
	}
}

// Under cgroup v2, socket buffers count towards the memory limit, though the node's heap does not show them. This test
// lets many watchers stop reading. The node must stay alive and keep taking writes.
func TestUnitSurvivesSlowReaders(t *testing.T) {
	t.Run("current", func(t *testing.T) {
		s := startService(t, program)
		reading, socketBytes := s.stallReaders()
		if reading != slowReaders {
			t.Fatalf("only %d of %d watchers got their data:\n%s", reading, slowReaders, s.journal())
		}
		s.checkNeverRestarted()
		if socketBytes > slowReaders*slowReaderBytesMax {
			t.Errorf("the kernel holds %d KiB for each watcher", socketBytes/slowReaders>>10)
		}
	})
	t.Run("control", func(t *testing.T) {
		s := startService(t, testutil.BuildRelease(t, unboundedRelease))
		s.stallReaders()
		s.checkControlKilled()
	})
}

// An upload that waits for the node's memory fills its socket's buffer, which earlier uploads have enlarged. This test lets
// many clients write large values at once. The node must stay alive, answer every request, and take most writes.
func TestUnitSurvivesUploads(t *testing.T) {
	burst := Burst{Write: Write{"uploaded", 1_000_000}, Clients: 250, Rounds: 2}
	upload := func(s service) map[int]int {
		s.raiseTCPMemory()
		s.run("echo 4096 16384 65536 >/proc/sys/net/ipv4/tcp_wmem") // keeps the clients' share small
		statuses := call[map[int]int](s.guest, "PutAll", burst)
		s.t.Logf("requests by status: %v; %d OOM kills", statuses, s.oomKills())
		return statuses
	}
	t.Run("current", func(t *testing.T) {
		s := startService(t, program)
		statuses := upload(s)
		s.checkNeverRestarted()
		if statuses[http.StatusOK] <= burst.Clients*burst.Rounds/2 || statuses[0] > 0 {
			t.Errorf("too many requests failed:\n%s", s.journal())
		}
	})
	t.Run("control", func(t *testing.T) {
		s := startService(t, testutil.BuildRelease(t, unboundedRelease))
		upload(s)
		s.checkControlKilled()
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
		getent group paxbench-tls || echo paxbench-tls:x:777: >>/etc/group
		printf 'PAXBENCH_%s\n' NODE=1 CLUSTER_ID=7 PEERS=1=127.0.0.1:7001 START=alone KV_HTTP=127.0.0.1:8001 \
			TLS= LISTEN=127.0.0.1:7001 >/etc/paxbench/node.env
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

func (s service) checkControlKilled() {
	s.t.Helper()
	if s.oomKills() == 0 {
		s.t.Fatalf("the kernel did not kill release %s, so this test would miss its fault", unboundedRelease)
	}
}

// raiseTCPMemory sets tcp_mem as on a machine with 16 GiB, so that the kernel does not shrink all buffers. The clients
// would normally use the buffers of other machines.
func (s service) raiseTCPMemory() { s.run("echo 190000 250000 380000 >/proc/sys/net/ipv4/tcp_mem") }

// stallReaders stores 8 MB, adds slow watchers of them, and writes in between. It returns how many watchers got their data,
// and the peak of the node's socket buffers. It stops early if the kernel kills the node.
func (s service) stallReaders() (reading, socketBytes int) {
	s.t.Helper()
	s.raiseTCPMemory()
	s.run("echo 4096 131072 1048576 >/proc/sys/net/ipv4/tcp_rmem") // keeps the watchers' share small
	for i := range 80 {
		check(s.t, s.put(Write{fmt.Sprint("watched-", i), 100_000}))
	}
	var started int
	for started < slowReaders && s.oomKills() == 0 {
		for range 10 {
			started++
			if call[bool](s.guest, "Stall", "watched-") {
				reading++
			}
		}
		socketBytes = max(socketBytes, s.counter("system.slice/memory.stat", "sock"))
		check(s.t, s.put(Write{"progress", started}))
	}
	s.t.Logf("%d of %d watchers got data; up to %d MiB of socket buffers; %d OOM kills",
		reading, started, socketBytes>>20, s.oomKills())
	return reading, socketBytes
}
