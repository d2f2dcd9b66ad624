package typed

import (
	"log/slog"

	"github.com/paxbench/paxbench/engine/typed/internal/codec"
	"github.com/paxbench/paxbench/internal/aligned"
)

// These are the sizes of the largest encoded state that the package suits. docs/embed/typed.md has the measurement.
const (
	recommendedBytes       = 5_000_000
	recommendedClonedBytes = 50_000_000 // with App.Clone
)

// sizeWatch follows the size of the encoded state. It is safe for concurrent use.
type sizeWatch struct {
	recommended int64
	last        aligned.Int64
	warned      aligned.Int64 // the size at the last warning
}

func newSizeWatch(clones bool) *sizeWatch {
	if clones {
		return &sizeWatch{recommended: recommendedClonedBytes}
	}
	return &sizeWatch{recommended: recommendedBytes}
}

// grow makes room in dst for the next encoding.
func (s *sizeWatch) grow(dst []byte) []byte { return codec.Grow(dst, int(s.last.Load()*9/8)) }

// note warns when the state outgrows the recommended size, and whenever it has doubled since.
func (s *sizeWatch) note(size int, log *slog.Logger) {
	s.last.Store(int64(size))
	if int64(size) <= max(s.recommended, 2*s.warned.Load()) {
		return
	}
	s.warned.Store(int64(size))
	log.Warn("the state has outgrown package typed: commands wait while it is saved, and a long pause replaces the leader. "+
		"App.Clone raises the limit from 5 to 50 MB. Otherwise delete old records, spread them over several groups "+
		"(docs/embed/partitions.md), or import them into a state machine on disk (docs/embed/disk-state.md)",
		"bytes", size, "recommended_bytes", s.recommended)
}

// Outgrown implements upkeep.Typed.
func (m *machine[S]) Outgrown() bool { return m.size.last.Load() > recommendedBytes }
