package foreign

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/system"
	historyfile "github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/userfile"
)

func (s *subject) Report(out *result.Result) {
	d, c := &s.description, &s.cluster.question.Cluster
	out.System = &result.System{
		Name: s.cluster.question.System, Version: d.Version, Durable: d.Durable && !c.Running,
		DurabilityUnknown: c.Running, Linearizable: d.Linearizable && !c.StaleReads,
		Settings: append(slices.Clip(d.Settings), "request timeout: "+s.run.Timeout.String(),
			"retries: none once the adapter has reported a failure"),
	}
	if c.ToLeader() {
		out.System.Settings = append(out.System.Settings, "routing: leader (each client follows the leader)")
	} else if c.Options[system.Routing.Name] != "" {
		out.System.Settings = append(out.System.Settings, "routing: stock (the client library chooses the node)")
	}
	if c.Running {
		out.System.Settings = append(out.System.Settings, "sync and election timeout: unknown for a running cluster")
	} else if !d.Durable {
		runner.Note(out, "as configured, %s does not promise that an acknowledged write survives a power loss",
			out.System.Name)
	}
	if out.Throughput.Failed+out.Throughput.Unknown > 0 {
		runner.Note(out, "a call that fails is not repeated, whereas paxbench's own client resends until the timeout, so "+
			"it can leave fewer operations unanswered in an equally long outage")
	}
	if s.spec.Witnesses && len(out.Faults) > 0 {
		runner.Note(out, "up to one write in %d went to a new key, so that later writes could not hide its loss",
			witnessEvery)
	}
	out.Nodes = s.used
	if out.Store == nil {
		out.Store = &result.Store{}
	}
	if s.config.Fill {
		out.Store.Full, out.Store.Filled = true, uint64(s.run.Load.Keys)
	}
	if s.findings != nil {
		s.findings.report(out)
	}
	if out.Safety.Lost > 0 && !d.Durable && !c.Running {
		out.Safety.Details = append(out.Safety.Details, "this configuration does not promise durability")
	}
	if s.saved {
		out.Safety.History.File = s.config.History
	}
	for _, err := range s.crashes {
		out.Validity.Add(reason.NodeExited.New("%v", err))
		out.Safety.Apart = cmp.Or(out.Safety.Apart, "a node exited: "+err.Error())
	}
}

// report sets the safety verdict. out.System must be set, because stale reads are a violation only if the system
// promises that there are none.
func (f *findings) report(out *result.Result) {
	s := &out.Safety
	s.Verdict, s.Linearizable = result.OK, result.OK
	s.Acked, s.Unknown, s.Lost, s.Wrong = f.Acked, f.Unknown, uint64(f.Lost), uint64(f.Wrong)
	s.Details = slices.Concat(f.Losses, f.Wrongs)
	s.History = &result.History{Calls: f.Ops, Ops: f.Ops, Keys: f.Keys}
	if f.Cut != never {
		s.History.Cut = &f.Cut
		runner.Note(out, "a generator's history filled up after %s operations; later ones were checked only for "+
			"lost writes", result.Count(opsMax))
	}
	if f.Incomplete != "" {
		s.Verdict, s.Apart = result.Unchecked, f.Incomplete
		out.Validity.Add(reason.AuditIncomplete.New("it is unknown whether all acknowledged writes survived: %s",
			f.Incomplete))
	}
	switch {
	case f.Lost+f.Wrong > 0:
		s.Verdict, s.Linearizable = result.Violated, result.Violated
	case f.Stale > 0 && out.System.Linearizable:
		s.Verdict, s.Linearizable = result.Violated, result.Violated
		s.Details = append(append(s.Details, f.Stales...), fmt.Sprintf(
			"at least %s of the reads were stale, although %s promises linearizable reads",
			result.Count(float64(f.Stale)), out.System.Name))
	case f.Stale > 0:
		s.Linearizable, s.History.Stale, s.History.Behind = result.Stale, max(f.Reads, f.Stale), f.Stale
		runner.Note(out, "%s does not promise that these reads are linearizable; for example, %s", out.System.Name,
			f.Stales[0])
	case f.Incomplete != "" || f.Ops == 0:
		s.Linearizable = result.Unchecked
	}
}

// saveHistory writes the sampled operations in the format of package history.
func saveHistory(path string, l *load.Config, f *findings) error {
	var file bytes.Buffer
	head := historyfile.Head{Started: time.Now(), Seed: l.Seed, SM: historyfile.Registers, ReadMode: l.ReadMode.String(),
		Keys: l.Keys, Sampled: min(l.HistoryKeys, l.Keys), Fresh: true}
	// The queue has room for everything, so that no call is dropped.
	limits := historyfile.Limits{Ops: uint64(len(f.Sample)) + 1, Queue: len(f.Sample)/100 + 2}
	w, err := historyfile.NewWriter(&file, head, limits)
	if err != nil {
		return err
	}
	calls := w.NewBuffer()
	for _, o := range f.Sample {
		calls.Add(o.call(l.ReadMode))
	}
	calls.Flush()
	_, err = w.Close()
	return errors.Join(err, userfile.Copy(path, &file, 0o600))
}

// call converts o. The stamp stands for the value.
func (o op) call(mode load.ReadMode) *historyfile.Call {
	c := &historyfile.Call{Invoke: o.Invoke, Return: o.Return, Count: 1, Ops: []historyfile.Op{{Key: uint64(o.Key)}}}
	switch one := &c.Ops[0]; {
	case o.Kind != read:
		c.Client, one.Kind, one.Arg = uint32(o.Stamp.Client()), kv.OpPut, historyfile.Int(uint64(o.Stamp))
		if c.Unknown = o.Kind == unknown; c.Unknown {
			c.Return = o.Invoke
		}
		return c
	case o.Stamp == absent:
		one.Kind, one.Status = kv.OpGet, kv.StatusNotFound
	default:
		one.Kind, one.Value = kv.OpGet, historyfile.Int(uint64(o.Stamp))
	}
	if c.Kind, c.Reads = historyfile.Query, 1; mode == load.ReadStale {
		c.Kind = historyfile.Stale
	}
	return c
}
