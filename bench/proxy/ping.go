package proxy

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/machine"
)

// pingPause keeps the cost of RoundTrip below a hundredth of a core.
const pingPause = 50 * time.Millisecond

// RoundTrip sends single bytes back and forth over an otherwise idle link of the network until ctx ends. It returns
// the median time, or 0 if ctx ended too soon. The excess over n.RTT is the delay that the proxies add under the
// machine's current load.
func (n Network) RoundTrip(ctx context.Context) time.Duration {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return 0
	}
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = io.Copy(struct{ io.Writer }{c}, struct{ io.Reader }{c}) // the wrappers prevent splice
			c.Close()
		}
	}()
	p, err := Listen(l.Addr().String(), n.newPath(), n.newPath(), 0)
	if err != nil {
		return 0
	}
	defer p.Close()
	c, err := net.Dial("tcp4", p.Addr())
	if err != nil {
		return 0
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	var times []int64
	for b := []byte{0}; err == nil && await.Sleep(ctx, pingPause) == nil; {
		begun := time.Now()
		_, _ = c.Write(b) // if it fails, so does the read
		if _, err = c.Read(b); err == nil {
			times = append(times, int64(time.Since(begun)))
		}
	}
	return time.Duration(machine.TimesOf(times[min(1, len(times)):]).P50) // the first may have waited for the connection
}
