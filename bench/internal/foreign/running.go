package foreign

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/await"
)

// This file attaches a run to a cluster that is already running, and holds its users' data.

// identifyLimit bounds one call of Identify, and the test of one target with the marker.
const identifyLimit = 6 * time.Second

// readOptions gives each option in Setup.Read the contents of its file. The contents reach the other processes through
// their standard input, so they are never in a process's arguments or on another host's disk.
func readOptions(setup Setup) error {
	for name, path := range setup.Read {
		text, err := os.ReadFile(path)
		if err != nil { // the path is left out, because it may be a secret that was given by mistake
			return fmt.Errorf("--system-option: cannot read the file for %s: %w", name, errors.Unwrap(err))
		}
		if setup.Options[name] = strings.TrimRight(string(text), "\r\n"); setup.Options[name] == "" {
			return fmt.Errorf("--system-option: the file for %s is empty", name)
		}
	}
	return nil
}

// attach checks that the targets are one cluster, and creates the run's namespace in it.
func (s *subject) attach(ctx context.Context) error {
	c := &s.cluster
	if err := s.identify(ctx); err != nil {
		return err
	}
	s.run.Nodes = len(c.question.Cluster.Nodes)
	s.run.LogPrefix(c.question.Cluster.Namespace, s.config.CleanUp)
	err := s.prepare(ctx, reachLimit)
	if err == nil && s.run.Nodes > 1 {
		_, err = ask[bool](ctx, c.remote, "Mark", c.question, reachLimit+identifyLimit)
	}
	if s.touched = err == nil; s.touched {
		return nil
	}
	// The namespace may exist in any of the targets' clusters. The usual cause is a wrong address, so a failure here is
	// not worth a second error.
	s.askEach(func(_ int, q Question) {
		q.Cluster.Nodes = q.Cluster.Nodes[q.Node.Index:][:1]
		_, _ = ask[bool](context.WithoutCancel(ctx), c.remote, "Remove", q, prepareLimit)
	})
	return err
}

// askEach calls fn concurrently with a question about each node.
func (s *subject) askEach(fn func(int, Question)) {
	var wait sync.WaitGroup
	for i := range s.cluster.question.Cluster.Nodes {
		q := s.cluster.question
		q.Node.Index = i
		wait.Go(func() { fn(i, q) })
	}
	wait.Wait()
}

// identify asks each target for its cluster, and writes nothing. It leaves out a target that does not answer, which
// might come back as a node of another cluster.
func (s *subject) identify(ctx context.Context) error {
	targets, cluster := s.config.Targets, &s.cluster.question.Cluster
	for _, addr := range targets {
		cluster.Nodes = append(cluster.Nodes, []string{addr})
	}
	ids, errs := make([]string, len(targets)), make([]error, len(targets))
	for begun := time.Now(); ; {
		s.askEach(func(i int, q Question) {
			ids[i], errs[i] = ask[string](ctx, s.cluster.remote, "Identify", q, identifyLimit)
		})
		for i, err := range errs {
			if errors.Is(err, system.ErrRefused) && len(targets) > 1 {
				return fmt.Errorf("%s: %w", targets[i], err)
			} else if errors.Is(err, system.ErrRefused) || errors.Is(err, errAdapterExited) {
				return err
			}
		}
		if slices.Contains(errs, nil) {
			break
		}
		if time.Since(begun) > reachLimit || await.Sleep(ctx, 4*pollPause) != nil {
			return s.notServing(begun, errs[0])
		}
	}
	cluster.Nodes = nil
	known := slices.IndexFunc(ids, func(id string) bool { return id != "" })
	for i, addr := range targets {
		switch {
		case errs[i] != nil:
			s.run.Log("%s does not answer, so the load leaves it out: %v", addr, errs[i])
		case ids[i] != "" && ids[i] != ids[known]:
			return twoClusters(fmt.Sprintf("%s (%s)", targets[known], ids[known]), fmt.Sprintf("%s (%s)", addr, ids[i]))
		default:
			cluster.Nodes = append(cluster.Nodes, []string{addr})
		}
	}
	return nil
}

func twoClusters(a, b string) error {
	return fmt.Errorf("%s and %s belong to different clusters; list the nodes of only one", a, b)
}

// Identify returns "" if the system is not a system.Identifier.
func (c *Control) Identify(q Question, out *string) error {
	return answer(c, q, out, func(ctx context.Context, s system.System) (string, error) {
		if s, ok := s.(system.Identifier); ok {
			return s.Identify(ctx, q.Cluster, q.Node.Index)
		}
		return "", nil
	})
}

// Mark writes one key through the first target that takes it, and fails if another target says that there is no such
// key. This tells clusters apart that have no ID, or the same one, as clusters made from one template do.
func (c *Control) Mark(q Question, out *bool) error {
	return answer(c, q, out, func(ctx context.Context, s system.System) (bool, error) {
		const key = "marker"
		through := func(node []string, use func(context.Context, system.Client) error) error {
			ctx, cancel := context.WithTimeout(ctx, identifyLimit)
			defer cancel()
			one := q.Cluster
			one.Nodes = [][]string{node}
			client, err := s.Dial(ctx, one, 0)
			if err != nil {
				return err
			}
			defer client.Close()
			return use(ctx, client)
		}
		var err error
		first := slices.IndexFunc(q.Cluster.Nodes, func(node []string) bool {
			err = through(node, func(ctx context.Context, c system.Client) error { return c.Put(ctx, key, []byte(key)) })
			return err == nil
		})
		if err != nil {
			return false, fmt.Errorf("no target accepts a write: %w", err)
		}
		return true, errors.Join(await.Each(q.Cluster.Nodes, func(_ int, node []string) (apart error) {
			_ = through(node, func(ctx context.Context, c system.Client) error { // a node that is down proves nothing
				for begun := time.Now(); time.Since(begun) < statusLimit; time.Sleep(4 * pollPause) { // reads may be stale
					if value, err := c.Get(ctx, key, false); value != nil || err != nil {
						return err
					}
				}
				apart = twoClusters(q.Cluster.Nodes[first][0], node[0])
				return nil
			})
			return apart
		})...)
	})
}
