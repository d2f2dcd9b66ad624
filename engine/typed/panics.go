package typed

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/codec"
	"github.com/paxbench/paxbench/wire"
)

// explainPanic returns the message with which a command's panic ends the process.
func explainPanic(slot wire.Slot, cmd []byte, cause any) string {
	name, _ := splitRequest(cmd)
	return fmt.Sprintf("typed: the command %q panicked in slot %d: %v\n"+
		"The command is in the log, so every node executes it again at each start. No data is lost: correct the function "+
		"for this argument, keep the version, and start all nodes with that build.\n"+
		"The command's method DecodeRequest returns the argument in these bytes: %+q", name, slot, cause, cmd)
}

// catch turns a panic into an error with its stack. It must be deferred directly.
func catch(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
	}
}

// emptyCall is a request with a zero or an empty argument.
type emptyCall struct {
	request []byte
	text    string
}

func (a *App[S]) emptyCalls() (calls []emptyCall) {
	for _, name := range slices.Sorted(maps.Keys(a.commands)) {
		h := a.commands[name]
		arg := reflect.New(h.argType).Elem()
		zero, _ := h.arg.Append(codec.AppendBytes(nil, name), arg) // no method is called for a zero value
		calls = append(calls, emptyCall{zero, fmt.Sprintf("%q with a zero argument", name)})
		h.arg.SetEmpty(arg)
		empty, _ := h.arg.Append(codec.AppendBytes(nil, name), arg)
		if !slices.Equal(zero, empty) {
			calls = append(calls, emptyCall{empty, fmt.Sprintf("%q with an empty argument", name)})
		}
	}
	return calls
}

// TryEmptyArguments implements upkeep.Typed. It also tries each pair of calls, because one command often stores the nil
// map that another writes to.
func (m *machine[S]) TryEmptyArguments() error {
	saved, err := m.save()
	if err != nil {
		return err
	}
	var faults []error
	var harmless []emptyCall
	for _, call := range m.app.emptyCalls() {
		if err := m.tryCalls(saved, call); err != nil {
			faults = append(faults, fmt.Errorf("the command %s would stop every node: %w", call.text, err))
		} else {
			harmless = append(harmless, call)
		}
	}
	for _, second := range harmless {
		for _, first := range harmless {
			if err := m.tryCalls(saved, first, second); err != nil {
				faults = append(faults, fmt.Errorf("after %s, the command %s would stop every node: %w", first.text,
					second.text, err))
				break
			}
		}
	}
	return errors.Join(faults...)
}

func (m *machine[S]) tryCalls(saved []byte, calls ...emptyCall) (err error) {
	defer catch(&err)
	scratch := m.scratch()
	if err := scratch.load(saved); err != nil {
		return err
	}
	for _, call := range calls {
		name, arg := splitRequest(call.request)
		scratch.runCommand(name, arg, codec.RefuseUnknown)
	}
	return nil
}
