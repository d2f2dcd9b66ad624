package engine

import (
	"fmt"
	"reflect"
)

// checkMachine returns an error if a node cannot run sm as its author has meant it.
func checkMachine(sm StateMachine) error {
	if simple, ok := sm.(interface{ check() error }); ok { // sm is, or embeds, a Simple
		if err := simple.check(); err != nil {
			return err
		}
	}
	return checkNearMisses(sm)
}

// checkNearMisses returns an error if sm seems meant to implement an optional interface, but does not. The compiler
// accepts a method with the wrong signature or receiver, and the engine would silently never call it.
func checkNearMisses(sm StateMachine) error {
	t := reflect.TypeOf(sm)
	if t == nil { // an auxiliary node needs none
		return nil
	}
	all := t
	if t.Kind() != reflect.Pointer {
		all = reflect.PointerTo(t)
	}
	has := func(_ reflect.Method, ok bool) bool { return ok } // with constant names, the linker keeps no other methods
	opensAndCloses := has(all.MethodByName("Open")) && has(all.MethodByName("Close"))
	for _, x := range []struct {
		meant           bool
		methods, effect string
		needs           reflect.Type
	}{
		{has(all.MethodByName("Commit")) || opensAndCloses, "Commit, or Open and Close",
			"never open, commit or close it", reflect.TypeFor[DiskStateMachine]()},
		{has(all.MethodByName("SetTime")), "SetTime", "never set its time", reflect.TypeFor[Clocked]()},
		{has(all.MethodByName("MigrateVersion")), "MigrateVersion", "never migrate it", reflect.TypeFor[Migrator]()},
		{has(all.MethodByName("StateHash")), "StateHash", "never compare its replicas", reflect.TypeFor[Hasher]()},
	} {
		if x.meant && !t.Implements(x.needs) {
			return fmt.Errorf("engine: the state machine %v has %s, but is not an engine.%s, so the engine would %s. The "+
				"compiler names the cause in 'var _ engine.%[3]s = yourStateMachine'. If the method has another purpose, "+
				"rename it", t, x.methods, x.needs.Name(), x.effect)
		}
	}
	return nil
}
