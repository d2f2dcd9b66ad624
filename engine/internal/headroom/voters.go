package headroom

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Report is the content of a Capacity message. A later build may append fields.
//
//	capacity i64 | asks u8 | draining u8
type Report struct {
	// Capacity is the size to which the sender's state may grow, summed over its groups. Unlike the free space, it holds
	// even if the sender lags. It is Unlimited while that size is far away, and 0 or less if the sender is full.
	Capacity int64
	Asks     bool // the sender wants the reports of the other voters
	Draining bool // see Disk.Draining
}

// Critical is the capacity of a node whose store on disk must not produce garbage either; see upkeep.Strict.
const Critical = -1

const reportSize = 10

// Append appends the Data of a Capacity message.
func (r Report) Append(data []byte) []byte {
	data = binary.LittleEndian.AppendUint64(data, uint64(r.Capacity))
	return append(data, flag(r.Asks), flag(r.Draining))
}

func flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}

// Decode is the inverse of Report.Append.
func Decode(data []byte) (Report, error) {
	if len(data) < reportSize {
		return Report{}, fmt.Errorf("%w: capacity report of %d bytes", wire.ErrFormat, len(data))
	}
	capacity := int64(binary.LittleEndian.Uint64(data))
	return Report{Capacity: min(max(capacity, Critical), Unlimited), Asks: data[8] != 0, Draining: data[9] != 0}, nil
}

// ReportLife is how long a report holds. A voter that has been asked for this long without answering counts as down.
const ReportLife = int64(3 * time.Second)

// Voters holds the latest reports, including this node's. It is safe for concurrent use. Times are in nanoseconds.
type Voters struct {
	mu      sync.Mutex
	reports map[wire.NodeID]received

	askedSince, askedUntil int64 // the latest period in which some node wanted reports
}

type received struct {
	Report
	until int64
}

// Receive records a report.
func (v *Voters) Receive(from wire.NodeID, r Report, now int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.reports == nil {
		v.reports = map[wire.NodeID]received{}
		v.askedUntil = now
	}
	v.reports[from] = received{r, now + ReportLife}
	if !r.Asks {
		return
	}
	if now >= v.askedUntil {
		v.askedSince = now
	}
	v.askedUntil = now + ReportLife
}

// Asked reports whether any node wants reports.
func (v *Voters) Asked(now int64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.reports != nil && now < v.askedUntil
}

// Running reports whether a node has a current report.
func (v *Voters) Running(id wire.NodeID, now int64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	r, ok := v.reports[id]
	return ok && now < r.until
}

// Draining reports whether every quorum of the running voters includes one whose disk is draining.
func (v *Voters) Draining(voters []wire.NodeID, quorum int, now int64) bool {
	return v.agree(voters, quorum, now, func(r Report) int64 { return -int64(flag(r.Draining)) }).High < 0
}

// replicaSpread is how much the rooms of replicas with equal resources may differ, through garbage and old log.
const replicaSpread = 256 << 20

// Needed returns how many voters must be able to hold the state. That is a quorum, or all of them if the quorum has
// little room itself. Using up that room would only cost the cluster its fullest replica.
func (v *Voters) Needed(voters []wire.NodeID, quorum int, state, now int64) int {
	if v.Capacity(voters, quorum, now).High-state < replicaSpread {
		return len(voters)
	}
	return quorum
}

// Range bounds a number that depends on reports that may yet arrive.
type Range struct{ Low, High int64 }

// Capacity returns the size that a quorum of the running voters can hold.
func (v *Voters) Capacity(voters []wire.NodeID, quorum int, now int64) Range {
	return v.agree(voters, quorum, now, func(r Report) int64 { return r.Capacity })
}

// agree returns the highest value that a quorum reaches.
func (v *Voters) agree(voters []wire.NodeID, quorum int, now int64, value func(Report) int64) Range {
	v.mu.Lock()
	defer v.mu.Unlock()
	known := make([]int64, 0, 16)
	for _, id := range voters {
		if r, ok := v.reports[id]; ok && now < r.until {
			known = append(known, value(r.Report))
		}
	}
	slices.Sort(known)
	nthLargest := func(n int) int64 {
		switch {
		case n <= 0:
			return Unlimited
		case n > len(known):
			return Critical
		}
		return known[len(known)-n]
	}
	quorum = min(quorum, len(voters))
	if now-v.askedSince < ReportLife {
		return Range{nthLargest(quorum), nthLargest(quorum - (len(voters) - len(known)))}
	}
	capacity := nthLargest(min(quorum, len(known)))
	return Range{capacity, capacity}
}
