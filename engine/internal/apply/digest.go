package apply

import (
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// Digests hashes an applier's whole state at the slots that are asked for.
type Digests struct {
	a       *Applier
	waiting []*digestRequest
}

// digestRequest waits for a slot to be applied.
type digestRequest struct {
	slot   wire.Slot
	seen   wire.Slot // the applied slot when giveUp was set
	giveUp int64     // a Host.Now time
	done   chan<- adminapi.Digest
}

// digestWait is how long a digestRequest waits for its slot while none is applied, in nanoseconds.
const digestWait = 1e9

// Digest asks the applier to hash its state once it has applied exactly the given slot. The channel receives one
// result, which has another slot if the applier is past that one, or stops short of it. The caller must keep
// calling ExpireDigests while it waits.
func (ds *Digests) Digest(slot wire.Slot) <-chan adminapi.Digest {
	done := make(chan adminapi.Digest, 1)
	ds.a.put(item{kind: itemDigest, digest: &digestRequest{slot: slot, done: done}})
	return done
}

// ExpireDigests makes an idle applier answer the requests that have waited too long.
func (ds *Digests) ExpireDigests() { ds.a.put(item{kind: itemDigest}) }

// serve answers the requests that need not wait any longer.
func (ds *Digests) serve() {
	waiting := ds.waiting[:0]
	for _, q := range ds.waiting {
		if q.seen != ds.a.applied || q.giveUp == 0 {
			q.seen = ds.a.applied
			q.giveUp = ds.a.host.Now() + digestWait
		}
		switch {
		case q.slot == ds.a.applied:
			ds.digest(q.done)
		case q.slot < ds.a.applied || ds.a.host.Now() > q.giveUp:
			q.done <- adminapi.Digest{Slot: ds.a.applied}
		default:
			waiting = append(waiting, q)
		}
	}
	ds.waiting = waiting
}

// digest hashes the current state in the background. The result has no content if a snapshot cannot be taken now.
func (ds *Digests) digest(done chan<- adminapi.Digest) {
	d := adminapi.Digest{Slot: ds.a.applied}
	// A benchmark's audit also compares the snapshots, for the parts that the hash leaves out.
	if ds.a.Typed.HasSchema() && (ds.a.c.Observer == nil || !ds.a.Typed.sm.Partial()) {
		ds.digestTyped(done)
		return
	}
	if x, ok := ds.a.Hashes.sample(); ok && ds.a.Hasher() {
		d.Hash = fmt.Sprintf("%016x", x.Hash)
	} else if ok {
		d.Results = fmt.Sprintf("%016x", x.Hash)
	}
	if o := ds.a.c.Observer; o != nil {
		d.Results = fmt.Sprintf("%016x", o.Results())
	}
	digester, exact := ds.a.sm.(api.Digester)
	mayBeEqual := exact || ds.a.Hasher() || ds.a.c.Observer != nil // the snapshots of equal states
	if !mayBeEqual {
		done <- d
		return
	}
	if ds.a.store != nil && !ds.a.dead {
		ds.a.stopOn(ds.a.store.commit(true))
	}
	uncommitted := ds.a.store != nil && ds.a.store.last.slot < ds.a.applied
	if ds.a.dead || uncommitted {
		done <- d
		return
	}
	ds.a.enter(callSnapshot)
	defer ds.a.enter(callNone)
	ds.a.snapshots.Read(ds.a.sm.Snapshot, func(r io.Reader) (sum []byte, err error) {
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
func (ds *Digests) digestTyped(done chan<- adminapi.Digest) {
	d := adminapi.Digest{Slot: ds.a.applied}
	if o := ds.a.c.Observer; o != nil {
		d.Results = fmt.Sprintf("%016x", o.Results())
	}
	ds.a.Typed.hashes.hashState(func(hash upkeep.StateHash, err error) {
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
