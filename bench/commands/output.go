package commands

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/userfile"
)

// A destination is an output file and the flag that named it.
type destination struct{ flag, path string }

// destinations returns the files that a run writes in addition to its report.
func destinations(o *outputConfig, c *bench.Config) []destination {
	all := []destination{{"output", o.file}, {"history", c.History}}
	for _, path := range c.Profiles() {
		all = append(all, destination{"profile", path})
	}
	return all
}

// checkOutputs verifies that the output files and directories are writable and distinct, so that a mistake is reported
// before the run and not after it.
func (a *app) checkOutputs(o *outputConfig, c *bench.Config) error {
	if c.ProfileDir != "" {
		if err := userfile.CheckOutputDir(c.ProfileDir); err != nil {
			return cli.Usagef("--profile %s: %v", c.ProfileDir, err)
		}
	}
	if c.Cluster != bench.Remote {
		if err := userfile.CheckOutputDir(c.DataDir); err != nil {
			return cli.Usagef("--data-dir %s: %v", c.DataDir, err)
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
			if userfile.Same(d.path, other.path) {
				return cli.Usagef("--%s %s and --%s %s are the same file; use a separate file for each", other.flag,
					other.path, d.flag, d.path)
			}
		}
		if d.flag == "output" && goesTo(d.path, a.Out) {
			if o.format != "json" {
				return cli.Usagef("--output %s: the report is also written there; to get the record instead, use "+
					"--format json without --output", d.path)
			}
			o.file = "" // the JSON report on standard output already is the record
			continue
		}
		for _, other := range []struct {
			what string
			w    io.Writer
		}{{"report", a.Out}, {"progress", a.Err}} {
			if goesTo(d.path, other.w) {
				return cli.Usagef("--%s %s: the %s is also written there; use a separate file", d.flag, d.path,
					other.what)
			}
		}
		seen = append(seen, d)
	}
	return nil
}

// goesTo reports whether w writes to the file at path.
func goesTo(path string, w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && userfile.IsFile(path, f)
}

// check returns an error if the file cannot be written. A missing profile directory is fine, because the run creates
// it.
func (d destination) check() error {
	if _, err := os.Stat(filepath.Dir(d.path)); d.flag == "profile" && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := userfile.CheckOutput(d.path); err != nil {
		return cli.Usagef("--%s %s: %v", d.flag, d.path, err)
	}
	return nil
}

// checkRendered is the equivalent of checkOutputs for commands that read records. It refuses an output file that would
// overwrite one of the records, unless the format is JSON, which preserves the record.
func checkRendered(file, format string, records []string) error {
	if file == "" {
		return nil
	}
	if err := (destination{"output", file}).check(); err != nil {
		return err
	}
	for _, r := range records {
		if format != "json" && userfile.Same(file, r) {
			return cli.Usagef("--output %s: it would replace the record %s; name another file", file, r)
		}
	}
	return nil
}

// outputFailed warns that an output file could not be written, and makes the command exit with an error. The command
// still prints its report, so the measurement is not lost.
func (a *app) outputFailed(err error) {
	a.Warnf("%v; the report is still printed", err)
	a.Incomplete.Store(true)
}

// saveRecord writes record to the --output file, if there is one.
func (a *app) saveRecord(record any, o *outputConfig) {
	if o.file == "" {
		return
	}
	if err := a.writeTo(o.file, func(w io.Writer) error { return writeRecord(w, record) }); err != nil {
		a.outputFailed(err)
	}
}

// wantsOneScreen reports whether the report of a run is shortened. It stays whole if the record could not be saved.
func (a *app) wantsOneScreen(o *outputConfig) bool {
	return o.format == "text" && !o.verbose && cli.IsTerminal(a.Out) && !a.Incomplete.Load()
}

// howToSeeAll returns the last line of a shortened report.
func howToSeeAll(o *outputConfig) string {
	if info, err := os.Stat(o.file); err == nil && info.Mode().IsRegular() {
		return "for the whole report: " + cli.Quoted([]string{"paxbench", "report", o.file})
	}
	return "add -v for the whole report, or -o FILE for 'paxbench report FILE'"
}

// writeTo writes what encode produces to file, or to standard output if file is empty.
func (a *app) writeTo(file string, encode func(io.Writer) error) error {
	if file == "" {
		return encode(a.Out)
	}
	var b bytes.Buffer
	if err := encode(&b); err != nil {
		return err
	}
	return userfile.Write(file, b.Bytes())
}

// writePlots writes SVG files, given by name, into dir.
func writePlots(dir string, files map[string]string) error {
	err := os.MkdirAll(dir, 0o755)
	for name, svg := range files {
		err = cmp.Or(err, userfile.Write(filepath.Join(dir, name), []byte(svg)))
	}
	return err
}
