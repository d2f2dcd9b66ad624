package snapshotter

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A client that leaves or stalls must not keep later snapshots waiting, nor the node from stopping.
func TestAbandonedStream(t *testing.T) {
	for name, abandon := range map[string]func(*Stream, *Keeper, *host){
		"store lost": func(_ *Stream, k *Keeper, _ *host) { k.KeepLog() },
		"closed":     func(s *Stream, _ *Keeper, _ *host) { s.Close() },
		"stalled":    func(*Stream, *Keeper, *host) { time.Sleep(snapshotIdle) },
		"stopping":   func(_ *Stream, _ *Keeper, h *host) { close(h.stopping) },
	} {
		synctest.Test(t, func(t *testing.T) {
			k, h := storeKeeper(t, 30)
			s := NewStream()
			k.Offer(s)
			k.Begin().Write(Position{Slot: 30}, text(strings.Repeat("state", 100)))
			go h.work()
			synctest.Wait()
			ready, err := s.Ready()
			_, _, readErr := s.Next(make([]byte, 10))
			if err := errors.Join(err, readErr); !ready || err != nil || !k.Busy() {
				t.Fatalf("%s: the stream has not begun: %v", name, err)
			}
			abandon(s, k, h)
			synctest.Wait()
			if _, _, err := s.Next(make([]byte, s.Total())); err == nil || k.Busy() || k.Newest() != 0 {
				t.Errorf("%s: read error %v, busy %v, newest snapshot %d", name, err, k.Busy(), k.Newest())
			}
		})
	}
}
