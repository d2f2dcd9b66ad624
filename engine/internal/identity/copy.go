package identity

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// This file detects a data directory that has been copied, and so may be out of date. Each start creates the file
// Config.Home and writes the file's own creation time into it. Tools that copy files cannot preserve that time, so in a
// copy the two times differ. A snapshot of a whole volume does preserve it, and is not detected here.
//
// A copy may also be up to date, for example after a move to a larger disk. To find out, the node exchanges no frames
// until View.Witnesses voters have answered its handshake. Every quorum that included this node also includes one of
// those voters, so at least one of them knows of any later start. Even if none does, the copy may have been made while
// the node was running. The node therefore recovers its votes anyway, if all of those voters can help it to. Otherwise
// it adopts the votes of the other voters, as after an unfinished write (paxos.State.TornTail). Config.Home stays as it
// is until then, so that a restart does not skip this.
//
// With very small quorums, such as one node, that recovery cannot finish (Config.CannotRecover). An operator must then
// vouch for the copy.

// reasonCopy is the recovery reason of a copy that no witness has found outdated. Identity files store this text, so it
// must not change.
const reasonCopy = "its data directory is a copy, and may be an older copy"

// CopyDetector tells whether Config.Home was copied. A simulated Config.FS implements it, because it has no creation times.
type CopyDetector interface {
	IsCopy(file string) bool
	MarkHome(file string)
}

type creationTimes struct{}

func (creationTimes) IsCopy(file string) bool { return isCopy(file) }
func (creationTimes) MarkHome(file string)    { markHome(file) }

func (b *Registry) copies() CopyDetector {
	if d, ok := b.c.FS.(CopyDetector); ok {
		return d
	}
	return creationTimes{}
}

// isCopy reports whether the file was copied since markHome wrote it.
func isCopy(file string) bool {
	text, err := os.ReadFile(file)
	if err != nil {
		return false
	}
	was, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	now, ok := created(file)
	return err == nil && ok && was != now
}

// checkHome returns an error if Config.Home cannot be opened. That is likely in a copy that another user has made.
func (b *Registry) checkHome() error {
	if _, real := b.copies().(creationTimes); !real {
		return nil
	}
	if _, err := os.ReadFile(b.c.Home); fileutil.Inaccessible(err) {
		return fmt.Errorf("engine: check whether the data directory is a copy: %w", err)
	}
	return nil
}

// markHome replaces the file with a new one that holds its own creation time. It ignores errors, because a node must be
// able to start on a full disk.
func markHome(file string) {
	if file == "" {
		return
	}
	_ = os.Remove(file)
	f, err := fileutil.OpenAsOwner(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	if at, ok := created(file); ok {
		fmt.Fprintln(f, at)
	}
}

// openHome checks whether the data directory is a copy. If so, this start is not counted until the peers have confirmed
// the copy. Otherwise repeated restarts could raise an outdated copy's start count to the value that the peers
// remember, and hide that it is outdated.
func (b *Registry) openHome() {
	if b.copied = b.own.starts > 1 && b.copies().IsCopy(b.c.Home); b.copied {
		b.behind = true
		b.postponeCount()
	} else {
		b.copies().MarkHome(b.c.Home)
	}
}

// CaughtUp is called when no group is recovering any more. The directory then stops counting as a copy.
func (b *Registry) CaughtUp() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.behind && !b.copied && !b.closed {
		b.copies().MarkHome(b.c.Home)
	}
	b.behind = false
}

// Copied reports whether this node runs on a copy of its directory that is not confirmed yet.
func (b *Registry) Copied() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.copied
}

// acceptsVouch reports whether an operator may declare the copy up to date. Some programs vouch at every start, so the
// witnesses must have checked the copy in an earlier one. If its peers could complete the recovery, the operator must
// also have removed Config.Home.
func (b *Registry) acceptsVouch() bool {
	return b.own.recoveryReason == reasonCopy && (b.c.CannotRecover || !b.behind)
}

// TrustsCopy reports whether an operator's word ends the recovery of a copied directory.
func (b *Registry) TrustsCopy() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.trustsCopy
}

// witnesses returns the voters that have checked this node's directory against what they remember of it. It also
// reports whether there are enough of them to confirm a copy.
func (st *state) witnesses(v *View) (ids []wire.NodeID, enough bool) {
	for id, s := range st.heard {
		// The peer must not have lost its own data. An auxiliary node may never have voted, so a known directory ID
		// counts too.
		kept := hasData(s) || st.empty || st.own.met[id].directory == s.Directory
		if s.Flags&transport.Judges != 0 && s.Flags&(transport.Suspect|transport.Older) == 0 && !st.foreign(s) &&
			kept && (v.Members.Has(id) || len(v.Members.Members) == 0) {
			ids = append(ids, id)
		}
	}
	return ids, len(ids) >= v.Witnesses
}

// confirmCopy lets a node that runs on a copied directory stop waiting, once enough voters have answered or the node
// recovers from its peers.
func (d *decision) confirmCopy() {
	if !d.copied {
		return
	}
	if d.recovering && d.trustsCopy { // this recovery is about to end without asking any peer
		return
	}
	if v := &d.v.View; !d.recovering && !v.Members.Removes(d.node) {
		ids, enough := d.witnesses(v)
		if !enough {
			return
		}
		ids = slices.DeleteFunc(ids, func(id wire.NodeID) bool { return d.heard[id].Flags&flagIntact == 0 })
		peersCanHelp := v.Unchanged && len(ids) >= d.recoveryQuorum
		if peersCanHelp && !d.trustsCopy {
			if err := d.startRecovery(reasonCopy); err != nil {
				return
			}
		}
	}
	d.countStart()
}
