package serve

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
)

// PortTaken explains why the port of addr is in use and what to do about it. If no process listens on the port, an
// outgoing connection may hold it as its ephemeral port.
func PortTaken(addr string) string {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "another socket has that port"
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || listened(uint16(number)) {
		return "another process listens there: stop it"
	}
	return fmt.Sprintf("no process listens there, but a connection uses %s as its local port ('ss -tanp sport = :%s' "+
		"shows it): wait for it to close%s", port, port, outgoingPorts())
}

// listened reports whether any process listens on port, on any address. It reads the socket table of the current
// thread, because the threads of a process can be in different network namespaces.
func listened(port uint16) bool {
	const listen = "0A"
	for _, file := range []string{"/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"} {
		text, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		for line := range strings.Lines(string(text)) { // columns: index, local address, remote address, state, ...
			f := strings.Fields(line)
			if len(f) > 3 && f[3] == listen && strings.HasSuffix(f[1], fmt.Sprintf(":%04X", port)) {
				return true
			}
		}
	}
	return false
}

// outgoingPorts returns a hint that names the kernel's ephemeral port range, or "" if the range cannot be read.
func outgoingPorts() string {
	text, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if f := strings.Fields(string(text)); err == nil && len(f) == 2 {
		return fmt.Sprintf("; the kernel picks local ports from %s to %s, so ports outside that range are safe",
			f[0], f[1])
	}
	return ""
}
