package operate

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

// warnOfMachine logs warnings about risks that the operator may have overlooked: connections without TLS, a disk that
// does not make writes durable, and a CPU quota that throttles the node.
func warnOfMachine(c *serveConfig, logger *slog.Logger) {
	if c.tls == "" || c.plainToo {
		logger.Warn("connections without TLS are accepted: anyone who can reach this node's port can read, write and "+
			"change the members", "node", c.node)
	}
	if policy, err := wal.ParsePolicy(c.settings.Fsync); err == nil && policy.Mode != wal.Never {
		disk, _ := machine.DiskOf(c.dir)
		// if this fails, Forgets judges by the type of disk alone
		syncs, _ := machine.SyncCalls(context.Background(), c.dir, syncProbeTime)
		if why := disk.Forgets(syncs); why != "" {
			logger.Warn("acknowledged writes do not survive a power loss: "+why, "node", c.node, "data-dir", c.dir)
		} else if disk.NoBarrier {
			logger.Warn("fsync leaves data in the disk's cache: the file system is mounted without barriers", "node",
				c.node, "data-dir", c.dir)
		}
	}
	if quota := machine.ReadQuota().Cores; quota > 0 && quota < float64(runtime.NumCPU()) {
		logger.Warn("a CPU quota may throttle this node under load", "node", c.node, "quota", quota, "cores",
			runtime.NumCPU())
	}
}
