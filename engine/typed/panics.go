package typed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/paxbench/paxbench/wire"
)

// explainPanic returns the message with which a command's panic ends the process. The request may be confidential, and
// standard error often goes to a log service, so the message only names a file in dir.
func explainPanic(dir string, slot wire.Slot, cmd []byte, cause any) string {
	name, _ := splitRequest(cmd)
	text := fmt.Sprintf("typed: the command %q panicked in slot %d: %v\n"+
		"The command is in the log, so every node executes it again at each start. No data is lost: correct the function "+
		"for this argument, keep the version, and start all nodes with that build.\n", name, slot, cause)
	file, err := saveRequest(dir, slot, cmd)
	if err != nil {
		return text + fmt.Sprintf("The request could not be saved: %v", err)
	}
	return text + "The command's method DecodeRequest returns the argument from this file, which you may then delete: " + file
}

// saveRequest writes cmd to a file that only its owner can read. In a data directory, each start replaces the same file.
// If dir is empty, the file is a new one in the temporary directory.
func saveRequest(dir string, slot wire.Slot, cmd []byte) (path string, err error) {
	name := fmt.Sprint("panicked-request-", slot)
	f, err := os.CreateTemp(dir, name+"-")
	if err != nil {
		return "", err
	}
	_, err = f.Write(cmd)
	err = errors.Join(err, f.Close())
	path = f.Name()
	if err == nil && dir != "" {
		path = filepath.Join(dir, name)
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return filepath.Abs(path)
}

// catch turns a panic into an error with its stack. It must be deferred directly.
func catch(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
	}
}
