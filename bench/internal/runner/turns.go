package runner

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// This file lets several large clusters take turns on one machine.

// eachNode calls do for one node after the other, until it fails.
func (r *Session) eachNode(do func(wire.NodeID) error) error {
	for i := range r.config.Nodes {
		if err := do(wire.NodeID(i + 1)); err != nil {
			return err
		}
	}
	return nil
}

// Pause suspends all nodes.
func (r *Session) Pause() error {
	r.paused.Store(true)
	return r.eachNode(func(id wire.NodeID) error { return r.subject.Nodes().Node(id).Pause() })
}

// wakeTime lets the timers fire that expired during a pause. Until then, a leader that is about to lose an election
// still claims to lead.
const wakeTime = 200 * time.Millisecond

// Resume continues the nodes, and waits until they have a leader.
func (r *Session) Resume(ctx context.Context) error {
	r.paused.Store(false)
	if err := r.eachNode(func(id wire.NodeID) error { return r.subject.Nodes().Node(id).Resume() }); err != nil {
		return err
	}
	if err := await.Sleep(ctx, wakeTime); err != nil {
		return err
	}
	_, err := r.leader(ctx)
	return err
}

func (r *Session) leader(ctx context.Context) (wire.NodeID, error) {
	ctx, cancel := context.WithTimeout(ctx, ConvergeLimit)
	defer cancel()
	return r.subject.Nodes().Leader(ctx)
}

// CacheLeader reads the leader's files into the page cache.
func (r *Session) CacheLeader(ctx context.Context) error {
	leader, err := r.leader(ctx)
	if err != nil {
		return err
	}
	return r.cache(ctx, leader)
}

// RestartFollower kills a follower, and reads its files into the page cache. It returns the time from
// the node's new start until it has caught up.
func (r *Session) RestartFollower(ctx context.Context) (time.Duration, error) {
	leader, err := r.leader(ctx)
	if err != nil {
		return 0, err
	}
	cluster := r.subject.Nodes()
	id := leader%wire.NodeID(r.config.Nodes) + 1
	if err := errors.Join(cluster.Node(id).Kill(), r.cache(ctx, id)); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, ConvergeLimit)
	defer cancel()
	begun := time.Now()
	if err := cluster.Node(id).Start(ctx); err != nil {
		return 0, err
	}
	err = cluster.CaughtUp(ctx, id)
	return time.Since(begun), err
}

// cache reads a node's files, which the other clusters' turns may have pushed out of the page cache.
func (r *Session) cache(ctx context.Context, id wire.NodeID) error {
	place := r.site.Nodes[id-1]
	if !place.Host.Direct() {
		return errors.New("bench: the files of a node on another host cannot be cached")
	}
	buf := make([]byte, 256<<10)
	return filepath.WalkDir(place.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = readThrough(ctx, path, buf)
		}
		if errors.Is(err, fs.ErrNotExist) { // the node has removed it
			return nil
		}
		return err
	})
}

func readThrough(ctx context.Context, path string, buf []byte) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	for ctx.Err() == nil {
		if _, err := f.Read(buf); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}
