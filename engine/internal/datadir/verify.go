package datadir

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/snapshot"
)

// Build is the result of engine.Config.Verify: a state machine, and the settings of the node that will run it.
type Build struct {
	api.StateMachine
	Settings *Settings
	Err      error // why Open refuses the state machine
}

// accepts returns an error if the node would refuse a directory with the settings of b.
func (build Build) accepts(b api.Backup) error {
	c := build.Settings
	switch {
	case b.StateMachine != "" && c.StateMachineName != "" && b.StateMachine != c.StateMachineName:
		return fmt.Errorf("it belongs to state machine %q, but Config.StateMachineName is %q", b.StateMachine, c.StateMachineName)
	case b.Mode != c.Mode.String():
		return fmt.Errorf("it has mode %s, but Config.Mode is %v", b.Mode, c.Mode)
	case b.Groups > c.Groups, b.Groups < c.Groups && (c.GroupsFixed || shardsKeys(build.StateMachine)):
		return fmt.Errorf("the backup's number of groups is %d, but Config.Groups is %d", b.Groups, c.Groups)
	case b.Groups > 1 && b.GroupsFixed != c.GroupsFixed:
		return fmt.Errorf("the backup needs Config.GroupsFixed to be %v", b.GroupsFixed)
	}
	return build.Err
}

// verifyGroup checks one group of a backup; see api.RefoundConfig.Verify. f is nil if the group is empty.
func verifyGroup(b api.Backup, f *snapshot.File, verify func(api.Backup, int64) api.StateMachine) error {
	var size int64
	if f != nil {
		size = f.Raw
	}
	var sm api.StateMachine
	if verify != nil {
		sm = verify(b, size)
	}
	if build, ok := sm.(Build); ok {
		err := build.accepts(b)
		if err == nil && f != nil {
			err = build.Settings.checkVersion(f)
		}
		if err != nil {
			return err
		}
		sm = build.StateMachine
	}
	if f == nil {
		return nil
	}
	return tryRestore(f, sm, filepath.Dir(f.Path))
}

// A streamVerifier is a store that can usually judge a snapshot by reading it once. It need not be open.
type streamVerifier interface {
	api.DiskStateMachine
	VerifySnapshot(io.Reader) (sure bool, err error)
}

// tryRestore returns an error unless a node could start from the snapshot f with the state machine sm. It checks only
// the engine's part if sm is nil. A DiskStateMachine that must restore f gets a temporary directory inside dir.
func tryRestore(f *snapshot.File, sm api.StateMachine, dir string) (err error) {
	file, err := f.Open()
	if err != nil {
		return err
	}
	defer file.Close()
	body := bufio.NewReaderSize(file, 1<<16)
	if _, _, err := readHead(body); err != nil || sm == nil {
		return err
	}
	if v, ok := sm.(streamVerifier); ok {
		sure, err := v.VerifySnapshot(body)
		if err != nil {
			return fmt.Errorf("the state machine cannot restore it: %w", err)
		} else if sure {
			return nil
		}
		return tryRestore(f, struct{ api.DiskStateMachine }{v}, dir) // the struct hides VerifySnapshot
	}
	if store, ok := sm.(api.DiskStateMachine); ok {
		if dir, err = os.MkdirTemp(dir, "verify"); err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		if _, err := store.Open(dir); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, store.Close()) }()
	}
	if err := sm.Restore(body); err != nil {
		return fmt.Errorf("the state machine cannot restore it: %w", err)
	}
	store, ok := sm.(api.DiskStateMachine)
	if !ok {
		return nil
	}
	// A store does not hold its state in memory, so its Restore may miss a contradiction such as a repeated key.
	const mark = "verify"
	durable, err := store.Commit(mark)
	if err == nil && durable != mark {
		_, err = store.Commit(mark)
	}
	if err == nil {
		err = readAll(store)
	}
	if err != nil {
		return fmt.Errorf("the state machine cannot read what it has restored: %w", err)
	}
	return nil
}

// readHead reads the engine's part of a snapshot, and returns the state's version and its number of commands.
func readHead(body io.Reader) (version int, commands uint64, err error) {
	if _, _, version, err = apply.ReadMembers(body); err != nil {
		return 0, 0, err
	}
	sessions, err := session.Decode(body, session.Limits{})
	if err != nil {
		return 0, 0, err
	}
	defer sessions.Release()
	return version, sessions.Commands, nil
}
