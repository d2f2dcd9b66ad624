package proxy

import (
	"errors"
	"syscall"
	"time"
)

// Network describes the links between the nodes of a Mesh while they are healthy. The zero value has no limits.
type Network struct {
	Bandwidth int64         // bytes per second in each direction between two nodes; 0 means unlimited
	RTT       time.Duration // round-trip time; each direction gets half
	Regions   Regions       // replaces RTT for the pairs that it lists
}

// Shaped reports whether the network has a bandwidth limit or a delay.
func (n Network) Shaped() bool { return n != Network{} }

func (n Network) newPath() *Path {
	p := &Path{network: n, changed: make(chan struct{})}
	p.Set(Conditions{})
	return p
}

// segmentBytes is TCP's segment size on Ethernet.
const segmentBytes = 1460

// tune prepares a socket of the proxy before it connects or listens, so that the kernel holds about as many bytes as it
// would on a real link. The receive buffer takes a few milliseconds of the bandwidth. The sender's own buffer grows
// with the segment size, and with loopback's 64 KiB it would hide megabytes.
func (n Network) tune(socket syscall.RawConn) error {
	if n.Bandwidth <= 0 {
		return nil
	}
	_ = setOption(socket, syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, segmentBytes) // not every system allows it this early
	return setOption(socket, syscall.SOL_SOCKET, syscall.SO_RCVBUF, int(min(max(n.Bandwidth/500, 4<<10), 1<<20)))
}

func setOption(socket syscall.RawConn, level, name, value int) (err error) {
	control := socket.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), level, name, value) })
	return errors.Join(control, err)
}
