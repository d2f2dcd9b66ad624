package engine

import (
	"log/slog"
	"reflect"
)

// checkMachine returns an error if sm is, or embeds, a Simple that a node cannot run.
func checkMachine(sm StateMachine) error {
	if simple, ok := sm.(interface{ check() error }); ok {
		return simple.check()
	}
	return nil
}

// warnOfNearMisses logs each optional interface that sm seems meant to implement, but does not. The compiler accepts a
// method with the wrong signature or receiver, and the engine would silently never call it. That is no error, because a
// state machine may have an unrelated method of the same name.
func warnOfNearMisses(sm StateMachine, log *slog.Logger) {
	t := reflect.TypeOf(sm)
	if t == nil { // an auxiliary node needs none
		return
	}
	all := t
	if t.Kind() != reflect.Pointer {
		all = reflect.PointerTo(t)
	}
	has := func(_ reflect.Method, ok bool) bool { return ok } // with constant names, the linker keeps no other methods
	for _, x := range []struct {
		meant  bool
		name   string
		needs  reflect.Type
		effect string
	}{
		{has(all.MethodByName("Commit")) || has(all.MethodByName("Open")) && has(all.MethodByName("Close")),
			"DiskStateMachine", reflect.TypeFor[DiskStateMachine](), "treats it as a state in memory, and never opens, " +
				"commits or closes it"},
		{has(all.MethodByName("SetTime")), "Clocked", reflect.TypeFor[Clocked](), "never sets its time"},
		{has(all.MethodByName("MigrateVersion")), "Migrator", reflect.TypeFor[Migrator](), "never migrates it"},
		{has(all.MethodByName("StateHash")), "Hasher", reflect.TypeFor[Hasher](), "cannot compare the replicas"},
	} {
		if x.meant && !t.Implements(x.needs) {
			log.Warn("the state machine is not an engine."+x.name+" although it has such methods, so the engine "+x.effect+
				"; if that is a mistake, the compiler names the cause in: var _ engine."+x.name+" = yourStateMachine",
				"type", t.String())
		}
	}
}
