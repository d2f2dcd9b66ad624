package typed

import (
	"fmt"
	"runtime/debug"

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
