package join

import (
	"context"

	"github.com/paxbench/paxbench/internal/adminapi/reconfig"
)

// lookTimeout is how long Look may delay the start of a node.
const lookTimeout = 3 * helloTimeout

// View is what the cluster at Config.Via says about itself. It is zero if no member answers.
type View struct {
	reconfig.Configuration        // the newest one of group 1
	UUID                   string // "" unless a leader has answered
}

// Look asks the other nodes at c.Via once, for a node that is not running yet.
func Look(c Config) (v View) {
	ctx, cancel := context.WithTimeout(context.Background(), lookTimeout)
	defer cancel()
	f := newFinder(c)
	defer f.disconnect()
	f.resolve(ctx)
	f.skip = c.Self.Addr
	l, err := f.find(ctx, 1)
	if err != nil {
		return v
	}
	v.Configuration = l.Newest()
	for _, conn := range f.conns {
		if conn.id == l.Node && l.Leader == l.Node {
			v.UUID = conn.uuid
		}
	}
	return v
}
