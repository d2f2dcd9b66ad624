package apply

import (
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/wire"
)

// digestRequest waits for a slot to be applied.
type digestRequest struct {
	slot   wire.Slot
	seen   wire.Slot // the applied slot when giveUp was set
	giveUp int64     // a Host.Now time
	done   chan<- health.Digest
}

// digestWait is how long a digestRequest waits for its slot while none is applied, in nanoseconds.
const digestWait = 1e9

// Digest asks the applier to hash its state once it has applied exactly the given slot. The channel receives one
// result, which has another slot if the applier is past that one, or stops short of it. The caller must keep
// calling ExpireDigests while it waits.
func (a *Applier) Digest(slot wire.Slot) <-chan health.Digest {
	done := make(chan health.Digest, 1)
	a.put(item{kind: itemDigest, digest: &digestRequest{slot: slot, done: done}})
	return done
}

// ExpireDigests makes an idle applier answer the requests that have waited too long.
func (a *Applier) ExpireDigests() { a.put(item{kind: itemDigest}) }

// serveDigests answers the requests that need not wait any longer.
func (a *Applier) serveDigests() {
	waiting := a.digests[:0]
	for _, q := range a.digests {
		if q.seen != a.applied || q.giveUp == 0 {
			q.seen, q.giveUp = a.applied, a.host.Now()+digestWait
		}
		switch {
		case q.slot == a.applied:
			a.digest(q.done)
		case q.slot < a.applied || a.host.Now() > q.giveUp:
			q.done <- health.Digest{Slot: a.applied}
		default:
			waiting = append(waiting, q)
		}
	}
	a.digests = waiting
}

// digest hashes the current state in the background. The result has no content if a snapshot cannot be taken now.
func (a *Applier) digest(done chan<- health.Digest) {
	d := health.Digest{Slot: a.applied}
	// A benchmark's audit also compares the snapshots, for the parts that the hash leaves out.
	if a.hasSchema() && (a.c.Observer == nil || !a.typed.Partial()) {
		a.digestTyped(done)
		return
	}
	if x, ok := a.sample(); ok && a.Hasher() {
		d.Hash = fmt.Sprintf("%016x", x.Hash)
	} else if ok {
		d.Results = fmt.Sprintf("%016x", x.Hash)
	}
	if o := a.c.Observer; o != nil {
		d.Results = fmt.Sprintf("%016x", o.Results())
	}
	digester, exact := a.sm.(api.Digester)
	mayBeEqual := exact || a.Hasher() || a.c.Observer != nil // the snapshots of equal states
	if !mayBeEqual {
		done <- d
		return
	}
	if a.store != nil && !a.dead {
		a.stopOn(a.commit(true))
	}
	if a.dead || a.store != nil && a.store.last.slot < a.applied {
		done <- d
		return
	}
	a.enter(callSnapshot)
	defer a.enter(callNone)
	a.snapshots.Read(a.sm.Snapshot, func(r io.Reader) (sum []byte, err error) {
		if exact {
			return digester.Digest(r)
		}
		h := sha256.New()
		_, err = io.Copy(h, r)
		return h.Sum(nil), err
	}, func(sum []byte) {
		d.Content = fmt.Sprintf("%x", sum)
		d.Exact = exact
		done <- d
	})
}

// digestTyped is digest for a typed state.
func (a *Applier) digestTyped(done chan<- health.Digest) {
	d := health.Digest{Slot: a.applied}
	if o := a.c.Observer; o != nil {
		d.Results = fmt.Sprintf("%016x", o.Results())
	}
	a.hashState(func(hash upkeep.StateHash, err error) {
		switch sum := fmt.Sprintf("%016x", hash.Sum); {
		case err != nil:
		case hash.Partial:
			d.Results = sum
		default:
			d.Content = sum
			d.Exact = true
		}
		done <- d
	})
}
