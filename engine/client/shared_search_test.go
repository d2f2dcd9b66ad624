package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// TestSharedSearchesArePaced checks that many clients that share connections send about a thousand Hello requests per
// second in total. Without pacing they would keep the nodes too busy to elect a leader. The test runs in virtual time.
func TestSharedSearchesArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, length = 200, 2 * time.Second
		f := newFakeCluster(t, 1)
		f.lead(0)
		cfg := testConfig(f)
		cfg.Timeout, cfg.Connections = length, &Connections{}
		var wait sync.WaitGroup
		for g := range wire.GroupID(clients) {
			cfg := cfg
			cfg.Group = g + 1
			wait.Go(func() {
				if _, err := Dial(context.Background(), cfg); !errors.Is(err, ErrNoLeader) {
					t.Errorf("without a leader: %v", err)
				}
			})
		}
		wait.Wait()
		f.mu.Lock()
		defer f.mu.Unlock()
		if want := int(length / time.Millisecond); f.hellos < want/2 || f.hellos > 2*want {
			t.Errorf("%d clients asked %d times in %v, want about %d", clients, f.hellos, length, want)
		}
		if pause := cfg.Connections.searchPause(); pause != 0 {
			t.Errorf("pause of %v after all searches have ended", pause)
		}
	})
}
