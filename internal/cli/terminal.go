package cli

import (
	"encoding/json"
	"io"
	"os"

	"github.com/paxbench/paxbench/internal/render"
	"golang.org/x/sys/unix"
)

// A TextWriter replaces control characters with visible escapes, so that text from files, file names and remote nodes
// cannot send commands to the terminal. Each Write must consist of whole characters.
type TextWriter struct{ W io.Writer }

func (t TextWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(t.W, render.EscapeLines(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Stdout returns the writer for plain text on standard output. Only binary data and text that has already been escaped
// may go directly to a.Out.
func (a *App) Stdout() io.Writer { return TextWriter{a.Out} }

// Stderr returns the writer for plain text on standard error.
func (a *App) Stderr() io.Writer { return TextWriter{a.Err} }

// A JSONWriter is the equivalent of TextWriter for JSON. Its escapes do not change the decoded value.
type JSONWriter struct{ W io.Writer }

func (j JSONWriter) Write(p []byte) (int, error) {
	if _, err := j.W.Write(render.EscapeJSON(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// JSONEncoder returns an encoder whose output is safe to show on a terminal.
func JSONEncoder(w io.Writer) *json.Encoder { return json.NewEncoder(JSONWriter{w}) }

// terminal reports whether w is a terminal and returns its width, which is 0 if unknown.
func terminal(w io.Writer) (columns int, ok bool) {
	if f, ok := w.(*os.File); ok {
		if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			return int(size.Col), true
		}
	}
	return 0, false
}

func IsTerminal(w io.Writer) bool {
	_, ok := terminal(w)
	return ok
}

// UseColor reports whether w is a terminal and the environment allows colours (see no-color.org).
func UseColor(w io.Writer) bool {
	return os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && IsTerminal(w)
}

// Columns returns the width of the terminal w, or 0 if it is unknown.
func Columns(w io.Writer) int {
	columns, _ := terminal(w)
	return columns
}
