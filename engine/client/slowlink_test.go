package client

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// slowLink is a dialer whose connections share one link. Like a proxy, it accepts any amount of data at once, so a
// sender learns nothing from its writes.
type slowLink struct {
	transport.Dialer
	bitsPerSecond int
	roundTrip     time.Duration

	mu     sync.Mutex
	freeAt [2]time.Time // for each direction, when the link has sent all that it has begun
}

func (l *slowLink) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if err := await.Sleep(ctx, l.roundTrip); err != nil {
		return nil, err
	}
	far, err := l.Dialer.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	near, mid := net.Pipe()
	l.carry(0, mid, far)
	l.carry(1, far, mid)
	return near, nil
}

func (l *slowLink) carry(direction int, from, to net.Conn) {
	type packet struct {
		data []byte
		at   time.Time
	}
	queued, sent := make(chan []byte, 1<<14), make(chan packet, 1<<10)
	go func() {
		defer close(queued)
		for buf := make([]byte, 8<<10); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			queued <- append([]byte(nil), buf[:n]...)
		}
	}()
	go func() {
		defer close(sent)
		for p := range queued {
			l.mu.Lock()
			at := time.Now().Add(max(time.Until(l.freeAt[direction]), 0) +
				time.Duration(8*len(p))*time.Second/time.Duration(l.bitsPerSecond))
			l.freeAt[direction] = at
			l.mu.Unlock()
			time.Sleep(time.Until(at))
			sent <- packet{p, at.Add(l.roundTrip / 2)}
		}
	}()
	go func() {
		defer to.Close()
		for p := range sent {
			time.Sleep(time.Until(p.at))
			to.Write(p.data)
		}
	}()
}

// TestFullLink has more callers than a slow link can serve. The client must keep the link full of requests that succeed.
// It would collapse if it took a large frame for silence, resent one, or queued more on the link than it carries within
// the timeout.
func TestFullLink(t *testing.T) {
	cases := []struct {
		mbit, size, callers int
		roundTrip           time.Duration
		read                bool
	}{
		{mbit: 1, size: 1 << 20, callers: 1, roundTrip: 300 * time.Millisecond},
		{mbit: 1, size: 64 << 10, callers: 64, roundTrip: 300 * time.Millisecond},
		{mbit: 1, size: 4 << 10, callers: 512, roundTrip: time.Millisecond},
		{mbit: 10, size: 1 << 20, callers: 4, roundTrip: 50 * time.Millisecond},
		{mbit: 10, size: 1 << 20, callers: 64, roundTrip: 300 * time.Millisecond},
		{mbit: 1, size: 1 << 20, callers: 1, roundTrip: 300 * time.Millisecond, read: true},
		{mbit: 10, size: 1 << 20, callers: 32, roundTrip: 50 * time.Millisecond, read: true},
	}
	if !testutil.LongEnabled() {
		cases = cases[:2]
	}
	for _, x := range cases {
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t, 3)
				f.clusterUUID, f.forwards, f.receipts = "01", true, true
				f.answerBytes, f.replicate = x.size, x.roundTrip
				defer time.Sleep(time.Hour) // lets the link drain
				c := dial(t, Config{Cluster: testCluster, Addrs: f.addrs(),
					dialer: &slowLink{Dialer: f.dialer, bitsPerSecond: x.mbit * 1e6, roundTrip: x.roundTrip}})
				defer c.Close()
				const length = time.Minute
				var done, unknown aligned.Int64
				var wait sync.WaitGroup
				start, value := time.Now(), make([]byte, x.size)
				for range x.callers {
					wait.Go(func() {
						for time.Since(start) < length {
							var err error
							if x.read {
								_, err = c.Query(t.Context(), []byte("q"), wire.QueryLinearizable)
							} else {
								_, err = c.Do(t.Context(), value)
							}
							if err == nil {
								done.Add(1)
							} else if MayBeDone(err) {
								unknown.Add(1)
							}
						}
					})
				}
				wait.Wait()
				used := float64(done.Load()) * float64(8*x.size) / time.Since(start).Seconds() / float64(x.mbit*1e6)
				s := c.Stats()
				t.Logf("%.0f%% of the link, %d done, %d unknown, %+v", 100*used, done.Load(), unknown.Load(), s)
				if used < 0.8 || s.Resends != 0 || s.Attaches != 1 || unknown.Load() > done.Load()/10 {
					t.Error("the link was not used well")
				}
			})
		})
	}
}

// TestNodeWaitsForSlowAnswer checks that a command's idle timeout lets a large answer arrive over a slow link, and still
// ends the wait for a node that hangs.
func TestNodeWaitsForSlowAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 1)
		f.answerBytes = 1 << 20
		defer time.Sleep(time.Hour) // lets the link drain
		ctx, cancel := await.WithIdleTimeout(t.Context(), time.Second)
		defer cancel()
		n, err := NodeConfig{Addr: f.nodes[0].addr, Cluster: testCluster,
			dialer: &slowLink{Dialer: f.dialer, bitsPerSecond: 1e6, roundTrip: 300 * time.Millisecond}}.Dial(ctx)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		for range 5 {
			if _, err := n.Welcome(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if _, _, err := n.Query(ctx, nil, wire.QueryStale); err != nil {
			t.Fatal(err)
		}
		f.nodes[0].freeze(true)
		start := time.Now()
		if _, err := n.Welcome(ctx); err == nil || time.Since(start) != time.Second {
			t.Errorf("a hung node: %v after %v", err, time.Since(start))
		}
	})
}

// TestDistantCommandsDoNotWait sends commands one by one to a distant leader. With a pipeline of four blocks, most of
// them would wait for another's reply. A pipeline that the user has set must stay as it is.
func TestDistantCommandsDoNotWait(t *testing.T) {
	const roundTrip, commands = 100 * time.Millisecond, 16
	for pipeline, want := range map[int]uint64{0: commands, 4: 4} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 1)
			cfg := testConfig(f)
			cfg.Pipeline = pipeline
			cfg.AttemptTimeout = time.Second
			cfg.DialTimeout = time.Second
			cfg.dialer = &slowLink{Dialer: cfg.dialer, bitsPerSecond: 1e9, roundTrip: roundTrip}
			c := dial(t, cfg)
			x := newCollector()
			var before uint64
			for round := range 4 { // the first rounds fill the pipeline
				before = c.Stats().Blocks
				for i := range commands {
					x.propose(t, c, name(round*commands+i))
					time.Sleep(roundTrip / commands)
				}
			}
			if got := c.Stats().Blocks - before; got != want {
				t.Errorf("Pipeline %d: %d blocks within a round trip, want %d", pipeline, got, want)
			}
			x.check(t, f)
			c.Close()
			time.Sleep(2 * roundTrip) // the link's goroutines end
		})
	}
}
