// Package peerstable defines the records that bench/peers writes when it compares
// this engine with others, and renders them as Markdown tables.
//
// The records are defined here because the main module reads them too. bench/peers is a separate module, which keeps
// the other engines out of the main module's dependencies.
package peerstable

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/userfile"
)

// SchemaVersion is the schema version of all records in this package.
const SchemaVersion = 1

// These are values of Head.Kind.
const (
	KindRun      = "peers"
	KindFailover = "peers-failover"
)

// Head holds the fields that every record starts with. Later versions may add fields to a record but never remove one.
// Times are in nanoseconds.
type Head struct {
	SchemaVersion int           `json:"schema_version"`
	Kind          string        `json:"kind"`
	Partial       bool          `json:"partial"`
	Started       time.Time     `json:"started"`
	Elapsed       time.Duration `json:"elapsed_ns"`
}

// Begin returns the Head of a record that starts now.
func Begin(kind string) Head {
	return Head{SchemaVersion: SchemaVersion, Kind: kind, Started: time.Now().UTC()}
}

// Record holds everything that one comparison run measured.
type Record struct {
	Head
	Config  Config    `json:"config"`
	Env     env.Info  `json:"env"`
	Engines []Engine  `json:"engines"`
	Cells   []Cell    `json:"cells"`
	Samples []Sample  `json:"samples"`
	Invalid []Invalid `json:"invalid"` // sessions that produced no samples, with the reason
}

// Config holds the settings of a comparison run.
type Config struct {
	Rounds   int           `json:"rounds"`
	Replicas int           `json:"replicas"`
	Single   bool          `json:"one_process"`
	Fsync    bool          `json:"fsync"`
	Fresh    bool          `json:"fresh,omitempty"` // start a new cluster for each cell
	GOGC     int           `json:"gogc"`
	Matrix   string        `json:"cells"`
	Fill     time.Duration `json:"fill_ns"`   // load applied before the first cell of a session
	Warmup   time.Duration `json:"warmup_ns"` // warm-up before each cell
	Length   time.Duration `json:"length_ns"` // measured time of each cell
	API      string        `json:"generator"` // describes where the load generator runs
}

// Engine describes one of the engines being compared.
type Engine struct {
	Name     string `json:"name"`
	Module   string `json:"module"`
	Version  string `json:"version"`
	Settings string `json:"settings"`
	// Procs is the GOMAXPROCS of each process. It is 0 if the Go runtime chose the value or if it was not recorded.
	Procs int `json:"procs,omitempty"`
}

// Ours reports whether name is this repository's engine. The tables give ratios between that engine and the others.
func Ours(name string) bool { return strings.HasPrefix(name, "paxbench") }

// Cell is one workload of the comparison. Every engine runs it in the same way.
type Cell struct {
	// API selects how commands are submitted:
	//
	//   - "call": one call and one completion per command
	//   - "block": one call and one completion per block of commands
	//   - "open": calls in an open loop, at half the rate that the closed loop reached
	//   - "rate": calls in an open loop, at PerSecond
	//   - "read": linearizable reads
	//   - "mix": nine reads for each write
	//   - "connections": calls from another process, with one connection for each command in flight
	API         string `json:"api"`
	Size        int    `json:"size"`        // bytes per command
	Outstanding int    `json:"outstanding"` // commands in flight
	Block       int    `json:"block"`       // commands per block; 1 for calls

	PerSecond float64 `json:"commands_per_s,omitempty"` // the offered rate if API is "rate", otherwise 0
	Groups    int     `json:"groups,omitempty"`         // if set, the commands go round-robin to this many groups

	// Callers means that each operation in flight is a goroutine that makes blocking calls, and that reads are queries
	// whose answers are checked. Otherwise one goroutine makes asynchronous calls, and a read only confirms leadership.
	Callers bool `json:"callers,omitempty"`
}

func (c Cell) String() string {
	if c.PerSecond > 0 {
		return fmt.Sprintf("calls %dB at %s/s", c.Size, result.Count(c.PerSecond))
	}
	if c.API == "open" {
		return fmt.Sprintf("open loop of calls %dB, at half of each engine's own rate at %s", c.Size, c.Reference())
	}
	if c.Groups > 0 {
		return fmt.Sprintf("%s %dB x %d, groups: %d", c.API, c.Size, c.Outstanding, c.Groups)
	}
	if c.Callers {
		return fmt.Sprintf("%s %dB x %d, blocking", c.API, c.Size, c.Outstanding)
	}
	if c.Block == 1 {
		return fmt.Sprintf("%s %dB x %d", c.API, c.Size, c.Outstanding)
	}
	return fmt.Sprintf("%s %dB x %d (%d x %d)", c.API, c.Size, c.Outstanding, c.Block, c.Outstanding/c.Block)
}

// Reference returns the closed-loop cell that sets the rate of an "open" cell. The open loop runs at half of that
// cell's throughput.
func (c Cell) Reference() Cell {
	return Cell{API: "call", Size: c.Size, Outstanding: c.Outstanding, Block: 1}
}

// Times summarizes the latencies of a load. Each latency runs from the call to Propose until completion, in
// nanoseconds.
type Times struct {
	P50  int64 `json:"p50"`
	P99  int64 `json:"p99"`
	P999 int64 `json:"p999"`
	Max  int64 `json:"max"`
}

// Sample is the measurement of one engine on one cell in one round. Only sessions that passed verification yield
// samples.
type Sample struct {
	Round     int     `json:"round"`
	Engine    string  `json:"engine"`
	Cell      int     `json:"cell"` // index into Cells
	PerSecond float64 `json:"commands_per_s"`
	Latency   Times   `json:"latency_ns"`
	Commands  uint64  `json:"commands"`
	// CPUSeconds and Allocs cover all processes, including the load generator. DiskBytes and Flushes cover the entire
	// device, including writes by other programs.
	CPUSeconds float64 `json:"cpu_s_per_million"`
	Allocs     float64 `json:"allocs_per_command"`
	DiskBytes  float64 `json:"disk_bytes_per_command"`
	Flushes    float64 `json:"flushes_per_thousand"` // flushes of the device's write cache
}

// Invalid describes a session or trial that is excluded from the results.
type Invalid struct {
	Round  int    `json:"round"`
	Engine string `json:"engine"`
	Why    string `json:"why"`
}

// String returns a one-line description. It omits the later lines of Why, which may hold the end of a process's log.
func (v Invalid) String() string {
	why, _, _ := strings.Cut(v.Why, "\n")
	return fmt.Sprintf("INVALID, not counted: %s in round %d: %s", v.Engine, v.Round+1, why)
}

// Decode decodes a Record. Error messages start with where, which is usually the file name.
func Decode(b []byte, where string) (*Record, error) {
	r, err := decode[Record](b, where, KindRun)
	if err != nil {
		return nil, err
	}
	for i, s := range r.Samples {
		if s.Cell < 0 || s.Cell >= len(r.Cells) {
			return nil, fmt.Errorf("%s: sample %d refers to cell %d, but the record has %d cells", where, i, s.Cell,
				len(r.Cells))
		}
	}
	return r, nil
}

// DecodeFailover decodes a Failover. Error messages start with where, which is usually the file name.
func DecodeFailover(b []byte, where string) (*Failover, error) {
	return decode[Failover](b, where, KindFailover)
}

// decode decodes a record, and checks its schema version and that it is of the given kind.
func decode[T any](b []byte, where, kind string) (*T, error) {
	var head struct {
		Kind          string `json:"kind"`
		SchemaVersion int    `json:"schema_version"`
	}
	r := new(T)
	b, err := userfile.Text(b)
	if err == nil {
		err = userfile.CheckJSON(b)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", where, err)
	}
	if err := errors.Join(json.Unmarshal(b, &head), json.Unmarshal(b, r)); err != nil {
		return nil, fmt.Errorf("%s: %w", where, err)
	}
	if head.Kind != kind || head.SchemaVersion != SchemaVersion {
		return nil, fmt.Errorf("%s: the record has kind %q and schema version %d; want kind %q and version %d", where,
			head.Kind, head.SchemaVersion, kind, SchemaVersion)
	}
	return r, nil
}
