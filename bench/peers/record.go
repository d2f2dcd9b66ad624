package main

import (
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/internal/userfile"
)

// The record types are defined in the main module, which also renders them as tables.
type (
	record       = peerstable.Record
	runConfig    = peerstable.Config
	engineRecord = peerstable.Engine
	cell         = peerstable.Cell
	sample       = peerstable.Sample
	invalid      = peerstable.Invalid
)

func newSample(round int, engine string, at int, r peer.Result, used usage) sample {
	n := float64(max(1, r.Commands))
	return sample{
		Round: round, Engine: engine, Cell: at, PerSecond: r.PerSecond, Latency: r.Latency, Commands: r.Commands,
		CPUSeconds: float64(used.CPUNanos) / 1e9 / n * 1e6, Allocs: float64(used.Mallocs) / n,
		DiskBytes: float64(used.Disk.WriteBytes) / n, Flushes: float64(used.Disk.Flushes) / n * 1e3,
	}
}

func readRecord(path string) (*record, error) {
	b, err := userfile.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return peerstable.Decode(b, path)
}

// moduleVersion returns the version of a module in this binary. For paxbench itself, it returns the commit.
func moduleVersion(module string) string {
	if module == "github.com/paxbench/paxbench" {
		_, commit, modified := env.Version()
		if modified {
			commit += " and changes"
		}
		return commit
	}
	info, _ := debug.ReadBuildInfo()
	return dependency(info, module)
}

// dependency returns the version of module in a program's build information.
func dependency(info *debug.BuildInfo, module string) string {
	for _, d := range cmp.Or(info, &debug.BuildInfo{}).Deps {
		if d.Path == module {
			return d.Version
		}
	}
	return "unknown"
}

// describe returns an engine's description for a record. procs is the GOMAXPROCS of its processes.
func describe(e peer.Engine, procs int) (engineRecord, error) {
	version := moduleVersion(e.Module)
	if e.Program != nil {
		program, err := e.Program()
		if err != nil {
			return engineRecord{}, err
		}
		info, _ := buildinfo.ReadFile(program) // the version is unknown if it fails
		version = dependency(info, e.Module)
	}
	return engineRecord{Name: e.Name, Module: e.Module, Version: version, Settings: e.Settings, Procs: procs}, nil
}

// measurement holds the flags that run, failover and curve share: the data directory and the output file.
type measurement struct {
	dir    string
	output string // if empty, a timestamped name in defaultDir
}

// defaultDir is the default directory for records.
const defaultDir = "../../results"

// flags returns a command's flag set with the shared flags defined. output is the default for --output.
func (m *measurement) flags(name, output string) *flag.FlagSet {
	set := flag.NewFlagSet(name, flag.ContinueOnError)
	set.StringVar(&m.dir, "dir", ".", "directory for the replicas' data; it must be on a real disk")
	set.StringVar(&m.output, "output", output, "file for the record; if empty, "+defaultDir+"/KIND-TIME.json")
	return set
}

// disk returns the file system that holds the data directory. If fsync is true, it rejects an in-memory file system. It
// also checks that the output is writable.
func (m *measurement) disk(fsync bool) (env.Disk, error) {
	if err := checkOutput(m.output); err != nil {
		return env.Disk{}, err
	}
	disk, err := env.DiskOf(m.dir)
	if err == nil && fsync && disk.Memory() {
		err = fmt.Errorf("%w: --dir %s is in memory (%s), where fsync is not durable; choose a disk", errUsage, m.dir,
			disk.Type)
	}
	return disk, err
}

// checkOutput checks that the record can be written, so that a bad path fails before minutes of measurement rather than
// after.
func checkOutput(path string) error {
	dir := defaultDir
	if path != "" {
		dir = filepath.Dir(path)
	}
	err := userfile.CheckOutputDir(dir)
	if _, missing := os.Stat(dir); err == nil && path != "" && missing == nil {
		err = userfile.CheckOutput(path)
	}
	if err != nil {
		return fmt.Errorf("%w: --output %s: %w", errUsage, path, err)
	}
	return nil
}

func writeJSON(path string, v any) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	b, err := json.MarshalIndent(v, "", " ")
	if err != nil {
		return err
	}
	return userfile.Write(path, append(b, '\n'))
}

// finish completes a record, writes it, and prints its tables. err is the error that ended the measurement, if any. The
// tables are printed even if the record cannot be written.
func (m *measurement) finish(rec any, head *peerstable.Head, machine *env.Info, invalid *[]invalid,
	tables func() string, err error) error {
	stolen := machine.StealNanos
	*machine = env.Collect(m.dir)
	machine.StealNanos = stolen
	head.Elapsed, head.Partial = time.Since(head.Started), err != nil
	if m.output == "" {
		m.output = defaultDir + "/" + head.Kind + "-" + head.Started.Format("20060102-150405") + ".json"
	}
	unwritten := writeJSON(m.output, rec)
	if unwritten == nil {
		fmt.Fprintf(os.Stderr, "recorded in %s\n", m.output)
	}
	fmt.Print(tables())
	if err = errors.Join(err, unwritten); err == nil && len(*invalid) > 0 {
		return fmt.Errorf("%w: %d sessions or trials, see the record", errInvalid, len(*invalid))
	}
	return err
}
