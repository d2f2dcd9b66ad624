package typed

import (
	"log/slog"
	"slices"
)

// recommendedBytes is the size of the largest encoded state that the package suits. docs/embed/typed.md has the measurement.
const recommendedBytes = 5_000_000

// sizeWatch follows the size of the encoded state.
type sizeWatch struct {
	last     int
	compared int // the part that was last hashed
	warned   int // the size at the last warning
}

// grow makes room in dst for the next encoding.
func (s *sizeWatch) grow(dst []byte) []byte { return slices.Grow(dst, s.last+s.last/8) }

// note warns when the state outgrows recommendedBytes, and whenever it has doubled since.
func (s *sizeWatch) note(size int, log *slog.Logger) {
	s.last = size
	if size <= max(recommendedBytes, 2*s.warned) {
		return
	}
	s.warned = size
	log.Warn("the state has outgrown package typed: commands wait while it is saved, a long pause replaces the leader, and "+
		"only backups still compare the replicas' states. Delete old records, spread them over several groups "+
		"(docs/embed/partitions.md), or import them into a state machine on disk (docs/embed/disk-state.md)",
		"bytes", size, "recommended_bytes", recommendedBytes)
}

// Outgrown implements upkeep.Typed.
func (m *machine[S]) Outgrown() bool { return m.size.last > recommendedBytes }
