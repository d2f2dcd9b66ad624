package operate

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/diagnose"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// certConfig holds the flags of the cert command.
type certConfig struct {
	hosts []string // nil keeps each certificate's names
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
cluster's certificate authority (ca.crt and ca.key), and says so. Later calls reuse it and replace the certificates
that you ask for. They keep their host names unless you give --hosts. A running node picks up a new certificate without
a restart. No certificate outlives the authority: cert warns if that shortens them, and fails once it has expired.

You can also create the certificates with any other tool. A URI in the certificate identifies its holder:
paxbench:node:3 for node 3, and paxbench:client:read, paxbench:client:write or paxbench:client:admin for clients.
An authority with name constraints needs the form with a host, such as paxbench://corp.example/node/3.
Anyone who can read ca.key can impersonate any node or client, so do not store it on the nodes.`,
		Example: `  paxbench cert --dir certs --nodes 3
  paxbench serve --tls certs/node-1 --node 1 --cluster-id 7 --data-dir data --start auto \
    --peers 1=10.0.0.1:7001,2=10.0.0.2:7001,3=10.0.0.3:7001
  paxbench members --tls certs/client-admin --targets 10.0.0.1:7001 --cluster-id 7`,
		Args: cli.NoArgs,
	}
	fs, oneNode := cmd.Flags(), setting.Unless("node", "0", "--node creates only that node's certificate")
	cli.Add(fs, setting.Table{
		{Name: "dir", Value: &c.dir, Default: "certs", Kind: setting.Dir,
			Usage: "directory for the authority and the certificates"},
		{Name: "nodes", Value: &c.nodes, Ignored: oneNode, Usage: "create certificates for nodes 1 to this number"},
		{Name: "node", Value: &c.node, Usage: "create only this node's certificate, and none for clients"},
		{Name: "clients", Value: setting.Parsed(&c.roles, parseRoles), Kind: "roles", List: true,
			Suggest: []string{"read", "write", "admin", "none"}, Ignored: oneNode,
			Usage: "client roles to create certificates for; any of read, write and admin (default: all three), or " +
				"none"},
		{Name: "valid", Value: &c.valid, Default: 365 * 24 * time.Hour,
			Usage: "lifetime of the certificates; a new authority is valid ten times as long"},
		{Name: "hosts", Value: setting.Parsed(&c.hosts, parseHosts), Kind: "names", List: true,
			Usage: "host names and IP addresses to list in the nodes' certificates, or none (default: those of the " +
				"certificate being replaced); only clients of serve --kv-http need them"},
	})
	a.ConfigFlags(cmd, func() error {
		if c.valid <= 0 {
			return cli.Usagef("--valid %s: it must be above 0s", c.valid)
		}
		if c.nodes > wire.NodesMax {
			return cli.Usagef("--nodes %d: the maximum is %d", c.nodes, wire.NodesMax)
		}
		a.Begin()
		return a.certify(c)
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

// hostsIn returns the host names and IP addresses in a certificate file, or nil if the file is missing or damaged.
func hostsIn(file string) (hosts []string) {
	text, _ := os.ReadFile(file)
	if block, _ := pem.Decode(text); block != nil {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			hosts = cert.DNSNames
			for _, ip := range cert.IPAddresses {
				hosts = append(hosts, ip.String())
			}
		}
	}
	return hosts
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

// openAuthority loads or creates the certificate authority, and warns about anything that the user may not expect.
func (a *app) openAuthority(c *certConfig) (*certs.Authority, error) {
	if name := withoutAuthority(c.dir); name != "" {
		return nil, fmt.Errorf("it holds %s, but not the authority (ca.crt and ca.key): give the directory in which "+
			"the certificates were created, or an empty one for a new authority", name)
	}
	ca, err := certs.OpenAuthority(c.dir, 10*min(c.valid, math.MaxInt64/10))
	if err != nil {
		return nil, err
	}
	file, until := filepath.Join(c.dir, "ca.crt"), diagnose.CertificateDate(ca.Until())
	switch left := time.Until(ca.Until()); {
	case ca.Created():
		a.Warnf("created a new authority, %s, which expires on %s. An existing cluster does not trust it: to renew "+
			"a cluster's certificates, give the --dir that holds its authority", file, until)
	case left < 0:
		return nil, fmt.Errorf("the authority, %s, expired on %s: follow %s", file, until, diagnose.RolloverSteps)
	case left < c.valid:
		a.Warnf("the authority, %s, expires on %s, so the new certificates do too, earlier than --valid asks. "+
			"Before then, follow %s", file, until, diagnose.RolloverSteps)
	}
	return ca, nil
}

// withoutAuthority returns the name of a node or client certificate in dir, but only if dir has neither ca.crt nor
// ca.key. Otherwise it returns "". Creating a new authority in such a directory would replace working certificates with
// ones that the cluster rejects.
func withoutAuthority(dir string) (certificate string) {
	entries, _ := os.ReadDir(dir) // certs.OpenAuthority reports the error
	for _, e := range entries {
		switch name := e.Name(); {
		case name == "ca.crt" || name == "ca.key":
			return ""
		case filepath.Ext(name) == ".crt" && (strings.HasPrefix(name, "node-") || strings.HasPrefix(name, "client-")):
			certificate = name
		}
	}
	return certificate
}

func (a *app) certify(c *certConfig) error {
	ca, err := a.openAuthority(c)
	if err != nil {
		return fmt.Errorf("--dir %s: %w", c.dir, err)
	}
	first, last, roles := uint32(1), c.nodes, c.roles
	if c.node != 0 {
		first, last, roles = c.node, c.node, nil
	}
	issue := func(name string, who certs.Identity, hosts []string, note string) {
		if err == nil {
			if err = ca.IssueForHosts(name, who, c.valid, hosts); err == nil {
				fmt.Fprintf(a.Stdout(), "%s  %v%s\n", filepath.Join(c.dir, name), who, note)
			}
		}
	}
	for n := first; n <= last; n++ {
		name, hosts := fmt.Sprintf("node-%d", n), c.hosts
		if hosts == nil {
			hosts = hostsIn(filepath.Join(c.dir, name+".crt"))
		}
		issue(name, certs.Identity{Node: wire.NodeID(n)}, hosts, "  hosts: "+cmp.Or(strings.Join(hosts, ","), "none"))
	}
	for _, r := range roles {
		issue("client-"+r.String(), certs.Identity{Role: r}, nil, "")
	}
	return err
}
