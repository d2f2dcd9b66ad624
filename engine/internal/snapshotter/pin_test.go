package snapshotter

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// longLog is a host whose log has the given size.
type longLog struct {
	Host
	bytes int64
}

func (h longLog) LogBytes() int64   { return h.bytes }
func (h longLog) Covered(wire.Slot) {}

// A large store takes long to write a snapshot for a peer. If the log is trimmed meanwhile, the snapshot is useless, and
// under steady load so is each further one.
func TestLogIsKeptWhileStoreWritesSnapshot(t *testing.T) {
	c := Config{Every: 10, EveryMax: 40, PinMax: 40, LogOnDisk: true, StateBytes: func() int64 { return 1000 }}
	for logBytes, want := range map[int64]wire.Slot{2000: 0, 2100: 7} {
		k := New(c, longLog{bytes: logBytes})
		k.store = new(store)
		k.sends.byPeer[2] = &send{}
		if got := k.pin(7); got != want {
			t.Errorf("a log of %d bytes is trimmed up to slot %d, want %d", logBytes, got, want)
		}
	}
}

// A full disk must get its space back, even if a peer then needs another snapshot.
func TestFullDiskKeepsNoLogForPeers(t *testing.T) {
	for free, want := range map[int64]wire.Slot{0: 7, 1080: 7, 1081: 0, UnknownSpace: 0} {
		k := New(Config{Every: 10, EveryMax: 40, PinMax: 40, LogOnDisk: true, Free: func() int64 { return free }},
			longLog{bytes: 2000})
		k.size.Store(1000)
		k.sends.byPeer[2] = &send{}
		if got := k.pin(7); got != want {
			t.Errorf("with %d free bytes, the log is trimmed up to slot %d, want %d", free, got, want)
		}
	}
}
