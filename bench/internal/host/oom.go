package host

import (
	"fmt"
	"os"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/machine"
)

// oomKills is a variable so that a test need not exhaust the memory.
var oomKills = machine.OOMKills

// killFirst asks the kernel to kill a child rather than this process when memory runs out, because only this process
// can tell the user what happened.
func killFirst(pid int) {
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte("1000"), 0) // the run works without it
}

// ExitText is like Exit().Text. If the kernel killed the process for lack of memory, it adds the limit and the remedy.
// It cannot tell that on another host.
func (d *Daemon) ExitText() string {
	exit := d.Exit()
	if !exit.Killed || !d.host.Direct() || oomKills() == d.oomKills {
		return exit.Text
	}
	const less = "or lower --nodes, --keys, --value-size or --inflight"
	limit, ok := machine.MemoryLimit()
	if !ok {
		return exit.Text + ", for lack of memory on this machine; free some, " + less
	}
	return fmt.Sprintf("%s, for lack of memory: the nodes and the load share a cgroup limit of %s; raise it, as with "+
		"docker run --memory, %s", exit.Text, result.Bytes(float64(limit)), less)
}
