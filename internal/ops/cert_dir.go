package ops

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/ops/status"
	"github.com/paxbench/paxbench/wire"
)

// This file creates and renews a cluster's certificates in a directory, for the command cert.

// Request says which certificates to create.
type Request struct {
	Dir   string
	Nodes uint32 // nodes 1 to Nodes get one
	Node  uint32 // if set, only this node gets one, and no client does
	Roles []certs.Role
	Hosts []string // nil keeps each certificate's names, and gives a new node those that all others share
	Valid time.Duration
}

// Issue creates the certificates, and prints a line for each to out.
func (c *Request) Issue(out io.Writer, warnf func(string, ...any)) error {
	ca, err := c.openAuthority(warnf)
	if err != nil {
		return fmt.Errorf("--dir %s: %w", c.Dir, err)
	}
	first, last, roles := uint32(1), c.Nodes, c.Roles
	if c.Node != 0 {
		first, last, roles = c.Node, c.Node, nil
	}
	issue := func(name string, who certs.Identity, hosts []string, note string) {
		if err == nil {
			if err = ca.IssueForHosts(name, who, c.Valid, hosts); err == nil {
				fmt.Fprintf(out, "%s  %v%s\n", filepath.Join(c.Dir, name), who, note)
			}
		}
	}
	shared, named := sharedHosts(c.Dir)
	for n := first; n <= last; n++ {
		name, hosts := fmt.Sprintf("node-%d", n), c.Hosts
		file := filepath.Join(c.Dir, name+".crt")
		switch _, err := os.Stat(file); {
		case hosts != nil:
		case err == nil:
			hosts = hostsIn(file)
		case named:
			hosts = shared
			warnf("node %d is new, so it gets only the host names that all other nodes share; if clients of --kv-http "+
				"reach it by another name, run cert again with --node %[1]d --hosts NAMES", n)
		}
		issue(name, certs.Identity{Node: wire.NodeID(n)}, hosts, "  hosts: "+cmp.Or(strings.Join(hosts, ","), "none"))
	}
	for _, r := range roles {
		issue("client-"+r.String(), certs.Identity{Role: r}, nil, "")
	}
	return err
}

// openAuthority loads or creates the certificate authority, and warns about anything that the user may not expect.
func (c *Request) openAuthority(warnf func(string, ...any)) (*certs.Authority, error) {
	if name := withoutAuthority(c.Dir); name != "" {
		return nil, fmt.Errorf("it holds %s, but not the authority (ca.crt and ca.key): give the directory in which "+
			"the certificates were created, or an empty one for a new authority", name)
	}
	ca, err := certs.OpenAuthority(c.Dir, 10*min(c.Valid, math.MaxInt64/10))
	if err != nil {
		return nil, err
	}
	file, until := filepath.Join(c.Dir, "ca.crt"), status.CertificateDate(ca.Until())
	switch left := time.Until(ca.Until()); {
	case ca.Created():
		warnf("created a new authority, %s, which expires on %s. An existing cluster does not trust it: to renew "+
			"a cluster's certificates, give the --dir that holds its authority", file, until)
	case left < 0:
		return nil, fmt.Errorf("the authority, %s, expired on %s: follow %s", file, until, status.RolloverSteps)
	case left < c.Valid:
		warnf("the authority, %s, expires on %s, so the new certificates do too, earlier than --valid asks. "+
			"Before then, follow %s", file, until, status.RolloverSteps)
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

// sharedHosts returns the host names that all node certificates in dir list, and whether any of them lists a name.
func sharedHosts(dir string) (shared []string, named bool) {
	files, _ := fs.Glob(os.DirFS(dir), "node-*.crt")
	for i, file := range files {
		hosts := hostsIn(filepath.Join(dir, file))
		named = named || len(hosts) > 0
		if i == 0 {
			shared = hosts
		}
		shared = slices.DeleteFunc(shared, func(host string) bool { return !slices.Contains(hosts, host) })
	}
	return shared, named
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
