package apply

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// A Divergence keeps a replica from answering while a peer has another state, and no majority has confirmed this one. Package
// admission decides that.
type Divergence struct {
	Since wire.Slot // the states differed at this slot
	Why   string    // why requests fail, or "" while they wait for the peers' hashes
}

// Waits reports whether requests must wait. d may be nil.
func (d *Divergence) Waits() bool { return d != nil && d.Why == "" }

// Refuses reports whether requests must fail. d may be nil.
func (d *Divergence) Refuses() bool { return d != nil && d.Why != "" }

// Err returns the error with which requests fail, or nil if they don't.
func (d *Divergence) Err() error {
	if !d.Refuses() {
		return nil
	}
	return fmt.Errorf("%w: %s", api.ErrDiverged, d.Why)
}

// Divergence returns the present divergence, or nil if there is none.
func (hs *Hashes) Divergence() *Divergence { return hs.divergence.Load() }

// SetDivergence begins or changes a divergence, or ends it if d is nil.
func (hs *Hashes) SetDivergence(d *Divergence) {
	if hs.divergence.Swap(d).Waits() {
		hs.a.put(item{kind: itemCall, call: hs.a.Reader.answerWaiting})
	}
}
