package nodeconfig

import (
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/remedy"
)

// Explain adds the remedy to an error from opening the node's data directory.
func Explain(err error, c NodeConfig) error {
	var config engine.Config
	_ = c.Settings.protocol(&config) // invalid settings leave the defaults
	core := paxos.Config{Mode: config.Mode, Learn: config.Learn, Auxiliary: config.Auxiliary}
	unattended := (c.Unattended || !c.Bootstrap) && !c.Rejoin
	return offline.Explain(err, remedy.Flags{Dir: c.Dir, Peers: len(c.Peers), Unattended: unattended,
		Join: c.Join, AcceptTornTail: c.AcceptTornTail, FixedMembers: core.Fixed() != ""}, c.Examine)
}
