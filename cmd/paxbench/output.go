package main

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

var formats = []string{"text", "json", "markdown", "go"}

// destination is a file that a user has asked for.
type destination struct{ flag, path string }

// destinations are the files that a run writes besides its report.
func destinations(o *outputConfig, c *bench.Config) []destination {
	all := []destination{{"output", o.file}, {"history", c.History}}
	for _, path := range c.Profiles() {
		all = append(all, destination{"profile", path})
	}
	return all
}

// checkOutputs finds out before a run what would fail only after it.
func (a *app) checkOutputs(o *outputConfig, c *bench.Config) error {
	if c.ProfileDir != "" {
		if err := output.CheckDir(c.ProfileDir); err != nil {
			return usagef("--profile %s: %v", c.ProfileDir, err)
		}
	}
	if c.Cluster != bench.Remote {
		if err := output.CheckDir(c.DataDir); err != nil {
			return usagef("--data-dir %s: %v", c.DataDir, err)
		}
	}
	var seen []destination
	for _, d := range destinations(o, c) {
		if d.path == "" {
			continue
		}
		if err := d.check(); err != nil {
			return err
		}
		for _, other := range seen {
			if output.Same(d.path, other.path) {
				return usagef("--%s %s and --%s %s are one file; give each a file of its own", other.flag, other.path, d.flag, d.path)
			}
		}
		if d.flag == "output" && goesTo(d.path, a.out) {
			if o.format != "json" {
				return usagef("--output %s: the report goes there, too; to have the record there instead, use --format json without --output", d.path)
			}
			o.file = "" // the report is the record
			continue
		}
		for _, other := range []struct {
			what string
			w    io.Writer
		}{{"report", a.out}, {"progress", a.err}} {
			if goesTo(d.path, other.w) {
				return usagef("--%s %s: the %s goes there, too; give it a file of its own", d.flag, d.path, other.what)
			}
		}
		seen = append(seen, d)
	}
	return nil
}

// goesTo reports whether what is written to w ends up in the file that path names.
func goesTo(path string, w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && output.IsFile(path, f)
}

// check says why the file cannot be written. What does not exist yet in a directory of profiles is made with it.
func (d destination) check() error {
	if _, err := os.Stat(filepath.Dir(d.path)); d.flag == "profile" && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := output.Check(d.path); err != nil {
		return usagef("--%s %s: %v", d.flag, d.path, err)
	}
	return nil
}

// checkRendered is checkOutputs for what is made of records: none of them may be lost by it. As JSON a record can take its own
// place.
func checkRendered(file, format string, records []string) error {
	if file == "" {
		return nil
	}
	if err := (destination{"output", file}).check(); err != nil {
		return err
	}
	for _, r := range records {
		if format != "json" && output.Same(file, r) {
			return usagef("--output %s: it would replace the record %s; name another file", file, r)
		}
	}
	return nil
}

// unwritten tells that an output could not be written, at once and with the exit code. What was measured is not lost with it: the
// report follows.
func (a *app) unwritten(err error) {
	a.warnf("%v; the report follows all the same", err)
	a.incomplete.Store(true)
}

// keep writes a record to the file, if one was asked for.
func (a *app) keep(record any, o *outputConfig) {
	if o.file == "" {
		return
	}
	if err := writeTo(o.file, func(w io.Writer) error { return table.JSON(w, record) }); err != nil {
		a.unwritten(err)
	}
}

func writeTo(file string, encode func(io.Writer) error) error {
	var b bytes.Buffer
	if err := encode(&b); err != nil {
		return err
	}
	return output.Write(file, b.Bytes())
}

// render writes a result to w in one of formats.
func render(w io.Writer, r *result.Result, format string, noColor bool) error {
	if format == "go" {
		return r.GoBench(w)
	}
	return writePage(w, r, format, noColor)
}
