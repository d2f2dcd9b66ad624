package result

import (
	"cmp"
	"fmt"

	"github.com/paxbench/paxbench/internal/render"
)

// Breakdown divides the mean response time of a write into stages, in nanoseconds. The stages add up to Mean.
// The zero value means that it was not measured, as for other systems.
type Breakdown struct {
	Mean        int64 `json:"mean"`
	Client      int64 `json:"client"`
	Network     int64 `json:"network"`
	Batch       int64 `json:"batch"`
	Disk        int64 `json:"disk"`
	Quorum      int64 `json:"quorum"`
	Apply       int64 `json:"apply"`
	Reply       int64 `json:"reply"`
	Unexplained int64 `json:"unexplained"`

	// Method is empty if the stages were measured per write. It is "per_batch" if the nodes reported only means per
	// batch, and "old_record" if the client library's time is missing too. Different methods are not comparable.
	Method string `json:"method,omitempty"`
}

// WriteStage describes one field of a Breakdown.
type WriteStage struct {
	Name, Words string
	Nanos       *int64
}

// Each returns the stages in the order in which a write goes through them.
func (b *Breakdown) Each() []WriteStage {
	return []WriteStage{
		{"client", "waiting in the client to be sent", &b.Client},
		{"network", "to the leader: half of an idle round trip", &b.Network},
		{"batch", "waiting at the leader for a batch", &b.Batch},
		{"disk", "writing the log and syncing it", &b.Disk},
		{"quorum", "the rest of the wait for a majority", &b.Quorum},
		{"apply", "executing and answering", &b.Apply},
		{"reply", "back to the client: half of an idle round trip", &b.Reply},
		{"unexplained", "such as socket buffers, and waiting for a core", &b.Unexplained},
	}
}

// SetBreakdown sets r.Breakdown from the latencies and baselines in r, and from the times that the client library and
// the nodes measured. In measured, Quorum includes Disk, because a majority must sync the write before it is chosen.
// If measured has no Quorum, as with nodes of an older build, the means per batch in r.Stages take its place.
func (r *Result) SetBreakdown(measured Breakdown) {
	b, s, writes := measured, &r.Stages, cmp.Or(r.Latency.Writes, &r.Latency.Response)
	if b.Quorum == 0 {
		b.Batch, b.Disk, b.Quorum, b.Apply = s.Queue.Mean+s.Batch.Mean, s.WAL.Mean, s.Quorum.Mean, s.Apply.Mean
		b.Method = cmp.Or(b.Method, "per_batch")
	}
	if b.Quorum == 0 {
		return
	}
	if r.Config.ReadMode == "log" && r.Latency.Reads != nil {
		r.ReadBreakdown = r.fit(b, r.Latency.Reads.Mean)
	}
	if writes.Mean > 0 && r.Config.Reads < 1 && (r.Latency.Reads == nil || r.Latency.Writes != nil) {
		r.Breakdown = r.fit(b, writes.Mean)
	}
}

// SetReadBreakdown sets r.ReadBreakdown from the mean times that queries waited for a quorum, and then for their answers.
func (r *Result) SetReadBreakdown(confirm, answer int64) {
	if reads := r.Latency.Reads; reads != nil {
		r.ReadBreakdown = r.fit(Breakdown{Quorum: confirm, Apply: answer}, reads.Mean)
	}
}

// addReadSteps moves the time that read-modify-writes spent reading from a write's unexplained time to its stages.
func (r *Result) addReadSteps() {
	var writes, afterRead float64
	for _, s := range r.Streams {
		if s.Kind == "writes" {
			writes += float64(s.Ops)
			afterRead += float64(s.AfterRead)
		}
	}
	read := r.ReadBreakdown
	read.Client = 0 // the operation waited to be sent only once
	read.Unexplained = 0
	for i, s := range r.Breakdown.Each() {
		moved := min(int64(float64(*read.Each()[i].Nanos)*afterRead/max(writes, 1)), r.Breakdown.Unexplained)
		*s.Nanos += moved
		r.Breakdown.Unexplained -= moved
	}
}

// fit completes the measured stages, so that they add up to mean.
func (r *Result) fit(b Breakdown, mean int64) Breakdown {
	roundTrip := r.Limits.LoopbackRTTP50 + r.ClientRoundTrip
	for _, h := range r.Hosts {
		if h.Load {
			roundTrip = h.RTTP50
		}
	}
	b.Mean = mean
	b.Unexplained = mean
	b.Network = roundTrip / 2
	b.Reply = roundTrip / 2
	b.Client, b.Disk, b.Quorum = b.Client+r.Latency.Lag.Mean, min(b.Disk, b.Quorum), max(b.Quorum-b.Disk, 0)
	// The nodes and the clients measure over slightly different periods, so the sum can exceed the mean. The stages
	// that are known least exactly come last and give way.
	for _, stage := range []*int64{&b.Disk, &b.Quorum, &b.Apply, &b.Batch, &b.Client, &b.Network, &b.Reply} {
		*stage = min(*stage, b.Unexplained)
		b.Unexplained -= *stage
	}
	return b
}

func (b *Breakdown) addTo(p *render.Page, kind string) {
	t := render.Table{Left: map[int]bool{3: true}, Head: []string{"", "mean", "share", ""}}
	for _, s := range b.Each() {
		if b.Mean > 0 && (kind == "WRITE" || *s.Nanos > 0) {
			t.Add(s.Name, Duration(*s.Nanos), wholePercent(float64(*s.Nanos)/float64(b.Mean)), s.Words)
		}
	}
	p.Add("WHERE A "+kind+"'S TIME GOES", "the stages add up to the mean response time of "+Duration(b.Mean), t)
}

func wholePercent(share float64) string { return fmt.Sprintf("%.0f%%", 100*share) }
