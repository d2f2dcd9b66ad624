package monkey

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// lockArgs returns a command that takes the lock "l", and writes its token to a file when it begins and ends to use it.
func (s *site) lockArgs(flags ...string) []string {
	const hold = `echo +$LOCK_TOKEN >>resource; sleep 0.01; echo -$LOCK_TOKEN >>resource`
	return append(s.at(s.nodes, append([]string{"kv", "lock", "l"}, flags...)...), "--", "sh", "-c", hold)
}

// checkHolders checks that the commands of lockArgs have not overlapped and had rising tokens. It returns their number.
func (s *site) checkHolders() int {
	resource, err := os.ReadFile(s.path("resource"))
	s.must(err)
	holder := 0
	for line := range strings.Lines(string(resource)) {
		var token int
		fmt.Sscan(line, &token)
		if token <= holder && token != -holder {
			s.t.Errorf("the resource got %+d from a holder after token %d", token, holder)
		}
		holder = max(holder, token)
	}
	return strings.Count(string(resource), "+")
}

// awaitStoreLevel waits until the store of the lock "l" has a level, which decides whether it queues the waiters.
func (s *site) awaitStoreLevel(level uint64) {
	ctx := s.t.Context()
	if !s.eventually(func() bool {
		c, err := client.Dial(ctx, client.Config{Cluster: 7, Addrs: addrs(s.nodes), Group: kv.GroupOf([]byte("l"), s.groups)})
		if err != nil {
			return false
		}
		defer c.Close()
		p, err := c.Query(ctx, kv.AppendQueryStats(nil), wire.QueryLinearizable)
		stats, _ := kv.DecodeStats(p)
		return err == nil && stats.Level == level
	}) {
		s.t.Fatalf("the store does not reach level %d", level)
	}
}

// Holders of the last release and of this build compete for a lock while the cluster is upgraded.
// They must exclude each other, and each build must get the lock at each level.
func TestMixedLockHoldersAtLength(t *testing.T) {
	testutil.Long(t)
	binaries := []string{testutil.BuildRelease(t, testutil.Last), program}
	levels := []uint64{feature.Lowest, feature.Highest}
	s := newSite(t, builds{tested: program})
	defer func() {
		if s.close(); s.failure != nil {
			t.Error(s.failure.what)
		}
	}()
	s.stores = []string{"memory", "disk"}
	for id := range 3 {
		s.newNode(id+1, "--start", "auto")
	}
	var served [2]aligned.Int64
	var done atomic.Bool
	var workers sync.WaitGroup
	stop := func() {
		done.Store(true)
		workers.Wait()
	}
	defer stop()
	args := s.lockArgs()
	for i := range 3 * len(binaries) {
		workers.Go(func() {
			for !done.Load() {
				if p := s.spawn(binaries[i%2], args...); p.exitsWithin(patient) && p.code() == 0 {
					served[i%2].Add(1)
				}
			}
		})
	}
	for i, binary := range binaries {
		for _, n := range s.nodes {
			s.stop(syscall.SIGTERM, n)
			n.binary = binary
			n.peers = s.nodes
			s.start(n)
		}
		s.awaitStoreLevel(levels[i])
		for build := range served {
			served[build].Store(0)
		}
		for n := range int64(20) {
			if !s.eventually(func() bool { return min(served[0].Load(), served[1].Load()) > n }) {
				t.Error("a build does not get the lock")
				break
			}
		}
		t.Logf("level %d: the last release held the lock %d times, this build %d times", levels[i], served[0].Load(),
			served[1].Load())
	}
	stop()
	t.Logf("%d acquisitions", s.checkHolders())
}
