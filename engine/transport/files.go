package transport

import (
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/internal/machine"
)

// This file keeps clients from using up the file descriptors that the node needs for its log, its snapshots, its
// stores and its peers.
//
// The kernel always assigns the lowest free descriptor. If a new connection's descriptor is above a threshold, all
// descriptors below the threshold must be in use. A client with such a descriptor is rejected, which reserves the
// descriptors above the threshold. Unlike counting clients, this works without knowing what else the process has open.

const (
	peerFiles      = 3 // per peer: two for reconnecting, and one for an identity check
	undecidedFiles = 8 // for connections that have not identified themselves yet
	clientsLeast   = 4 // clients that may always connect, even with a very low open-file limit
	nodeFiles      = 5 // kept open by a node: the log's lock file, its last segment (twice), and spares

	// decideTime is the minimum time that a connection gets to identify itself before it can be evicted.
	decideTime = 50 * time.Millisecond
)

// fileNumber returns the file descriptor of a connection or listener, or 0 if it has none.
func fileNumber(raw any) (number int) {
	c, ok := raw.(syscall.Conn)
	if !ok {
		return 0
	}
	s, err := c.SyscallConn()
	if err != nil {
		return 0
	}
	_ = s.Control(func(fd uintptr) { number = int(fd) }) // fails only on a closed connection, which is dropped anyway
	return number
}

// clientFileLimit returns the lowest file descriptor that is reserved for the node's own use. A client whose descriptor
// is at or above it is rejected.
func (t *TCP) clientFileLimit() int {
	kept, least := t.filesKept()
	return max(t.fileLimit()-kept, least)
}

// filesKept returns the number of file descriptors reserved for the node's own use, and a lower bound for
// clientFileLimit. The bound lets a few clients connect even if the open-file limit is very low.
func (t *TCP) filesKept() (kept, least int) {
	peers := len(*t.links.Load())
	kept = t.c.FilesKept + machine.FilesReserved() + peerFiles*peers + undecidedFiles
	return kept, fileNumber(t.listener) + nodeFiles + 2*peers + clientsLeast
}

// warnLowFileLimit logs a warning if the process's open-file limit is too low for a node.
func (t *TCP) warnLowFileLimit() {
	kept, least := t.filesKept()
	if limit := t.fileLimit(); limit < kept+least {
		t.c.Logger.Warn("the limit of open files is so low that writes to the log may stall: "+
			"raise it (ulimit -n, or LimitNOFILE= in systemd)",
			"node", t.c.Self, "open_files_max", limit, "needed", kept+least)
	}
}

// undecidedMax returns how many connections may be waiting to identify themselves as a peer or a client. The limit is
// lower if the newly accepted connection's descriptor shows that the process is running out of descriptors.
//
// If the limit has been reached, the caller will evict the oldest waiting connection. undecidedMax therefore first
// waits until that connection has had decideTime to identify itself, so that a burst of well-behaved clients causes no
// evictions.
func (t *TCP) undecidedMax(raw net.Conn) int {
	most := t.c.UndecidedMax
	if fileNumber(raw) >= t.clientFileLimit()+undecidedFiles {
		most = min(most, undecidedFiles)
	}
	for t.ctx.Err() == nil {
		t.mu.Lock()
		wait := len(t.undecided) >= most && monotonic()-t.undecided[0].since < int64(decideTime)
		t.mu.Unlock()
		if !wait {
			break
		}
		time.Sleep(decideTime / 50)
	}
	return most
}

// refusalLog tracks a period in which clients are refused. Only the start and the end of the period are logged, because
// a line per client would let clients flood the log.
type refusalLog struct {
	mu    sync.Mutex
	count int         // clients refused in the current period; 0 between periods
	over  *time.Timer // logs the end of the period
}

// refusalPeriodEnd is how long no client must have been refused before the node logs that the refusals have stopped.
const refusalPeriodEnd = 10 * time.Second

// refuseClient rejects a client connection because a limit has been reached.
func (t *TCP) refuseClient(why Reject, raw net.Conn) {
	t.count.reject(why)
	a := &t.refusals[why]
	a.mu.Lock()
	if a.count++; a.count == 1 {
		t.c.Logger.Warn("clients are turned away", "node", t.c.Self, "reason", why.String(), "open_files_max",
			t.fileLimit(), "remote", addrOf(raw), "why", why.hint())
		a.over = time.AfterFunc(refusalPeriodEnd, func() { t.endRefusalPeriod(why) })
	} else {
		a.over.Reset(refusalPeriodEnd)
	}
	a.mu.Unlock()
	deny(raw, why)
}

func (t *TCP) endRefusalPeriod(why Reject) {
	a := &t.refusals[why]
	a.mu.Lock()
	defer a.mu.Unlock()
	if t.ctx.Err() == nil {
		t.c.Logger.Info("clients are no longer turned away", "node", t.c.Self, "reason", why.String(), "turned_away",
			a.count)
	}
	a.count = 0
}
