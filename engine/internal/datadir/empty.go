package datadir

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/bits"
	"os"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// This file refuses a state machine that keeps its state from one start to the next, although it is not a
// DiskStateMachine. Replaying the log would execute commands on it a second time. The engine cannot know what an empty
// state looks like, so it compares each new state machine with the first one that the same build has returned.

// emptyFile holds an emptyState for each group, in JSON.
const emptyFile = "empty-state"

const (
	emptyBytesMax = 16 << 20 // the engine reads no more of a snapshot
	emptySlack    = 16       // a timestamp or a random number in a snapshot may vary in length by this many bytes
)

// emptyState describes a state machine before its first command.
type emptyState struct {
	Build emptyBuild `json:"build"`
	Size  int64      `json:"size"` // of its snapshot
	// Sum is its StateHash, or else a sum of its snapshot's bytes. It is 0 if Build.Varies is set.
	Sum uint64 `json:"sum"`
}

// emptyBuild holds the properties of a build that may legitimately change its empty state.
type emptyBuild struct {
	Version int  `json:"version"`
	Level   int  `json:"level"` // the key-value store's encoding changes with it
	Hasher  bool `json:"hasher,omitzero"`
	Varies  bool `json:"varies,omitzero"` // two snapshots in a row had different bytes
}

// contradicts reports whether now cannot be empty, given that first was.
func (now emptyState) contradicts(first emptyState) bool {
	return now.Build == first.Build && (now.Sum != first.Sum || now.Size > first.Size+emptySlack)
}

// checkEmpty checks the state machines of the groups that have loaded no snapshot, which would have replaced the state.
func (l *Loader) checkEmpty() error {
	replays := func(g loadedGroup) bool { return g.empty != nil && g.slot == 0 }
	if !slices.ContainsFunc(l.groups, replays) {
		return nil
	}
	path := filepath.Join(l.Dir, emptyFile)
	recorded := map[wire.GroupID]emptyState{}
	if text, err := os.ReadFile(path); err == nil && !l.Bootstrap {
		_ = json.Unmarshal(text, &recorded) // a damaged file is no evidence, and is written again
	}
	states := maps.Clone(recorded)
	for i, g := range l.groups {
		if !replays(g) {
			continue
		}
		id := wire.GroupID(i + 1)
		now := *g.empty
		first, known := recorded[id]
		switch {
		case known && now.contradicts(first):
			return fmt.Errorf("engine: group %d: the state machine is not empty at startup, so replaying the log would "+
				"execute commands twice: NewStateMachine must return an empty state, or an engine.DiskStateMachine. If "+
				"the state is empty, and only this build encodes it differently, raise Config.StateMachineVersion, or "+
				"remove %s", id, path)
		case !known || now.Build != first.Build:
			states[id] = now
		}
	}
	if !maps.Equal(states, recorded) {
		text, _ := json.Marshal(states, json.Deterministic(true)) // it holds only numbers and booleans
		_ = vfs.ReplaceSmall(l.DirFS(), path, append(text, '\n')) // a node must be able to start on a full disk
	}
	return nil
}

var errWrapped = errors.New("engine: the state machine wraps a typed one, which hides its time, its migrations and its " +
	"schema, so an edit could lose data unnoticed: set Config.NewStateMachine to App.NewStateMachine, without a wrapper")

// describeEmpty describes a new state machine. It returns nil if that cannot or need not be checked, and an error if its
// snapshot shows that it wraps a typed one.
func (l *Loader) describeEmpty(sm api.StateMachine) (*emptyState, error) {
	switch sm.(type) {
	case api.DiskStateMachine, upkeep.Typed: // the latter always starts empty, and its declarations change its encoding
		return nil, nil
	}
	if l.FS != nil { // a simulated disk
		return nil, nil
	}
	defer func() {
		if p := recover(); p != nil { // a program that never reaches its first snapshot may not have implemented them
			l.Log.Error("the state machine panicked in a snapshot of its empty state; if it left a lock held, it will hang",
				"panic", p)
		}
	}()
	content, ok := sumSnapshot(sm)
	if !ok {
		return nil, nil
	}
	if content.typed {
		return nil, errWrapped
	}
	s := &emptyState{Build: emptyBuild{Version: l.StateMachineVersion, Level: feature.Highest}, Size: content.size}
	if h, isHasher := sm.(api.Hasher); isHasher {
		s.Build.Hasher = true
		s.Sum = h.StateHash()
	} else if again, _ := sumSnapshot(sm); again == content {
		s.Sum = content.sum
	} else {
		s.Build.Varies = true
	}
	return s, nil
}

// sumSnapshot sums up to emptyBytesMax bytes of a snapshot of sm.
func sumSnapshot(sm api.StateMachine) (_ byteSum, ok bool) {
	view, err := sm.Snapshot()
	if err != nil {
		return byteSum{}, false
	}
	defer view.Release()
	var w byteSum
	_, err = view.WriteTo(&w)
	return w, err == nil || w.size > emptyBytesMax
}

// byteSum is a checksum that ignores the order of the bytes, because a snapshot may list a map's entries in any order.
type byteSum struct {
	size  int64
	sum   uint64
	typed bool // the bytes begin like the snapshot of an empty typed state machine
}

func (w *byteSum) Write(p []byte) (int, error) {
	if w.size == 0 {
		w.typed = bytes.HasPrefix(p, []byte(upkeep.PlainSnapshot))
	}
	if w.size += int64(len(p)); w.size > emptyBytesMax {
		return 0, io.ErrShortWrite
	}
	for _, b := range p {
		x := (uint64(b) + 1) * 0x9e3779b97f4a7c15
		w.sum += bits.RotateLeft64(x, 31) * x // not linear, so that changes to two bytes do not cancel out
	}
	return len(p), nil
}
