package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// TestShortageExplainsMissingLeader checks that a client reports full disks, or too many open files, when that is why
// no leader can be elected. A bare "no leader" error would make the operator suspect the network. If only a minority of
// the nodes is affected, the error must not mention the shortage, because the other nodes could elect a leader.
func TestShortageExplainsMissingLeader(t *testing.T) {
	for _, x := range []struct {
		name  string
		short map[wire.NodeID]string
		want  error // nil if the error must not name a shortage
	}{
		{"all are full", map[wire.NodeID]string{1: "room", 2: "room", 3: "room"}, ErrDiskFull},
		{"a majority is full", map[wire.NodeID]string{1: "room", 3: "room"}, ErrDiskFull},
		{"one is full", map[wire.NodeID]string{2: "room"}, nil},
		{"room and files", map[wire.NodeID]string{1: "files", 2: "room"}, ErrDiskFull},
		{"files", map[wire.NodeID]string{1: "files", 2: "files"}, ErrTooManyFiles},
		{"unknown shortage", map[wire.NodeID]string{1: "memory", 2: "memory"}, ErrDiskFull},
		{"nothing", nil, nil},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t, 3)
				cfg := testConfig(f)
				cfg.Timeout = 300 * time.Millisecond
				c := dial(t, cfg)
				f.mu.Lock()
				f.leader, f.short = 0, x.short
				f.mu.Unlock()
				check := func(what string, err error) {
					t.Helper()
					got := error(nil)
					for _, e := range []error{ErrDiskFull, ErrTooManyFiles} {
						if errors.Is(err, e) {
							got = e
						}
					}
					if got != x.want || !errors.Is(err, ErrTimeout) || errors.Is(err, ErrUnknown) {
						t.Errorf("%s: %v; want %v", what, err, x.want)
					}
				}
				_, err := c.Do(context.Background(), []byte("x"))
				check("a command", err)
				_, err = c.Query(context.Background(), []byte("x"), wire.QueryLinearizable)
				check("a query", err)
				_, err = Dial(context.Background(), cfg)
				check("dial", err)
			})
		})
	}
}

// TestOnlyLeaderHasDiskSpace covers a leader that cannot commit because its followers' disks are full. The error text
// must give that reason, and the command's outcome must remain unknown.
func TestOnlyLeaderHasDiskSpace(t *testing.T) {
	synctest.Test(t, testOnlyLeaderHasDiskSpace)
}

func testOnlyLeaderHasDiskSpace(t *testing.T) {
	f := newFakeCluster(t, 3)
	cfg := testConfig(f)
	cfg.Timeout = 3 * time.Second // the client asks the followers only after the attempt timeout
	c := dial(t, cfg)
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action { return swallow })
	f.mu.Lock()
	f.short = map[wire.NodeID]string{2: "room", 3: "room"}
	f.mu.Unlock()
	if _, err := c.Do(context.Background(), []byte("x")); !errors.Is(err, ErrUnknown) || errors.Is(err, ErrDiskFull) ||
		!strings.Contains(err.Error(), "disks are full") {
		t.Errorf("a command: %v", err)
	}
	if _, err := Dial(context.Background(), cfg); !errors.Is(err, ErrDiskFull) {
		t.Errorf("dial: %v", err)
	}
}

// TestShortageAfterUnansweredAttempt covers a command that a node took just before its disk filled up. The node refuses
// the repetitions, and the error must give their reason although the outcome is unknown.
func TestShortageAfterUnansweredAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 1)
		cfg := testConfig(f)
		cfg.Timeout = 10 * time.Second
		c := dial(t, cfg)
		next := unknown
		f.setScript(func(*fakeNode, wire.Kind, wire.Block) (act action) {
			act, next = next, diskFull
			return act
		})
		if _, err := c.Do(t.Context(), []byte("x")); !errors.Is(err, ErrUnknown) || errors.Is(err, ErrDiskFull) ||
			!strings.Contains(err.Error(), "disks are full") {
			t.Error(err)
		}
	})
}
