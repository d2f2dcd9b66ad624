package ops

import (
	"context"
	"log/slog"
	"runtime"
	"time"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/machine"
)

// syncProbeTime is how long fsync calls are timed at startup. It is long enough to detect a disk that ignores fsync.
const syncProbeTime = 10 * time.Millisecond

// warnOfMachine logs warnings about risks that the operator may have overlooked: a --plain-too that was left on, a
// disk that seems not to make writes durable, and a CPU quota that throttles the node.
func warnOfMachine(c *serveConfig, logger *slog.Logger) {
	if c.PlainToo {
		logger.Warn("connections without TLS are accepted: anyone who can reach this node's port can read, write and "+
			"change the members", "node", c.Node)
	}
	if policy, err := wal.ParsePolicy(c.Settings.Fsync); err == nil && policy.Mode != wal.Never {
		disk, _ := machine.DiskOf(c.Dir)
		// The time is only an estimate. The engine has refused a disk whose type or mount options are proof.
		syncs, _ := machine.SyncCalls(context.Background(), c.Dir, syncProbeTime)
		if why := disk.Forgets(syncs); why != "" {
			logger.Warn("acknowledged writes do not survive a power loss: "+why, "node", c.Node, "data-dir", c.Dir)
		} else if disk.NoBarrier {
			logger.Warn("fsync leaves data in the disk's cache: the file system is mounted without barriers", "node",
				c.Node, "data-dir", c.Dir)
		}
	}
	if quota := machine.ReadQuota().Cores; quota > 0 && quota < float64(runtime.NumCPU()) {
		logger.Warn("a CPU quota may throttle this node under load", "node", c.Node, "quota", quota, "cores",
			runtime.NumCPU())
	}
}
