package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/feature"
)

// ErrOldRelease is the error of a node whose answers this build could misread.
var ErrOldRelease = errors.New("it runs a release before v0.9.0")

func checkRelease(s *engine.Status) error {
	if s.LevelSupported < feature.Lowest {
		return ErrOldRelease
	}
	return nil
}

// refuseOldCluster returns an error if at least half of the nodes that answer run an old release. The others could then
// not tell what the cluster does.
func (all Conns) refuseOldCluster() error {
	old := all.Where(func(c *Conn) bool { return errors.Is(c.Err, ErrOldRelease) })
	current := all.Where(func(c *Conn) bool { return c.Err == nil })
	if len(old) > 0 && len(old) >= len(current) {
		return old[0].oldReleaseError()
	}
	return nil
}

// refuseOldRelease returns an error if the node says that it runs an old release. Other failures are left to the next
// request.
func (c *Conn) refuseOldRelease(ctx context.Context) error {
	var s engine.Status
	if c.Ask(ctx, 1, "status", &s) == nil && checkRelease(&s) != nil {
		return c.oldReleaseError()
	}
	return nil
}

func (c *Conn) oldReleaseError() error {
	return fmt.Errorf("this build cannot work with %v, because %w: use the paxbench command of that release, or stop "+
		"all nodes and upgrade them together", c, ErrOldRelease)
}
