package main

import (
	"encoding/json"
	"io"
	"os"

	"github.com/paxbench/paxbench/internal/plaintext"
	"golang.org/x/sys/unix"
)

// A textWriter replaces control characters with visible escapes, so that text from files, file names and remote nodes
// cannot send commands to the terminal. Each Write must consist of whole characters.
type textWriter struct{ w io.Writer }

func (t textWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(t.w, plaintext.Lines(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// stdout returns the writer for plain text on standard output. Only binary data and text that has already been escaped
// may go directly to a.out.
func (a *app) stdout() io.Writer { return textWriter{a.out} }

// stderr returns the writer for plain text on standard error.
func (a *app) stderr() io.Writer { return textWriter{a.err} }

// A jsonWriter is the equivalent of textWriter for JSON. Its escapes do not change the decoded value.
type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(p []byte) (int, error) {
	if _, err := j.w.Write(plaintext.JSON(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// jsonEncoder returns an encoder whose output is safe to show on a terminal.
func jsonEncoder(w io.Writer) *json.Encoder { return json.NewEncoder(jsonWriter{w}) }

// terminal reports whether w is a terminal and returns its width, which is 0 if unknown.
func terminal(w io.Writer) (columns int, ok bool) {
	if f, ok := w.(*os.File); ok {
		if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			return int(size.Col), true
		}
	}
	return 0, false
}

func isTerminal(w io.Writer) bool {
	_, ok := terminal(w)
	return ok
}

// useColor reports whether w is a terminal and the environment allows colours (see no-color.org).
func useColor(w io.Writer) bool {
	return os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && isTerminal(w)
}
