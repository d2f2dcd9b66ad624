package foreign

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/proxy"
)

// shape puts a proxy in front of every port of the nodes, which must not have been started yet.
//
// All nodes reach a port through the same proxy, because systems such as etcd identify a member by its address. The
// proxy tells the nodes apart by the process that owns each connection.
func (c *cluster) shape(network proxy.Network, seed uint64) (err error) {
	all := &c.question.Cluster
	if c.mesh, err = network.NewMesh(all.Addrs(0), seed); err != nil {
		return err
	}
	for i, addrs := range all.Nodes {
		proxies := make([]string, len(addrs))
		for k, addr := range addrs {
			if proxies[k], err = c.mesh.Share(i+1, addr, c.dialer); err != nil {
				return err
			}
		}
		all.Advertised = append(all.Advertised, proxies)
	}
	return nil
}

// Mesh implements fault.Proxied.
func (c *cluster) Mesh() *proxy.Mesh { return c.mesh }

// dialer returns the node that has opened conn. It returns -1 for any other process, whose connection must not bypass
// the network unnoticed.
//
// A socket that was already closed has no owner, and counts as a client's. It holds at most a short message, such as
// the one with which ZooKeeper asks a peer to connect back.
func (c *cluster) dialer(conn net.Conn) int {
	inode := peerInode(conn)
	if inode == "0" {
		return proxy.Clients
	}
	for _, n := range c.nodes {
		n.mu.Lock()
		d := n.daemon
		n.mu.Unlock()
		if d != nil && ownsSocket(d.PID(), inode) {
			return n.index + 1
		}
	}
	return -1
}

// peerInode returns the inode of the socket at the other end of a loopback connection. It returns "0" if that socket
// was closed, and "" if it is not found.
func peerInode(conn net.Conn) string {
	port := func(a net.Addr) string { return fmt.Sprintf(":%04X", a.(*net.TCPAddr).Port) }
	from, to := port(conn.RemoteAddr()), port(conn.LocalAddr())
	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} { // Java uses IPv6 sockets for IPv4 too
		text, _ := os.ReadFile(file)
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); len(f) > 9 && strings.HasSuffix(f[1], from) && strings.HasSuffix(f[2], to) {
				return f[9]
			}
		}
	}
	return ""
}

func ownsSocket(pid int, inode string) bool {
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	files, _ := os.ReadDir(dir) // a process that has exited owns nothing
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		target, _ := os.Readlink(dir + f.Name())
		return target == "socket:["+inode+"]"
	})
}
