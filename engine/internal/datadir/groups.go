package datadir

import (
	"strconv"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// The key-value store shards its keys by the number of groups, so it keeps that number even without Config.GroupsFixed.
// Only the state machines show whether a node runs that store. The descriptor file therefore keeps the earlier number until
// they have been checked.

// keepFormerGroups leaves the stored number of groups in now, the descriptor that is about to replace was.
func (l *Loader) keepFormerGroups(now *identity.Descriptor, was identity.Descriptor) {
	if n, err := strconv.Atoi(was[identity.Groups]); err == nil && n != l.Groups {
		l.formerGroups = n
		now[identity.Groups] = was[identity.Groups]
	}
}

// checkSharding returns an error if the number of groups has changed, and g is an earlier one that runs that store.
func (l *Loader) checkSharding(g wire.GroupID, sm api.StateMachine) error {
	if int(g) <= l.formerGroups && shardsKeys(sm) {
		return &api.GroupsError{Dir: l.Dir, Founded: l.formerGroups, Wanted: l.Groups}
	}
	return nil
}

func shardsKeys(sm api.StateMachine) bool {
	_, isStore := sm.(upkeep.Machine)
	return isStore
}

// storeGroups records a new number of groups, once all of them have been loaded.
func (l *Loader) storeGroups() error {
	if l.formerGroups == 0 {
		return nil
	}
	stored := &l.Descriptor.Stored
	stored.Descriptor[identity.Groups] = strconv.Itoa(l.Groups)
	if err := stored.Write(l.DirFS(), l.Dir); !vfs.IsFull(err) { // on a full disk, the next start tries again
		return err
	}
	return nil
}
