package main

import (
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// certConfig holds the flags of the cert command.
type certConfig struct {
	dir   string
	nodes uint32
	node  uint32
	roles []certs.Role
	valid time.Duration
}

func newCert(a *app) *cobra.Command {
	c := &certConfig{nodes: 3, roles: []certs.Role{certs.Read, certs.Write, certs.Admin}}
	cmd := &cobra.Command{
		Use:   "cert",
		Short: "Create the TLS certificates for a cluster",
		Long: `cert creates certificates for the nodes and clients of a cluster. The first call also creates the
cluster's certificate authority (ca.crt and ca.key). Later calls reuse it and replace the certificates that you ask
for. A running node picks up a new certificate without a restart.

You can also create the certificates with any other tool. A URI in the certificate identifies its holder:
paxbench:node:3 for node 3, and paxbench:client:read, paxbench:client:write or paxbench:client:admin for clients.
Anyone who can read ca.key can impersonate any node or client, so do not store it on the nodes.`,
		Example: `  paxbench cert --dir certs --nodes 3
  paxbench serve --tls certs/node-1 --node 1 --cluster-id 7 --data-dir data --start auto \
    --peers 1=10.0.0.1:7001,2=10.0.0.2:7001,3=10.0.0.3:7001
  paxbench members --tls certs/client-admin --targets 10.0.0.1:7001 --cluster-id 7`,
		Args: noArgs,
	}
	fs := cmd.Flags()
	fs.StringVar(&c.dir, "dir", "certs", "directory for the authority and the certificates")
	fs.Uint32Var(&c.nodes, "nodes", c.nodes, "create certificates for nodes 1 to this number")
	fs.Uint32Var(&c.node, "node", 0, "create only this node's certificate, and none for clients")
	fs.Var(&parsed[[]certs.Role]{kind: "roles", value: &c.roles, parse: parseRoles}, "clients",
		"client roles to create certificates for; any of read, write and admin (default: all three), or none")
	fs.DurationVar(&c.valid, "valid", 365*24*time.Hour,
		"lifetime of the certificates; a new authority is valid ten times as long")
	configFlags(cmd, a, func() error {
		if c.valid <= 0 {
			return usagef("--valid %s: it must be above 0s", c.valid)
		}
		if c.nodes > wire.NodesMax {
			return usagef("--nodes %d: the maximum is %d", c.nodes, wire.NodesMax)
		}
		a.begin()
		return a.certify(c)
	})
	return cmd
}

func parseRoles(text string) (roles []certs.Role, err error) {
	if text == "none" {
		return nil, nil
	}
	for name := range strings.SplitSeq(text, ",") {
		r, err := certs.ParseRole(strings.TrimSpace(name))
		if err != nil {
			return nil, err
		}
		roles = append(roles, r)
	}
	return roles, nil
}

func (a *app) certify(c *certConfig) error {
	ca, err := certs.OpenAuthority(c.dir, 10*min(c.valid, math.MaxInt64/10))
	if err != nil {
		return fmt.Errorf("--dir %s: %w", c.dir, err)
	}
	first, last, roles := uint32(1), c.nodes, c.roles
	if c.node != 0 {
		first, last, roles = c.node, c.node, nil
	}
	issue := func(name string, who certs.Identity) {
		if err == nil {
			if err = ca.Issue(name, who, c.valid); err == nil {
				fmt.Fprintf(a.stdout(), "%s  %v\n", filepath.Join(c.dir, name), who)
			}
		}
	}
	for n := first; n <= last; n++ {
		issue(fmt.Sprintf("node-%d", n), certs.Identity{Node: wire.NodeID(n)})
	}
	for _, r := range roles {
		issue("client-"+r.String(), certs.Identity{Role: r})
	}
	return err
}
