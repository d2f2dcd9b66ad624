package main

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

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
