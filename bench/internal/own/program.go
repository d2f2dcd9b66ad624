package own

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// This file has both sides of the protocol with a user's program, which has a workload; see package custom. With the
// arguments launch.ProgramCommand and ProgramClient, the program prints a line that describes its workload, and then acts
// as a generator process.
const (
	ProgramClient = "client"
	greeting      = "paxbench workload 1: "
	// SettingsQuery asks a node's adminapi.Observer for the nodeconfig.Settings that it runs with.
	SettingsQuery = "settings"
)

var programArgs = []string{launch.ProgramCommand, ProgramClient}

// program describes a user's workload.
type program struct {
	Nodes           bool // it has a state machine
	Checks          bool
	Groups, Version int // see engine.Config

	path      string
	overrides []string // the settings that Configure changed, as flags
	inForce   int      // the lowest version of any group when the load began
}

// ServeWorkload is the main function of a generator process for w.
func ServeWorkload(ctx context.Context, in io.Reader, out io.Writer, w *workload.Workload) error {
	if w.Next == nil {
		return errors.New("the workload has no Next function")
	}
	var c engine.Config
	if w.Configure != nil {
		w.Configure(&c)
	}
	text, _ := json.Marshal(program{Nodes: w.Configure != nil, Checks: w.Check != nil, Groups: c.Groups,
		Version: c.StateMachineVersion})
	if _, err := fmt.Fprintf(out, "\n%s%s\n", greeting, text); err != nil {
		return err
	}
	return generate(ctx, in, out, w)
}

// read reads the program's description, and skips what it has printed before.
func (p *program) read(out *bufio.Reader) error {
	for {
		line, err := out.ReadString('\n')
		if err != nil {
			return fmt.Errorf("it did not describe a workload: %w", err)
		}
		if text, ok := strings.CutPrefix(line, greeting); ok {
			return json.Unmarshal([]byte(text), p)
		}
	}
}

// Check implements runner.Checker. It asks the user's program, if there is one, for its workload.
func (r *Subject) Check(ctx context.Context, _ *host.Site) error {
	c := r.config
	p := &program{path: cmp.Or(c.Workload, c.NodeBinary)}
	if p.path == "" {
		return nil
	}
	if err := p.ask(ctx, c.Dir); err != nil {
		flag := "--workload"
		if c.Workload == "" {
			flag = "--node-binary"
		}
		return fmt.Errorf("%s %s must be a program that calls custom.Serve or custom.Main, built from this version: %w",
			flag, p.path, err)
	}
	r.program = p
	c.Load.Warmup += c.Load.Settle // a generator process cannot end its warm-up early
	c.Load.Settle = 0
	c.NodeBinary = ""
	if c.Running || !p.Nodes {
		return nil
	}
	c.NodeBinary = p.path
	if c.InProcess || c.ServeBinary != "" {
		return fmt.Errorf("--workload %s has its own state machine; leave out --cluster inproc and --serve-binary", p.path)
	}
	if p.Groups > 0 && c.Load.Groups > 1 && c.Load.Groups != p.Groups {
		return fmt.Errorf("--groups %d: the workload configures %d; leave out the flag", c.Load.Groups, p.Groups)
	}
	if p.Groups > 0 {
		c.Engine.Groups, c.Load.Groups = p.Groups, p.Groups
	}
	return nil
}

// ask starts the program only to read its description.
func (p *program) ask(ctx context.Context, dir string) error {
	log := filepath.Join(dir, "workload.log")
	defer os.Remove(log)
	process, err := host.NewLocal(dir).Start(ctx, host.Command{Path: p.path, Args: append([]string{p.path}, programArgs...),
		Log: log})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderLimit)
	context.AfterFunc(ctx, func() { _ = process.Signal(syscall.SIGKILL) })
	err = p.read(bufio.NewReader(process.Out()))
	cancel()
	<-process.Exited()
	_ = errors.Join(process.In().Close(), process.Out().Close())
	if said, _ := os.ReadFile(log); err != nil && len(said) > 0 {
		return fmt.Errorf("%w; it said: %.500s", err, strings.TrimSpace(string(said)))
	}
	return err
}

// unaudited reports whether the nodes keep no record that the audit could compare with the acknowledged commands.
func (r *Subject) unaudited() bool { return r.program != nil && r.config.NodeBinary == "" }

// setUp waits until the workload's version is in force, and then runs its SetUp.
func (r *Subject) setUp(ctx context.Context) error {
	defer r.config.Waiting(func() string { return "the workload's set-up" })()
	p := r.program
	for begun := time.Now(); ; {
		if p.inForce = r.versionInForce(ctx); p.inForce >= p.Version {
			break
		}
		if time.Since(begun) > electLimit {
			return fmt.Errorf("bench: the workload needs version %d of the state machine, but the cluster runs version %d; "+
				"upgrade all its nodes first", p.Version, p.inForce)
		}
		if err := await.Sleep(ctx, remotePause); err != nil {
			return err
		}
	}
	_, err := r.generators.Ask(ctx, request{SetUp: true})
	if err == nil {
		r.awaitApplied(ctx)
	}
	return err
}

// versionInForce returns the version that all groups have reached in their logs.
func (r *Subject) versionInForce(ctx context.Context) int {
	lowest := wire.VersionMax
	groups, _ := r.nodes.GroupStatuses(ctx, r.nodes.AllGroups())
	for _, replicas := range groups {
		reached := 0
		for _, s := range replicas {
			reached = max(reached, s.StateMachineVersion)
		}
		lowest = min(lowest, reached)
	}
	return lowest
}

// setUpGroup implements workload.Group.
type setUpGroup struct{ *client.Client }

func (g setUpGroup) Read(ctx context.Context, req []byte) ([]byte, error) {
	return g.Query(ctx, req, wire.QueryLinearizable)
}

// setUp runs the workload's SetUp in the first generator, with sessions of its own.
func (g *generator) setUp(ctx context.Context) error {
	if g.load.Part.First != 0 || g.load.Workload.SetUp == nil {
		return nil
	}
	groups, shared := make([]workload.Group, max(g.load.Groups, 1)), &client.Connections{}
	defer await.Each(groups, func(_ int, group workload.Group) error {
		if open, ok := group.(setUpGroup); ok {
			return open.Close()
		}
		return nil
	})
	err := admin.EachOf(ctx, len(groups), dialsMax, func(ctx context.Context, i int) error {
		c, err := dialClient(ctx, client.Config{Cluster: g.nodes.Cluster, Addrs: g.nodes.Addrs, TLS: g.nodes.TLS,
			Group: wire.GroupID(i + 1), Connections: shared})
		if err == nil {
			groups[i] = setUpGroup{c}
		}
		return err
	})
	if err == nil {
		err = g.load.Workload.SetUp(ctx, groups)
	}
	if err != nil {
		return fmt.Errorf("the workload's SetUp: %w", err)
	}
	return nil
}

// describeProgram records the user's workload, and what the audit could not check about it.
func (r *Subject) describeProgram(out *result.Result) {
	p, s := r.program, &out.Safety
	if p == nil {
		return
	}
	s.CommandsFrom = "client"
	out.Workload = &result.Workload{Name: filepath.Base(p.path), Version: p.inForce}
	if r.unaudited() {
		s.NotChecked = append(s.NotChecked, "lost and duplicated writes, because these nodes keep no record of them for the audit")
	}
	if why := r.verdict.uncompared; why != "" {
		s.NotChecked = append(s.NotChecked, why)
	}
	if !p.Checks {
		s.NotChecked = append(s.NotChecked, "whether the results were right, because the workload has no Check")
	}
	if s.Linearizable != result.Violated {
		s.Linearizable = result.Unchecked
		s.NotChecked = append(s.NotChecked, "linearizability")
	}
}
