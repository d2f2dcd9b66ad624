package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/peers/node"
	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/internal/await"
)

type (
	failoverConfig = peerstable.FailoverConfig
	failoverTrial  = peerstable.Trial
)

// failoverRecord is a failover record that is being filled in.
type failoverRecord struct{ *peerstable.Failover }

const (
	failoverLoad  = 500 * time.Millisecond // how long the load runs before the kill
	failoverLimit = 30 * time.Second       // how long to wait for a new leader
)

func failoverCommand(ctx context.Context, args []string) error {
	var m measurement
	set := m.flags("failover", "")
	names := set.String("engines", "paxbench,etcd-raft,etcd-raft-3.7,hashicorp-raft,dragonboat",
		"comma-separated engine names; 'go run . engines' lists them")
	var c failoverConfig
	set.IntVar(&c.Trials, "trials", 20, "leader kills per engine and timeout setting, interleaved")
	set.IntVar(&c.Replicas, "replicas", 3, "replicas per cluster")
	set.Float64Var(&c.Rate, "rate", 1000, "commands per second at the leader")
	set.IntVar(&c.GOGC, "gogc", 400, "GOGC for all engines' processes")
	timeouts := set.String("timeouts", "both",
		"election timeouts: engine (as in the throughput runs), fast (the same for all engines), or both")
	if err := parse(set, args); err != nil {
		return err
	}
	kinds, ok := map[string][]bool{"engine": {false}, "fast": {true}, "both": {false, true}}[*timeouts]
	if !ok || c.Trials < 1 || c.Replicas < 3 || c.Rate <= 0 {
		return fmt.Errorf("%w: %s", errUsage, strings.Join(args, " "))
	}
	if _, err := m.disk(false); err != nil {
		return err
	}
	engines, err := findEngines(*names)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(engines, func(e peer.Engine) bool { return e.Bare }); i >= 0 {
		return fmt.Errorf("%w: %s has no leaders", errUsage, engines[i].Name)
	}
	rec := failoverRecord{&peerstable.Failover{Head: peerstable.Begin(peerstable.KindFailover), Config: c,
		Trials: []failoverTrial{}, Invalid: []invalid{}}}
	if rec.Engines, err = describeAll(engines, c.Replicas, false); err != nil {
		return err
	}
	err = rec.run(ctx, engines, kinds, m.dir)
	return m.finish(rec.Failover, &rec.Head, &rec.Env, &rec.Invalid, func() string {
		return "<!-- peers-failover:begin -->\n" + rec.Markdown() + "<!-- peers-failover:end -->\n"
	}, err)
}

// run runs the trials. In each round, it kills one leader per engine and timeout setting.
func (rec failoverRecord) run(ctx context.Context, sides []peer.Engine, kinds []bool, dir string) error {
	type setup struct {
		engine peer.Engine
		fast   bool
	}
	var setups []setup
	for _, fast := range kinds {
		for _, e := range sides {
			setups = append(setups, setup{e, fast})
		}
	}
	return inRounds(ctx, setups, rec.Config.Trials, &rec.Invalid, func(s setup, round int) (string, string, error) {
		t, err := rec.trial(ctx, s.engine, s.fast, dir)
		if t.Round = round; err == nil {
			rec.Trials = append(rec.Trials, t)
		}
		return t.Engine, fmt.Sprintf("fast %-5v  unavailable for %s", s.fast,
			time.Duration(t.Unavailable).Round(time.Millisecond)), err
	})
}

// trial starts a cluster, kills its leader under load, and measures the time until a new leader acknowledges a command.
func (rec failoverRecord) trial(ctx context.Context, e peer.Engine, fast bool, dir string) (t failoverTrial, err error) {
	t = failoverTrial{Engine: e.Name, Fast: fast}
	k, err := startCluster(ctx, clusterConfig{Engine: e, Replicas: rec.Config.Replicas, Dir: dir, Fsync: true,
		GOGC: rec.Config.GOGC, Fast: fast})
	if err != nil {
		return t, err
	}
	defer k.stop()
	leader, err := k.leader(ctx)
	if err != nil {
		return t, err
	}
	for i, p := range k.processes {
		if err := p.ask(ctx, stateLimit, "Probe",
			node.Order{Load: peer.Load{Rate: rec.Config.Rate}, Base: uint64(i+1) << 40}, new(int)); err != nil {
			return t, err
		}
	}
	if err := await.Sleep(ctx, failoverLoad); err != nil {
		return t, err
	}
	var states []node.ReplicaState
	if err := leader.ask(ctx, stateLimit, "State", 0, &states); err != nil {
		return t, err
	}
	if t.Acked = states[0].Probed.Commands; t.Acked == 0 {
		return t, errors.New("the leader acknowledged nothing before the kill")
	}
	killed := peer.Monotonic()
	k.kill(leader)
	first, acked, err := k.firstAfter(ctx, killed)
	if err != nil {
		return t, err
	}
	t.Unavailable = first - killed
	t.Acked += acked
	return t, k.appliedAtLeast(ctx, t.Acked)
}

// firstAfter waits until a survivor acknowledges a command after time killed. It returns the time of that
// acknowledgement and the number of commands that the survivors have acknowledged.
func (k *cluster) firstAfter(ctx context.Context, killed int64) (first int64, acked uint64, err error) {
	err = k.until(ctx, failoverLimit, func(all []replica) bool {
		acked = 0
		for _, a := range all {
			acked += a.Probed.Commands
			if f := a.Probed.First; f > killed && (first == 0 || f < first) {
				first = f
			}
		}
		return first > 0
	}, func() error { return fmt.Errorf("nothing was acknowledged within %s of the kill", failoverLimit) })
	return first, acked, err
}

// appliedAtLeast waits until every survivor has applied at least acked commands.
func (k *cluster) appliedAtLeast(ctx context.Context, acked uint64) error {
	fewest := uint64(0)
	return k.until(ctx, agreeLimit, func(all []replica) bool {
		fewest = ^uint64(0)
		for _, r := range all {
			fewest = min(fewest, r.Commands)
		}
		return fewest >= acked
	}, func() error {
		return fmt.Errorf("%w: %d commands acknowledged, a survivor has applied %d", errDisagree, acked, fewest)
	})
}
