package result

import (
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"

	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/table"
	"golang.org/x/sys/unix"
)

// TextOptions controls the look of a text report.
//
// Deprecated: Pass the color argument to [table.Page.Text].
type TextOptions struct {
	Color bool
}

// UseColor reports whether f is a terminal that supports color, and NO_COLOR is not set.
//
// Deprecated: Decide this in your own program.
func UseColor(f *os.File) bool {
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}

// Text writes the report as plain text.
//
// Deprecated: Use r.Page().Text.
func (r *Result) Text(w io.Writer, o TextOptions) error { return r.Page().Text(w, o.Color) }

// Markdown writes the report as Markdown.
//
// Deprecated: Use r.Page().Markdown.
func (r *Result) Markdown(w io.Writer) error { return r.Page().Markdown(w) }

// Table is one table of a report. The first column names the rows.
//
// Deprecated: Use [table.Part].
type Table struct {
	Name string
	Note string // how to read the table
	Head []string
	Rows [][]string
}

// Tables returns the tables of the report. A run that violated safety has none.
//
// Deprecated: Use [Result.Parts].
func (r *Result) Tables() (all []Table) {
	if r.Shown().Voided {
		return nil
	}
	for _, p := range r.Parts() {
		if len(p.Table.Rows) > 0 {
			all = append(all, Table{p.Name[:1] + strings.ToLower(p.Name[1:]), p.Words, p.Table.Head, p.Table.Rows})
		}
	}
	return all
}

// StageNames lists the names of the stages in order.
//
// Deprecated: Use [Stages.Each].
var StageNames = []string{"queue", "batch", "wal", "quorum", "apply"}

// StageOf returns the latency of the named stage. It panics if there is no such stage.
//
// Deprecated: Use [Stages.Each].
func (s *Stages) StageOf(name string) Latency {
	for _, stage := range s.Each() {
		if stage.Name == name {
			return stage.Latency
		}
	}
	panic(fmt.Sprintf("result: no stage %q", name))
}

// sayToFunc implements the deprecated form of Say, whose argument is a function with the signature of table.Page.Say.
func (r *Result) sayToFunc(to any) {
	var say func(name, format string, args ...any)
	reflect.ValueOf(&say).Elem().Set(reflect.ValueOf(to)) // Unlike a type assertion, this accepts named function types.
	var p table.Page
	r.Say(&p)
	for _, l := range p.Lines {
		say(l.Name, "%s", l.Text)
	}
}

// Invalidate marks the result as invalid and adds the reason, whose code it guesses from the text.
//
// Deprecated: Use [Validity.Add].
func (r *Result) Invalidate(format string, args ...any) {
	r.Validity.Add(reason.Read("", fmt.Sprintf(format, args...)))
}

// CauseOf guesses the cause of a reason from its text.
//
// Deprecated: Use the codes that [Validity.All] returns.
func CauseOf(text string) Cause { return causeOf(reason.Read("", text).Code) }
