package typed

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

var paxbench string

func TestMain(m *testing.M) { testutil.MainWithBinary(m, &paxbench) }

// Both builds fill a new field too early. movedBank does so in place of the old field, and countingBank in addition.
var (
	movedBank = bank(1, 0, func(s *widerAccount, _ Env) { s.New = s.Sum }, func(s *widerAccount, _ Env, n int) int {
		s.New += n
		return s.New
	})
	countingBank = bank(1, 0, func(*widerAccount, Env) {}, addAndCount)
)

func addAndCount(s *widerAccount, _ Env, n int) int {
	s.New++
	s.Sum += n
	return s.Sum
}

// withOldData runs a test on clusters of the given sizes, in which plainBank has a sum of 5.
func withOldData(t *testing.T, test func(*testing.T, *cluster), sizes ...int) {
	for _, size := range sizes {
		synctest.Test(t, func(t *testing.T) {
			c := newClusterOf(t, size, false, plainBank)
			c.add(5, 5)
			test(t, c)
		})
	}
}

// awaitStatus waits until 'paxbench status' has a finding or a note with the text.
func (c *cluster) awaitStatus(text string) {
	c.t.Helper()
	c.awaitLateStatus(text, 0)
}

// awaitLateStatus is awaitStatus for a text that the nodes may delay.
func (c *cluster) awaitLateStatus(text string, delay time.Duration) {
	c.t.Helper()
	targets := strings.Join(slices.Collect(maps.Values(c.Members)), ",")
	deadline := time.Now().Add(delay + 30*time.Second)
	for {
		out, err := exec.Command(paxbench, "status", "--cluster-id", "1", "--targets", targets).Output()
		if strings.Contains(strings.Join(strings.Fields(string(out)), " "), text) {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("status never said %q. Its last run (%v) printed:\n%s", text, err, out)
		}
	}
}

// A node that is closed under load must leave no command for the next build to execute.
func TestCloseLeavesNothingToReplay(t *testing.T) {
	var executed aligned.Int64
	counted := bank(0, 0, nil, func(s *account, env Env, n int) int {
		executed.Add(1)
		return addToSum(s, env, n)
	})
	c := newClusterOf(t, 1, true, counted)
	for range 5 {
		var load sync.WaitGroup
		g := c.group(1)
		for range 16 {
			load.Go(func() {
				for errOf(addCall.Do(t.Context(), g, 1)) == nil {
				}
			})
		}
		enough := executed.Load() + 100
		testcluster.Eventually(t, "the load runs", func() bool { return executed.Load() > enough })
		c.Stop(1)
		load.Wait()
		before := executed.Load()
		check(t, c.deploy(counted, 1))
		check(t, c.group(1).ReadBarrier(t.Context()))
		if replayed := executed.Load() - before; replayed != 0 {
			t.Fatalf("%d commands were replayed", replayed)
		}
	}
	c.add(0, int(executed.Load()))
}

// A wrong replay must not become final, if the peers have shown it to be wrong.
func TestCloseAfterWrongReplay(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		c.crash(1)
		check(t, c.deploy(bank(0, 0, nil, func(*account, Env, int) int { return 0 }), 1))
		check(t, errOf(addCall.Do(t.Context(), c.group(2), 0)))
		c.awaitOutvoted(1)
		check(t, c.deploy(plainBank, 1))
		time.Sleep(11 * time.Second)
		check(t, c.restartAll(countingBank))
		c.awaitVersion(1)
	}, 3)
}

// A replay after a crash must reach the confirmed state, whether the edit changes a result or only the state, and whether
// or not the version is raised. The previous build must still find the data.
func TestEditAfterCrashIsRefused(t *testing.T) {
	for version := range 2 {
		withOldData(t, func(t *testing.T, c *cluster) {
			time.Sleep(8 * time.Second) // the state is confirmed
			c.crashAll()
			edited := bank(version, 0, nil, func(s *account, _ Env, n int) int { return s.Sum + n })
			expectError(t, c.restartAll(edited), "computes another state", "previous build")
			for id, n := range c.Nodes {
				_ = n.Close() // it may have refused the build too
				delete(c.Nodes, id)
			}
			check(t, c.restartAll(plainBank))
			c.add(0, 5)
		}, 1, 3)
	}
}

// Replicas must find a difference in a large state that no result shows, without App.Clone.
func TestLargeStatesAreCompared(t *testing.T) {
	type state struct {
		Bulk []byte
		Odd  int32
	}
	var calls atomic.Int32
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, bank(0, 0, nil, func(s *state, _ Env, n int) int {
			*s = state{make([]byte, 2*recommendedBytes), int32(n) * calls.Add(1)}
			return 0
		}))
		c.add(0, 0)
		check(t, c.restartAll(c.next))
		c.add(1, 0)
		time.Sleep(6 * time.Second)
		if err := errOf(addCall.Do(t.Context(), c.group(1), 0)); !errors.Is(err, engine.ErrDiverged) {
			t.Errorf("three different states take a command: %v", err)
		}
	})
}

// If the crash came before any confirmation, deleting the snapshot that Close has taken must undo it.
func TestUndoWrongReplay(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		c.crashAll()
		check(t, c.restartAll(bank(0, 0, nil, func(*account, Env, int) int { return 0 })))
		c.add(1, 0)
		c.Close()
		for id := range c.Members {
			files, err := filepath.Glob(filepath.Join(c.dirOf(id), "snap", "snap-*"))
			check(t, err)
			check(t, os.Remove(slices.Max(files)))
		}
		check(t, c.restartAll(plainBank))
		c.add(0, 6)
	}, 1, 3)
}

// Close must not report success if the next start has to replay the log.
func TestCloseReportsFailedSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterOf(t, 1, false, bank(0, 0, nil, func(s *url.URL, _ Env, _ int) int {
			s.Host = "a " // which would not load
			return 0
		}))
		c.add(0, 0)
		expectError(t, c.Nodes[1].Close(), "the state was not saved")
		c.log.await(t, `did not stop cleanly" node=1 err="engine: the state was not saved`)
		delete(c.Nodes, 1)
	})
}

// The other nodes must serve while a leader writes its last snapshot.
func TestPeersDoNotWaitForClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, bank(0, 0, nil, func(s *slowValue, _ Env, n int) int {
			s.n = 1
			return 0
		}))
		c.add(0, 0)
		leader := c.group(1).Status().Leader
		began := time.Now()
		go c.Nodes[leader].Close()
		for range 5 {
			time.Sleep(100 * time.Millisecond)
			check(t, errOf(addCall.Do(t.Context(), c.group(leader%3+1), 0)))
		}
		served := time.Since(began)
		c.Stop(leader)
		if closed := time.Since(began); served > time.Second || closed < 2*time.Second {
			t.Errorf("the commands took %v, and Close %v", served, closed)
		}
	})
}

// A command that arrives while all nodes start with a new build must get the new version, even if one node is late.
func TestVersionRisesFirst(t *testing.T) {
	test := func(t *testing.T, c *cluster) {
		ids := nodeIDs[:len(c.Members)]
		quorum := len(ids)/2 + 1
		c.Close()
		check(t, c.openAll(movedBank, ids[:quorum]...))
		g := c.group(1)
		early := make(chan error)
		go func() { early <- errOf(addCall.Do(t.Context(), g, 1)) }()
		time.Sleep(time.Second)
		check(t, c.openAll(movedBank, ids[quorum:]...))
		check(t, <-early)
		c.add(0, 6)
	}
	withOldData(t, test, 1, 3)
	c := newCluster(t, true, plainBank)
	c.add(5, 5)
	test(t, c)
}

// A replay that drops values which no old build confirms must be refused, and the remedy must work.
func TestUnconfirmedReplay(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		c.crashAll()
		for range 2 {
			expectError(t, c.restartAll(movedBank), "widerAccount.New", "start the previous build")
		}
		check(t, c.restartAll(plainBank))
		check(t, c.restartAll(movedBank))
		c.add(1, 6)
	}, 1, 3)
}

// The first write of a rolling upgrade may come while the last old node is down.
func TestWriteWithoutOldBuild(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		check(t, c.deploy(movedBank, 1, 2))
		c.Stop(3)
		check(t, errOf(addCall.Do(t.Context(), c.group(1), 1)))
		expectError(t, c.deploy(movedBank, 3), "start the previous build")
		check(t, c.restartAll(plainBank))
		c.add(0, 6)
	}, 3)
}

// A new counter must be accepted without a migration, and after a confirmation.
func TestCounterKeepsWorking(t *testing.T) {
	unmigratedCounter := bank(1, 0, nil, addAndCount)
	withOldData(t, func(t *testing.T, c *cluster) {
		c.crashAll()
		check(t, c.restartAll(unmigratedCounter))
		c.awaitVersion(1)
	}, 1, 3)
	withOldData(t, func(t *testing.T, c *cluster) {
		for _, id := range nodeIDs {
			c.crash(id)
			check(t, c.deploy(countingBank, id))
		}
		c.awaitVersion(1)
	}, 3)
	withOldData(t, func(t *testing.T, c *cluster) {
		c.hold = true
		c.Close()
		check(t, c.openAll(unmigratedCounter, nodeIDs[:len(c.Members)]...))
		c.add(1, 6)
		c.hold = false
		check(t, c.restartAll(unmigratedCounter))
		c.awaitVersion(1)
	}, 1, 3)
}

// expectStop calls add, which must get no answer because the nodes stop rather than drop the value. It closes them all.
func expectStop(t *testing.T, c *cluster, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // commands first wait for an absent member
	defer cancel()
	if sum, err := addCall.Do(ctx, c.group(1), n); err == nil {
		t.Fatalf("the call returns %d", sum)
	}
	var stopped error
	for id, node := range c.Nodes {
		stopped = cmp.Or(stopped, node.Close())
		delete(c.Nodes, id)
	}
	expectError(t, stopped, "widerAccount.New", "The data is intact")
}

// Under HoldUpgrade and after a restore, no old build shows whether a dropped value is lost. The nodes must stop instead
// of answering, and a corrected build must find the command in the log.
func TestNoDropWithoutOldBuild(t *testing.T) {
	corrected := bank(1, 0, func(*widerAccount, Env) {}, func(s *widerAccount, _ Env, n int) int {
		s.Sum += n
		return s.Sum
	})
	withOldData(t, func(t *testing.T, c *cluster) {
		c.hold = true
		check(t, c.restartAll(movedBank))
		expectStop(t, c, 1)
		check(t, c.restartAll(corrected))
		c.add(1, 7)
	}, 1, 3)
	withOldData(t, func(t *testing.T, c *cluster) {
		c.restore()
		check(t, c.openAll(movedBank, 1, 2))
		expectStop(t, c, 1)
		check(t, c.restartAll(corrected))
		c.add(1, 7)
		c.awaitVersion(1)
	}, 3)
}

// A command that the last leader could not finish must not keep a counter from being deployed, nor excuse a loss.
func TestStopOfAllUnderLoad(t *testing.T) {
	stopInTurn := func(t *testing.T, c *cluster) {
		leader := c.group(1).Status().Leader
		g := c.group(leader)
		c.Stop(leader%3 + 1)
		check(t, errOf(addCall.Do(t.Context(), g, 1)))
		c.Stop((leader+1)%3 + 1)
		go addCall.Do(t.Context(), g, 0)
		time.Sleep(10 * time.Millisecond)
		c.Stop(leader)
	}
	withOldData(t, func(t *testing.T, c *cluster) {
		leader := c.group(1).Status().Leader
		stopInTurn(t, c)
		check(t, c.openAll(countingBank, leader, leader%3+1)) // this quorum must choose the command
		check(t, c.awaitAll())
		check(t, c.deploy(countingBank, (leader+1)%3+1))
		c.awaitVersion(1)
	}, 3)
	withOldData(t, func(t *testing.T, c *cluster) {
		stopInTurn(t, c)
		expectError(t, c.restartAll(movedBank), "The data is intact")
		check(t, c.restartAll(plainBank))
		c.add(0, 6)
	}, 3)
}

// A rolling upgrade must not stop a busy cluster to wait for a member that is down.
func TestNoWaitForDeadMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterOf(t, 5, false, plainBank)
		c.Stop(5)
		for id := range wire.NodeID(4) {
			check(t, c.deploy(bank(1, 0, nil, addToSum), id+1))
			began := time.Now()
			c.add(0, 0)
			if took := time.Since(began); took > time.Second {
				t.Errorf("after node %d, a command waits for %v", id+1, took)
			}
		}
	})
}

// A rollback must undo a trial under HoldUpgrade, and that trial must not excuse a replay of later commands.
func TestRollbackAfterHold(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		c.hold = true
		check(t, c.restartAll(movedBank))
		expectStop(t, c, 1)
		check(t, c.restartAll(plainBank))
		c.add(1, 7)
		c.crashAll()
		expectError(t, c.restartAll(movedBank), "start the previous build")
	}, 1, 3)
}

// The version must not rise over states that differ, even if they are large, and the last node matches one peer.
func TestRiseNeedsEqualStates(t *testing.T) {
	type state struct {
		Bulk []byte
		Sum  int
	}
	for _, size := range []int{1, recommendedBytes} {
		build := func(version, factor int) program {
			return bank(version, 0, nil, func(s *state, _ Env, n int) int {
				*s = state{bytes.Repeat([]byte{1}, size), s.Sum + factor*n}
				return 0
			})
		}
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, false, build(0, 1))
			c.add(0, 0)
			check(t, c.deploy(build(1, 2), 1))
			c.add(1, 0)
			check(t, c.deploy(build(1, 2), 2, 3))
			expectError(t, c.awaitFailure(1), "computes another state")
			time.Sleep(20 * time.Second)
			check(t, errOf(addCall.Do(t.Context(), c.group(2), 0)))
			if version := c.group(2).StateMachineVersion(); version != 0 {
				t.Fatalf("version %d is in force", version)
			}
			check(t, c.restartAll(build(0, 1)))
		})
	}
}

// Equal results must not confirm a large state that has dropped a value, and an equal state must.
func TestLargeStateIsConfirmed(t *testing.T) {
	type state[A any] struct {
		Bulk    []byte
		Account A
	}
	bulk := bytes.Repeat([]byte{1}, recommendedBytes)
	next := func(keptShare int) program {
		return bank(1, 0, func(*state[widerAccount], Env) {}, func(s *state[widerAccount], _ Env, n int) int {
			s.Account = widerAccount{Sum: keptShare * n, New: n}
			return 0
		})
	}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, bank(0, 0, nil, func(s *state[account], _ Env, n int) int {
			*s = state[account]{bulk, account{n}}
			return 0
		}))
		c.add(0, 0)
		check(t, c.restartAll(c.next))
		c.add(1, 0)
		c.crash(1)
		expectError(t, c.deploy(next(0), 1), "computes another state")
		check(t, c.deploy(next(1), nodeIDs...))
		c.awaitVersion(1)
	})
}

// A restore must not excuse dropped values once the old build has served.
func TestLateMemberLongAfterRestore(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		c.restore()
		check(t, c.restartAll(plainBank))
		c.add(1, 6)
		c.Close()
		check(t, c.openAll(movedBank, 1, 2))
		c.add(1, 1)
		expectError(t, c.deploy(movedBank, 3), "start the previous build")
		check(t, c.restartAll(plainBank))
		c.add(0, 7)
	}, 3)
}

// A migration that depends on a map's order must be refused.
func TestMigrationVaries(t *testing.T) {
	m, _ := start(New[map[int]int]().Migrate(1, func(s *map[int]int, _ Env) {
		for i, key := range slices.Collect(maps.Keys(*s)) {
			(*s)[key] = i
		}
	}))
	m.makeMaps()
	for key := range 200 {
		m.state[key] = 0
	}
	expectError(t, m.TryMigration(0, 1), "different results on two copies")
}

// The status command must show dropped values, and a node that takes no snapshots.
func TestStatusShowsBuild(t *testing.T) {
	c := newCluster(t, true, plainBank)
	c.add(5, 5)
	c.hold = true
	check(t, c.restartAll(bank(1, 0, nil, func(s *widerAccount, _ Env, n int) int { s.New += n; return s.New })))
	c.add(1, 1)
	c.awaitStatus("commands fill the new field typed.widerAccount.New")
	check(t, c.deploy(plainBank, 1))
	c.awaitLateStatus("node 2 takes no snapshots", idleComparisonWait) // a busy machine can make any hash slow
}
