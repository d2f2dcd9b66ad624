package report

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/userfile"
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

const curvePrefix = "curve" // file name prefix of curve records

// curvesInOrder sorts closed loops before open loops, and then by increasing delay. If two curves compare equal,
// readCurves keeps only the newer one.
func curvesInOrder(a, b CurveFile) int {
	open := map[bool]int{true: 1}
	return cmp.Or(open[a.Open()]-open[b.Open()], cmp.Compare(a.Config.Delay, b.Config.Delay))
}

func (p *Peers) readCurves(dir fs.FS) error {
	return records(dir, curvePrefix, func(name string, text []byte) error {
		c, err := peerstable.DecodeCurve(text, name)
		if err != nil {
			return err
		}
		found := CurveFile{c, name}
		at, old := slices.BinarySearchFunc(p.Curves, found, curvesInOrder)
		switch {
		case !old:
			p.Curves = slices.Insert(p.Curves, at, found)
		case c.Started.After(p.Curves[at].Started):
			p.Curves[at] = found
		}
		return nil
	})
}

// groupsFile is the name of the record that `make groups` writes.
const groupsFile = "groups.json"

// ReadGroups reads groups.json from a directory of records. It returns nil if the file does not exist.
func ReadGroups(dir fs.FS) (*experiment.GroupsRecord, error) {
	text, err := userfile.ReadFS(dir, groupsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("report: %w", err)
	}
	r, err := experiment.Decode(text)
	groups, ok := r.(*experiment.GroupsRecord)
	if err == nil && !ok {
		err = errors.New("the file was not written by 'paxbench groups'")
	}
	if err != nil {
		return nil, fmt.Errorf("report: %s: %w", groupsFile, err)
	}
	return groups, nil
}

// records calls read for each JSON file in dir whose name starts with prefix, in name order.
func records(dir fs.FS, prefix string, read func(name string, text []byte) error) error {
	names, err := fs.Glob(dir, prefix+"*.json")
	for _, name := range names {
		text, err := userfile.ReadFS(dir, name)
		if err == nil {
			err = read(name, text)
		}
		if err != nil {
			return fmt.Errorf("report: %w", err)
		}
	}
	return err
}

// ReadRuns reads the records of single runs in dir, in name order. It skips the other kinds of records.
func ReadRuns(dir fs.FS) (runs []Run, err error) {
	err = records(dir, "", func(name string, text []byte) error {
		if strings.HasPrefix(name, peersPrefix) || strings.HasPrefix(name, curvePrefix) || name == groupsFile ||
			systemsFile.MatchString(name) || name == filledFile {
			return nil
		}
		all, err := result.DecodeAll(bytes.NewReader(text))
		if err == nil && len(all) > 1 {
			err = fmt.Errorf("there are %d records in it; give each a file of its own", len(all))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		runs = append(runs, Run{strings.TrimSuffix(name, ".json"), all[0]})
		return nil
	})
	return runs, err
}
