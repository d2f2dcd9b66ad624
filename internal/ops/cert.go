package ops

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

func newCert(a *app) *cobra.Command {
	c := &Request{Nodes: 3, Roles: []certs.Role{certs.Read, certs.Write, certs.Admin}}
	cmd := &cobra.Command{
		Use:   "cert",
		Short: "Create the TLS certificates for a cluster",
		Long: `cert creates certificates for the nodes and clients of a cluster. The first call also creates the
cluster's certificate authority (ca.crt and ca.key), and says so. Later calls reuse it and replace the certificates
that you ask for. They keep their host names unless you give --hosts. A running node picks up a new certificate without
a restart. No certificate outlives the authority: cert warns if that shortens them, and fails once it has expired.

You can also create the certificates with any other tool. A URI in the certificate identifies its holder:
paxbench:node:3 for node 3, and paxbench:client:read, paxbench:client:write or paxbench:client:admin for clients.
An authority with name constraints needs the form with a host, such as paxbench://corp.example/node/3.
Anyone who can read ca.key can impersonate any node or client, so do not store it on the nodes.`,
		Example: `  paxbench cert --dir certs --nodes 3
  paxbench serve --tls certs/node-1 --node 1 --cluster-id 7 --data-dir data \
    --peers 1=10.0.0.1:7001,2=10.0.0.2:7001,3=10.0.0.3:7001
  paxbench members --tls certs/client-admin --targets 10.0.0.1:7001 --cluster-id 7`,
		Args: cli.NoArgs,
	}
	fs, oneNode := cmd.Flags(), setting.Unless("node", "0", "--node creates only that node's certificate")
	cli.Add(fs, setting.Table{
		{Name: "dir", Value: &c.Dir, Default: "certs", Kind: setting.Dir,
			Usage: "directory for the authority and the certificates"},
		{Name: "nodes", Value: &c.Nodes, Ignored: oneNode, Usage: "create certificates for nodes 1 to this number"},
		{Name: "node", Value: &c.Node, Usage: "create only this node's certificate, and none for clients"},
		{Name: "clients", Value: setting.Parsed(&c.Roles, parseRoles), Kind: "roles", List: true,
			Suggest: []string{"read", "write", "admin", "none"}, Ignored: oneNode,
			Usage: "client roles to create certificates for; any of read, write and admin (default: all three), or " +
				"none"},
		{Name: "valid", Value: &c.Valid, Default: 365 * 24 * time.Hour,
			Usage: "lifetime of the certificates; a new authority is valid ten times as long"},
		{Name: "hosts", Value: setting.Parsed(&c.Hosts, parseHosts), Kind: "names", List: true,
			Usage: "host names and IP addresses to list in the nodes' certificates, or none (default: the names in the " +
				"certificate being replaced, or for a new node those that all others share); " +
				"only clients of serve --kv-http need them"},
	})
	a.ConfigFlags(cmd, func() error {
		if c.Valid <= 0 {
			return cli.Usagef("--valid %s: it must be above 0s", c.Valid)
		}
		if c.Nodes > wire.NodesMax {
			return cli.Usagef("--nodes %d: the maximum is %d", c.Nodes, wire.NodesMax)
		}
		a.Begin()
		return c.Issue(a.Stdout(), a.Warnf)
	})
	return cmd
}

var hostName = regexp.MustCompile(`^(\*\.)?[\w-]+(\.[\w-]+)*$`)

func parseHosts(text string) (hosts []string, err error) {
	if text == "none" {
		return []string{}, nil
	}
	for host := range strings.SplitSeq(text, ",") {
		if host = strings.TrimSpace(host); net.ParseIP(host) == nil && !hostName.MatchString(host) {
			return nil, fmt.Errorf("%q is not a host name or an IP address; leave out any port", host)
		}
		hosts = append(hosts, host)
	}
	return hosts, nil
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
