package report

import (
	"cmp"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/peerstable"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/plaintext"
)

const (
	peersPrefix    = "peers" // file name prefix of the records from bench/peers
	failoverPrefix = "peers-failover"
)

// Peers holds the newest record of each kind that bench/peers writes, along with their file names.
type Peers struct {
	Runs         []PeersRun // the newest run for each Title, sorted by sortKey
	Failover     *peerstable.Failover
	FailoverFile string
	Curves       []CurveFile // sorted by curvesInOrder
}

// CurveFile is a curve record together with its file name.
type CurveFile struct {
	*peerstable.Curve
	File string
}

// PeersRun is the record of a comparison together with its file name.
type PeersRun struct {
	*peerstable.Record
	File string
}

// ReadPeers reads the records of bench/peers from dir and keeps the newest of each kind.
func ReadPeers(dir fs.FS) (p Peers, err error) {
	err = records(dir, peersPrefix, func(name string, text []byte) error {
		if !strings.HasPrefix(name, failoverPrefix) {
			r, err := peerstable.Decode(text, name)
			if err == nil {
				p.keep(PeersRun{r, name})
			}
			return err
		}
		r, err := peerstable.DecodeFailover(text, name)
		if err == nil && (p.Failover == nil || r.Started.After(p.Failover.Started)) {
			p.Failover, p.FailoverFile = r, name
		}
		return err
	})
	if err != nil {
		return p, err
	}
	slices.SortStableFunc(p.Runs, func(a, b PeersRun) int { return cmp.Compare(a.sortKey(), b.sortKey()) })
	return p, p.readCurves(dir)
}

// sortKey measures how far a run's setup is from the main comparison, which uses one process per replica and fsync. The
// main comparison has key 0 and is listed first.
func (r PeersRun) sortKey() (n int) {
	for i, other := range []bool{r.Config.Fresh, r.Config.Length > time.Second, r.Config.Single, !r.Config.Fsync} {
		if other {
			n += 1 << i
		}
	}
	return n
}

// keep adds r to p.Runs. If a run with the same title is already there, only the newer of the two is kept.
func (p *Peers) keep(r PeersRun) {
	i := slices.IndexFunc(p.Runs, func(o PeersRun) bool { return o.Title() == r.Title() })
	switch {
	case i < 0:
		p.Runs = append(p.Runs, r)
	case r.Started.After(p.Runs[i].Started):
		p.Runs[i] = r
	}
}

// peersSection writes the detail page for the comparison with other engines.
func (p Peers) peersSection(b *strings.Builder, where string, plots map[string]string) {
	b.WriteString("# Comparison with other engines\n\n")
	if len(p.Runs) == 0 {
		b.WriteString("Nothing is recorded yet. Run `make peers`; see bench/peers/README.md.\n")
	} else {
		b.WriteString("All engines run the same workloads with the same fsync policy, interleaved on one machine. " +
			"bench/peers/README.md describes the method and where it favors either side. " +
			"The row `pipe` is a baseline that replicates bytes without a consensus protocol.\n")
	}
	for i, r := range p.Runs {
		fmt.Fprintf(b, "\n## %s\n\nRecord: %s.\n\n", strings.ToUpper(r.Title()[:1])+r.Title()[1:],
			plaintext.Link(r.File, where+"/"+r.File))
		if i == 0 {
			r.plot(b, where, plots)
		}
		b.WriteString(r.Markdown())
	}
	b.WriteString("\n## Failover\n\n")
	if p.Failover == nil {
		b.WriteString("Nothing is recorded yet. Run `make peers-failover`.\n")
		return
	}
	fmt.Fprintf(b, "Record: %s.\n", plaintext.Link(p.FailoverFile, where+"/"+p.FailoverFile))
	b.WriteString(p.Failover.Markdown())
}

// plot adds one throughput plot for the "call" API and one for the "block" API. Each shows the cell with the smallest
// commands and, among those, the most commands in flight.
func (r PeersRun) plot(b *strings.Builder, where string, plots map[string]string) {
	for _, api := range []string{"call", "block"} {
		best := -1
		for i, c := range r.Cells {
			if c.API != api {
				continue
			}
			if best < 0 || c.Size < r.Cells[best].Size || c.Size == r.Cells[best].Size &&
				c.Outstanding > r.Cells[best].Outstanding {
				best = i
			}
		}
		if best < 0 {
			continue
		}
		chart := &rows{title: r.Cells[best].String() + ": throughput",
			label: "commands per second, median of the rounds", unit: perSecond}
		for _, e := range r.Engines {
			if rate := r.Rate(e.Name, best); rate > 0 {
				color := 1
				if peerstable.Ours(e.Name) {
					color = 0
				}
				chart.rows = append(chart.rows, row{label: e.Name, color: color, value: rate, text: result.Count(rate)})
			}
		}
		if len(chart.rows) == 0 {
			continue
		}
		file := peersPrefix + "-" + api + ".svg"
		plots[file] = chart.file()
		b.WriteString(image(chart.title, where, file))
	}
}
