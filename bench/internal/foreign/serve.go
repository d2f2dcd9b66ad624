package foreign

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/rpc"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/setting"
)

// This file is the adapter program's side of the protocol.

// Serve runs an adapter program in the given role, until in ends.
func Serve(ctx context.Context, role string, in io.Reader, out io.WriteCloser, systems []system.System) error {
	c := &Control{systems}
	if role == generatorRole {
		return runner.Generate(ctx, in, out, c.openGenerator)
	}
	server := rpc.NewServer()
	if err := server.Register(c); err != nil {
		return err
	}
	if _, err := io.WriteString(out, greeting); err != nil {
		return err
	}
	server.ServeConn(pipe{in, out})
	return nil
}

// Control answers the benchmark's questions by calling the methods of system.System.
type Control struct{ systems []system.System }

// find returns the system with the given name. An empty name selects the only system.
func (c *Control) find(name string) (system.System, error) {
	var names []string
	for _, s := range c.systems {
		if s.Info().Name == name || name == "" && len(c.systems) == 1 {
			return s, nil
		}
		names = append(names, s.Info().Name)
	}
	if name == "" {
		return nil, fmt.Errorf("the adapter has several systems; append one of :%s to its path",
			strings.Join(names, ", :"))
	}
	return nil, fmt.Errorf("the adapter has no such system, only %s; docs/benchmark/adapters.md shows how to add one",
		strings.Join(names, ", "))
}

func (c *Control) openGenerator(ctx context.Context, text json.RawMessage, l load.Config) (runner.Generator, error) {
	var spec generatorSpec
	if err := json.Unmarshal(text, &spec); err != nil {
		return nil, err
	}
	s, err := c.find(spec.System)
	if err != nil {
		return nil, err
	}
	return openGenerator(ctx, s, spec, l)
}

// answer stores the result of ask in out.
func answer[T any](c *Control, q Question, out *T, ask func(context.Context, system.System) (T, error)) error {
	s, err := c.find(q.System)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), q.Limit)
	defer cancel()
	if *out, err = ask(ctx, s); errors.Is(err, system.ErrRefused) {
		return errors.New(refusedPrefix + err.Error())
	}
	return err
}

// Setup checks the options and finds the server.
func (c *Control) Setup(q Question, out *Setup) error {
	return answer(c, q, out, func(_ context.Context, s system.System) (setup Setup, err error) {
		info := s.Info()
		setup = Setup{System: info.Name, Ports: max(info.Ports, 1), Advertises: info.Advertises, YCSB: true, Scans: info.Scans}
		if err = setup.resolveOptions(info, q.Cluster); err == nil && !q.Cluster.Running {
			setup.Files, err = s.Find()
		}
		return setup, err
	})
}

func (c *Control) Command(q Question, out *system.Command) error {
	return answer(c, q, out, func(_ context.Context, s system.System) (system.Command, error) {
		command, err := s.Command(q.Cluster, q.Node)
		if err == nil && len(command.Args) == 0 {
			err = errors.New("the adapter returned an empty command")
		}
		return command, err
	})
}

func (c *Control) Prepare(q Question, out *system.Description) error {
	return answer(c, q, out, func(ctx context.Context, s system.System) (system.Description, error) {
		return s.Prepare(ctx, q.Cluster)
	})
}

func (c *Control) Status(q Question, out *system.Status) error {
	return answer(c, q, out, func(ctx context.Context, s system.System) (system.Status, error) {
		return s.Status(ctx, q.Cluster, q.Node.Index)
	})
}

func (c *Control) Remove(q Question, out *bool) error {
	return answer(c, q, out, func(ctx context.Context, s system.System) (bool, error) {
		return true, s.Remove(ctx, q.Cluster)
	})
}

// timeoutOption applies to every system. See runner.TimeoutFor.
var timeoutOption = system.Option{
	Name: "timeout", Default: "auto", Help: "how long a client waits for the outcome of an operation",
	Check: func(value string) error {
		if value == "auto" {
			return nil
		}
		return system.CheckDuration(value)
	},
}

// resolveOptions checks the options in c and adds the defaults.
func (s *Setup) resolveOptions(info system.Info, c system.Cluster) error {
	s.Options, s.Read = map[string]string{}, map[string]string{}
	options := append(slices.Clip(info.Options), timeoutOption)
	for _, o := range options {
		s.Options[o.Name] = o.Default
	}
	for _, given := range slices.Sorted(maps.Keys(c.Options)) {
		name, value := given, c.Options[given]
		_, known := s.Options[name]
		if secret, ok := strings.CutSuffix(name, "-file"); ok && !known && setting.IsSecret(secret) {
			name = secret
		}
		i := slices.IndexFunc(options, func(o system.Option) bool { return o.Name == name })
		if i < 0 {
			return fmt.Errorf("--system-option %s: there is no such option. The options and their defaults are:\n%s",
				given, strings.TrimRight(OptionHelp(info), "\n"))
		}
		switch o := options[i]; {
		case o.Server && c.Running:
			return fmt.Errorf("--system-option %s is for a cluster that the benchmark starts, and this one is already "+
				"running; leave it out", given)
		case o.Running && !c.Running:
			return fmt.Errorf("--system-option %s is for a running cluster; leave it out, or use paxbench load", given)
		case name != given && c.Options[name] != "":
			return fmt.Errorf("--system-option %s and %s: give only one", name, given)
		case name != given || o.File:
			s.Read[name] = value
			continue
		case o.Check != nil:
			if err := o.Check(value); err != nil {
				return fmt.Errorf("--system-option %s: %w", setting.HideSecret(name+"="+value), err)
			}
		}
		s.Options[name] = value
	}
	return nil
}

// OptionHelp lists a system's options with their defaults, one per line.
func OptionHelp(info system.Info) string {
	var b strings.Builder
	for _, o := range append(slices.Clip(info.Options), timeoutOption) {
		fmt.Fprintf(&b, "  %-24s %s\n", o.Name+"="+o.Default, o.Help)
	}
	return b.String()
}
