package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/userfile"
)

// These are the names of the files of a published set, relative to its directory.
const (
	planFile       = "experiments.txt"
	experimentsDir = "experiments"
	exampleRun     = "example"
)

// Published is a published set: a directory of records whose experiments are listed in its experiments.txt.
type Published struct {
	Experiments []*PublishedExperiment

	runs    []Run
	peers   Peers
	groups  *experiment.GroupsRecord
	systems []publishedSystems
	filled  *systems.Record // nil if it has not been recorded
	chores  *choresRecord   // nil if it has not been recorded
	wire    *wireRecord     // nil if it has not been recorded
}

// PublishedExperiment is one experiment of a published set.
type PublishedExperiment struct {
	Name string
	// Times multiplies the number of rounds. It is more than 1 for an experiment whose figures vary much.
	Times int
	// Rows lists the configurations, starting with the baseline. In each, Name is the table that shows it, and Value is
	// the label of its row.
	Rows   []experiment.Setting
	Flags  []string         // the flags of the run command for each row
	Record *PublishedRecord // nil if the experiment has not been recorded
}

// File returns the path of the experiment's record, relative to the set's directory.
func (e *PublishedExperiment) File() string { return path.Join(experimentsDir, e.Name+".json") }

// PublishedRecord is the compact record of a sweep: it has the summaries, but not the single runs. Flags and Histograms
// have one entry for each summary.
type PublishedRecord struct {
	experiment.SweepRecord
	Started    time.Time          `json:"started"`
	Env        env.Info           `json:"env"`
	Flags      []string           `json:"flags"`
	Acked      uint64             `json:"acked"`      // acknowledged writes that the audits checked, in all runs
	Histograms []result.Histogram `json:"histograms"` // the response times of all rounds together
	// Phases holds each summary's response times before, during and after its faults. A summary without a fault has none.
	Phases [][]result.Histogram `json:"phases,omitempty"`
	// Unanswered counts the operations that each of a summary's Phases leaves out, or else its one histogram.
	Unanswered [][]int64 `json:"unanswered,omitempty"`
}

// ReadPublished reads the published set in dir.
func ReadPublished(dir fs.FS) (*Published, error) {
	text, err := userfile.ReadFS(dir, planFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("report: the directory has no %s, which lists what is published; 'paxbench report' "+
			"shows other records", planFile)
	}
	p := &Published{}
	if err == nil {
		p.Experiments, err = parsePlan(string(text))
	}
	if err != nil {
		return nil, fmt.Errorf("report: %w", err)
	}
	for _, e := range p.Experiments {
		if e.Record, err = readPublishedRecord(dir, e.File()); err != nil {
			return nil, fmt.Errorf("report: %s: %w", e.File(), err)
		}
	}
	if p.runs, err = ReadRuns(dir); err != nil {
		return nil, err
	}
	if p.peers, err = ReadPeers(dir); err != nil {
		return nil, err
	}
	if p.systems, err = readSystems(dir); err != nil {
		return nil, err
	}
	if p.filled, err = readFilled(dir); err != nil {
		return nil, err
	}
	if p.chores, err = readChores(dir); err != nil {
		return nil, err
	}
	if p.wire, err = readWire(dir); err != nil {
		return nil, err
	}
	p.groups, err = ReadGroups(dir)
	return p, err
}

// parsePlan parses experiments.txt, whose format is described at the top of that file.
func parsePlan(text string) (all []*PublishedExperiment, err error) {
	var shared string
	for n, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		name, flags, header := strings.Cut(line, "]")
		switch cells := strings.Split(line, "|"); {
		case line == "" || line[0] == '#':
		case header && line[0] == '[':
			e := &PublishedExperiment{Name: name[1:], Times: 1}
			if before, times, ok := strings.Cut(e.Name, " x"); ok {
				n, _ := strconv.Atoi(times)
				e.Name, e.Times = before, max(n, 1)
			}
			all, shared = append(all, e), flags
		case len(cells) == 3 && len(all) > 0:
			e := all[len(all)-1]
			e.Rows = append(e.Rows, experiment.Setting{Name: strings.TrimSpace(cells[0]),
				Value: strings.TrimSpace(cells[1])})
			e.Flags = append(e.Flags, strings.TrimSpace(shared+strings.TrimRight(cells[2], " ")))
		default:
			return nil, fmt.Errorf("%s, line %d: want '[experiment] flags', followed by lines of 'table | label | flags'",
				planFile, n+1)
		}
	}
	return all, nil
}

// readPublishedRecord returns nil if the file does not exist.
func readPublishedRecord(dir fs.FS, file string) (*PublishedRecord, error) {
	text, err := userfile.ReadFS(dir, file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		_, err = experiment.Decode(text) // checks the schema version and the size limits
	}
	r := &PublishedRecord{}
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err == nil && (len(r.Summaries) == 0 || len(r.Flags) != len(r.Summaries)) {
		err = errors.New("the file was not written by 'make results'")
	}
	for i := range r.Summaries {
		if err == nil && len(r.Summaries[i].Settings) != 1 {
			err = fmt.Errorf("summaries[%d] does not name its table and row", i)
		}
	}
	for _, h := range append(slices.Concat(r.Phases...), r.Histograms...) {
		if err == nil && h != "" {
			_, err = h.Decode()
		}
	}
	return r, err
}

// Compact returns the record to publish for a complete sweep. runs is the directory that holds the sweep's runs, and
// flags has one entry for each of its summaries. The record does not contain the machine's directory names.
func Compact(sweep *experiment.SweepRecord, runs fs.FS, flags []string) (*PublishedRecord, error) {
	r := &PublishedRecord{Flags: allWithoutPaths(flags), SweepRecord: experiment.SweepRecord{Head: sweep.Head,
		Rows: []experiment.SweepRow{}, Summaries: slices.Clone(sweep.Summarize())}}
	var syncs []float64
	for i, s := range r.Summaries {
		r.Summaries[i].Reasons = allWithoutPaths(s.Reasons)
		all := load.NewHistogram()
		var shown []*result.Result
		for _, row := range sweep.Rows {
			if row.Error != "" || !slices.Equal(row.Settings, s.Settings) {
				continue
			}
			text, err := userfile.ReadFS(runs, row.File)
			if err != nil {
				return nil, fmt.Errorf("report: %w", err)
			}
			run, err := result.Decode(bytes.NewReader(text))
			if err != nil {
				return nil, fmt.Errorf("report: %s: %w", row.File, err)
			}
			if r.Acked += run.Safety.Acked; r.Started.IsZero() {
				r.Started, r.Env = run.Started, run.Env
				r.Env.Disk.Path, r.Env.Disk.Mount = withoutPaths(r.Env.Disk.Path), withoutPaths(r.Env.Disk.Mount)
			}
			syncs = append(syncs, float64(run.Env.SyncNanos))
			if h, _ := run.Distribution("response"); h != nil && s.Figures != nil { // Decode has checked the histogram
				all.Merge(h)
				shown = append(shown, run)
			}
		}
		r.Histograms = append(r.Histograms, result.NewHistogram(all))
		r.Phases = append(r.Phases, nil)
		phases, unanswered := poolPhases(shown)
		r.Unanswered = append(r.Unanswered, unanswered)
		if len(phases) > 1 {
			r.Phases[i] = phases
		}
	}
	if syncs != nil {
		r.Env.SyncNanos = int64(experiment.NewFigure(syncs).Median)
	}
	return r, nil
}

// absolutePath matches an absolute path and the character before it. It does not match the "/s" in "1,000/s".
var absolutePath = regexp.MustCompile(`(^|[^\w./-])/[^\s"':;,()]+`)

// withoutPaths returns the first line of text, with "PATH" in place of each absolute path. The later lines of an error
// may hold the end of a node's log.
func withoutPaths(text string) string {
	text, _, _ = strings.Cut(text, "\n")
	return absolutePath.ReplaceAllString(text, "${1}PATH")
}

func allWithoutPaths(texts []string) (all []string) {
	for _, text := range texts {
		all = append(all, withoutPaths(text))
	}
	return all
}
