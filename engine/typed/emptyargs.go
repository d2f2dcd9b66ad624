package typed

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/paxbench/paxbench/engine/typed/internal/codec"
)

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
