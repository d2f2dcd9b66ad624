package apply

import (
	"fmt"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/internal/adminapi"
)

// Replay checks that the log leads to the last hash that was confirmed in an earlier run. If all nodes restart with an edited
// build, no peer could tell that it has rewritten the past.
type Replay struct {
	Passed atomic.Bool // the hashes were compared, and equal; the simulator counts that

	a     *Applier
	want  adminapi.Sample // its slot is 0 if there is nothing to check
	inLog bool            // the node's own log leads to that slot
	file  string          // holds want
}

// Expect sets the confirmed hash, and the file that an operator can remove to skip the check. Call it before the first Step.
func (r *Replay) Expect(want adminapi.Sample, inLog bool, file string) {
	r.want = want
	r.inLog = inLog
	r.file = file
}

// Running reports whether the applier is replaying its own log, and has yet to reach the confirmed slot. The state must not be
// saved meanwhile, so that the previous build can still replay the log.
func (r *Replay) Running() bool { return r.inLog && r.a.Applied() < r.want.Slot }

// check follows each slot, before other goroutines see it as applied. It returns an error if the state is not the confirmed one.
func (r *Replay) check() error {
	a := r.a
	// With relaxed fsync or after a repair, the slot may have been chosen again with other commands.
	if a.applied != r.want.Slot || a.checksum != r.want.Log {
		return nil
	}
	got, ok := r.sample()
	if !ok || got.Results != r.want.Results { // a build may add or drop a Hasher
		return nil
	}
	if got.Hash == r.want.Hash {
		r.Passed.Store(true)
		return nil
	}
	return fmt.Errorf("engine: this build computes another state or other results from the log than the previous run did, by "+
		"slot %d. The data is intact: go back to the previous build. To change a command, raise Config.StateMachineVersion, and "+
		"keep the old behavior below that version. Only if the previous build was the faulty one, or was not deterministic, "+
		"remove %s to accept the state that this build computes", r.want.Slot, r.file)
}

// sample hashes the present state as the samples for the peers do, but waits for the result.
func (r *Replay) sample() (adminapi.Sample, bool) {
	a := r.a
	if !a.Typed.HasSchema() {
		x, ok := a.Hashes.sample()
		x.Results = !a.Hasher()
		return x, ok
	}
	hash, err := a.Typed.hashes.presentHash()()
	return adminapi.Sample{Hash: hash.Sum}, err == nil
}
