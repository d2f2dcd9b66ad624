package report

import (
	"fmt"
	"math"

	"github.com/paxbench/paxbench/bench/result"
)

const emptyStoreNote = "The store was not filled first. Where the key did not exist, a write created it and a read " +
	"found nothing. Shares marked \"about\" are computed from the number of writes.\n\n"

// readsNothing reports whether the run only read from an empty store. Its figures say nothing about reading values.
func readsNothing(r *result.Result) bool { return r.StartedEmpty() && r.Config.Reads == 1 }

// keysFound returns the share of the measured operations whose key existed, or "-" if it is unknown.
//
// Old records lack the counts. With uniformly chosen keys, the share follows from the number of writes: after w writes
// to k keys, a key is still missing with the probability exp(-w/k). This is averaged over the measured writes.
func keysFound(r *result.Result) string {
	if s := r.Store; s != nil && s.Hits+s.Misses+s.Updates+s.Inserts > 0 {
		return fmt.Sprintf("%.0f%%", 100*float64(s.Hits+s.Updates)/float64(s.Hits+s.Misses+s.Updates+s.Inserts))
	}
	writes := float64(r.Latency.Response.Count - r.LatencyOf("reads").Count)
	keys, all := float64(r.Config.Keys), float64(r.Safety.Acked)
	if !r.StartedEmpty() || r.Config.Dist != "uniform" || writes <= 0 || keys <= 0 || all < writes {
		return "-"
	}
	missing := keys / writes * (math.Exp(-(all-writes)/keys) - math.Exp(-all/keys))
	return fmt.Sprintf("about %.0f%%", 100*(1-missing))
}
