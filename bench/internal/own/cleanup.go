package own

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/hidden"
)

// stoppedCleanUp is how long the removal of the keys may take once the user has stopped the run.
const stoppedCleanUp = 5 * time.Second

// choosePrefix gives the load keys of its own, so that it cannot touch an application's.
func (r *Subject) choosePrefix(ctx context.Context) error {
	c := r.config
	if c.Load.SM != load.KV {
		return nil
	}
	prefix := "paxbench-" + strings.ToLower(rand.Text()[:12]) + "/"
	if c.removesKeys() {
		if _, err := r.deleteKeys(ctx, prefix); err != nil { // check first: older clusters cannot delete a prefix
			return fmt.Errorf("bench: the load could not remove its keys, so it wrote none (--clean-up=false keeps "+
				"them, and --reads 1 --fill never needs none): %w", err)
		}
	}
	hidden.In(&c.Load).KeyPrefix = prefix
	if c.writesMax() > 0 {
		c.LogPrefix(prefix, c.CleanUp)
	}
	return nil
}

// removesKeys is false for a load that writes nothing, which may lack the permission to delete.
func (c *Config) removesKeys() bool { return c.CleanUp && c.writesMax() > 0 }

// keyPrefix returns the prefix that choosePrefix has chosen, or "".
func (c *Config) keyPrefix() string { return hidden.In(&c.Load).KeyPrefix }

// cleanUp removes the keys of choosePrefix. It does not compact the store, because that changes the versions that the
// application's missing keys have.
func (r *Subject) cleanUp() {
	c := r.config
	if !c.removesKeys() || c.keyPrefix() == "" {
		return
	}
	defer c.Waiting(func() string { return "the removal of the load's keys" })()
	ctx, cancel := runner.AfterStop(context.Background(), c.Stop, stoppedCleanUp)
	defer cancel()
	if n, err := r.deleteKeys(ctx, c.keyPrefix()); err != nil {
		c.Unwritten(fmt.Errorf("the load's keys may remain; remove them with 'paxbench kv delete --prefix %s': %w", c.keyPrefix(), err))
	} else if n > 0 {
		c.Log("removed the load's %d keys; their names take space until 'paxbench kv compact'", n)
	}
}

func (r *Subject) deleteKeys(ctx context.Context, prefix string) (uint64, error) {
	store, err := kvclient.Dial(ctx, client.Config{Cluster: r.nodes.Cluster, Addrs: r.clientView().Addrs, TLS: r.nodes.TLS})
	if err != nil {
		return 0, err
	}
	defer store.Close()
	return store.DeletePrefix(ctx, prefix)
}
