package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"go.uber.org/atomic"
)

// ClusterDir is the subdirectory of a run's directory that holds the nodes' data.
const ClusterDir = "cluster"

// Session is a cluster under test with its hosts and its directory. It is not safe for concurrent use.
type Session struct {
	config  *Config
	subject Subject
	dir     *Dir
	unguard func() // cancels the removal of dir after kill -9; may be nil
	site    *host.Site
	clients Clients // nil until Connect

	env    env.Info
	limits result.Limits
	syncs  env.Times // latency of a bare fdatasync in dir

	loaded     *load.Result
	window     window
	delayed    host.SyncCounts // up to the end of the latest load
	system     *result.System  // set by Audit
	slices     int             // number of slices run so far
	paused     atomic.Bool     // see Pause
	refused    bool            // a check failed before any node started, so there is nothing to keep
	unfinished string          // why the audit was cut short, if it was
}

// Run performs one benchmark run. It returns an error if there is no result; a safety violation is reported in the
// result, not as an error. If ctx is canceled, Run kills all its processes immediately.
func Run(ctx context.Context, c *Config, s Subject) (*result.Result, error) {
	r := &Session{config: c, subject: s}
	out, err := r.all(ctx)
	if errors.Is(err, context.Canceled) {
		err = ErrInterrupted
	}
	if lost := r.lost(); lost != nil && err != nil {
		err = lost
	}
	return out, errors.Join(err, r.clean(!r.needsInspection(out, err)))
}

// needsInspection reports whether a run that ended with out or err must keep its data.
func (r *Session) needsInspection(out *result.Result, err error) bool {
	if errors.Is(err, ErrInterrupted) {
		return false
	}
	violated := err == nil && out.Safety.Verdict == result.Violated
	if violated || r.lost() != nil {
		return true
	}
	if s, ok := r.subject.(Livelocked); ok && s.Livelocked() {
		return false
	}
	return err != nil || out.Safety.Apart != ""
}

// Check returns an error if the hosts, privileges or programs that a run needs are missing. It starts no node.
func Check(ctx context.Context, c *Config, s Subject) error {
	c.NoProbe, c.KeepData = true, false
	r := &Session{config: c, subject: s}
	err := r.prepare(ctx)
	return errors.Join(err, r.clean(true))
}

func (r *Session) all(user context.Context) (*result.Result, error) {
	c := r.config
	// There is nothing to report before the load starts, so a stop request aborts the run.
	early, release := UntilStopped(user, c.Stop)
	defer release()
	if err := r.prepare(early); err != nil {
		return nil, causeOf(early, err)
	}
	early, release = UntilStopped(early, r.site.Lost())
	defer release()
	if err := r.subject.Start(early, r.site); err != nil {
		return nil, causeOf(early, err)
	}
	ctx, cancel := context.WithCancelCause(user)
	defer cancel(nil)
	c.Stop = r.supervise(ctx, cancel)
	early, release = UntilStopped(early, ctx.Done()) // a long fill must not outlast a node
	defer release()
	if err := r.Connect(early); err != nil {
		return nil, causeOf(ctx, causeOf(early, err))
	}
	ctx, release = AfterStop(ctx, c.Stop, stoppedChecks)
	defer release()
	err := r.drive(ctx)
	if err == nil {
		r.endDelay(ctx)
		err = r.subject.Audit(ctx, r.loaded)
	}
	if err != nil {
		if err = r.salvage(user, causeOf(ctx, err)); err != nil {
			return nil, err
		}
	}
	return r.result(), nil
}

// supervise aborts the run if a node exits unexpectedly, because the rest of the run would measure a different cluster.
// It returns a channel that is closed when the user stops the run or a host is lost. Both give a partial report.
func (r *Session) supervise(ctx context.Context, abort context.CancelCauseFunc) <-chan struct{} {
	user, stop := r.config.Stop, make(chan struct{})
	go func() {
		select {
		case <-user:
		case <-r.site.Lost():
		case <-ctx.Done():
			return
		}
		close(stop)
	}()
	go func() {
		select {
		case err := <-r.subject.Failed():
			if r.lost() == nil {
				abort(err)
			}
		case <-ctx.Done():
		}
	}()
	return stop
}

// lost returns an error if a host was lost.
func (r *Session) lost() error {
	if r.site == nil {
		return nil
	}
	return r.site.Err()
}

// causeOf returns the cause of ctx if ctx is done, and err otherwise. This hides the secondary errors that a
// cancellation produces.
func causeOf(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// Connect opens the load's clients, if they are not open.
func (r *Session) Connect(ctx context.Context) error {
	if r.clients != nil {
		return nil
	}
	clients, err := r.subject.Connect(ctx)
	if err != nil {
		return err
	}
	r.clients = clients
	return r.awaitQuiet(ctx)
}

// prepare makes the run's directory, describes and probes this machine, and opens the hosts.
func (r *Session) prepare(ctx context.Context) (err error) {
	c := r.config
	r.env = env.Collect(c.DataDir)
	parent, pattern := c.DataDir, time.Now().Format("run-20060102-150405-*")
	if c.Running {
		parent, pattern = os.TempDir(), "paxbench-load-*"
	}
	if !c.nodesHere() {
		r.env.Disk = env.Disk{} // this machine's disk does not hold the nodes' data
	}
	if err := checkDisk(c, r.env.Disk); err != nil {
		return err
	}
	if err = os.MkdirAll(parent, 0o755); err == nil {
		r.dir, err = MakeDir(parent, pattern)
	}
	if err != nil {
		return fmt.Errorf("bench: data directory: %w", err)
	}
	c.Dir = r.dir.Path
	if !c.Running {
		c.Debug("data and logs in %s", c.Dir)
	}
	if err := r.openSite(ctx); err != nil {
		return err
	}
	if c.CPULimit > 0 {
		if err := r.site.LimitCPU(ctx, c.CPULimit); err != nil {
			r.refused = true
			return fmt.Errorf("--cpu-limit: %w", err)
		}
	}
	r.interceptSyncs(ctx)
	if checker, ok := r.subject.(Checker); ok {
		if err := checker.Check(ctx, r.site); err != nil {
			r.refused = true
			return err
		}
	}
	if !c.nodesHere() {
		return nil
	}
	r.syncs, err = quietSyncs(quietLimit, func() (env.Times, error) { return env.SyncCalls(ctx, c.Dir, briefSyncs) })
	if r.env.SyncNanos = r.syncs.P50; err != nil || c.NoProbe {
		return err
	}
	r.limits, err = c.Probe(ctx, c.Dir)
	return err
}

// nodesHere reports whether the run starts its nodes on this machine.
func (c *Config) nodesHere() bool { return !c.Running && len(c.Hosts) == 0 }

func (r *Session) openSite(ctx context.Context) (err error) {
	c := r.config
	p := host.Plan{
		Dir: filepath.Join(c.Dir, ClusterDir), Hosts: c.Hosts, LoadHosts: c.LoadHosts, SSH: c.SSH, HostDir: c.HostDir,
		Filter: c.Filter, Volumes: fault.NeedVolumes(c.Faults), Binary: cmp.Or(c.Binary, host.SelfBinary),
		KeepData: c.KeepData, NoProbe: c.NoProbe, Log: c.Log,
	}
	if !c.Running {
		p.Nodes = c.Nodes
	}
	if p.NeedsAgents() && !c.KeepData {
		if r.unguard, err = host.RemoveIfKilled(c.Dir, c.defaultParent()); err != nil {
			return err
		}
	}
	if r.site, err = host.Open(ctx, p); err != nil {
		return err
	}
	for _, h := range c.nodeHosts(r.site.Report()) {
		if err := checkDisk(c, h.Info.Disk); err != nil {
			return fmt.Errorf("host %s, where --host-dir takes the place of --data-dir: %w", h.Name, err)
		}
	}
	return nil
}

// nodeHosts selects the other machines that run nodes.
func (c *Config) nodeHosts(all []env.Host) []env.Host {
	if c.nodesHere() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(all), func(h env.Host) bool { return len(h.Nodes) == 0 })
}

// clean stops the cluster and, if good is true, deletes the run's data. A failed run keeps its data so that the logs
// can be inspected.
func (r *Session) clean(good bool) error {
	c := r.config
	good = good || r.refused
	if r.dir != nil && good && !c.KeepData {
		size, _ := env.Bytes(c.Dir) // unreadable files are not counted
		defer noteRemoval(filepath.Dir(c.Dir), size)
	}
	err := r.subject.Close(good)
	if r.site != nil {
		err = errors.Join(err, r.site.Close(!good || c.KeepData))
	}
	if r.unguard != nil {
		r.unguard()
	}
	if r.dir != nil {
		_ = os.Remove(filepath.Join(c.Dir, ClusterDir)) // fails harmlessly if it is not empty
	}
	switch {
	case r.dir == nil:
		return err
	case c.KeepData || !good && !r.dir.empty():
		if len(c.Hosts) > 0 {
			c.Log("logs kept in %s", c.Dir) // the data was on the hosts
		} else {
			c.Log("data kept in %s", c.Dir)
		}
		return errors.Join(err, r.dir.keep())
	case c.KeepDir:
		return errors.Join(err, os.RemoveAll(filepath.Join(c.Dir, ClusterDir)), r.dir.keep())
	}
	err = errors.Join(err, r.dir.Remove())
	if parent := c.defaultParent(); parent != "" {
		_ = os.Remove(parent) // fails harmlessly if it is not empty
	}
	return err
}

// defaultParent returns the parent of the run's directory if it is the default one, which runs remove, and otherwise "".
func (c *Config) defaultParent() string {
	if !c.Running && filepath.Base(c.DataDir) == DefaultDataDir && !strings.Contains(c.DataDir, "..") {
		return c.DataDir
	}
	return ""
}
