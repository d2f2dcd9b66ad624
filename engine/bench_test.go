package engine

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// BenchmarkProposeBlock measures the path from ProposeBlock to Complete in one process. It uses real logs with
// fdatasync, a null state machine, 16-byte commands in a session, and a fixed number of blocks in flight. It reports
// throughput as commands/s and block latency as p50-ns and p99-ns.
func BenchmarkProposeBlock(b *testing.B) {
	for _, bc := range []struct {
		nodes, commands, outstanding int
		tcp                          bool
	}{
		{1, 64, 32, false}, {3, 64, 32, false}, {3, 64, 32, true}, {3, 1, 1, true}, {3, 1024, 32, true},
	} {
		name := fmt.Sprintf("nodes=%d/tcp=%v/commands=%d/outstanding=%d", bc.nodes, bc.tcp, bc.commands, bc.outstanding)
		b.Run(name, func(b *testing.B) {
			c := newCluster(b, bc.nodes, bc.tcp, func(c *Config) {
				c.NewStateMachine = fake.NewNull
				c.SegmentBytes, c.Tick, c.ElectionTicks = 0, 10*time.Millisecond, 30
			})
			g := c.Leader().Group(1)
			id := c.OpenSession()
			latency := new(measure.Histogram)
			type slot struct {
				sent int64
				done CompletionFunc
			}
			free := make(chan *slot, bc.outstanding)
			for range bc.outstanding {
				s := &slot{}
				s.done = func(r *Result) {
					if r.Status != wire.StatusOK {
						b.Errorf("%v", r.Status)
					}
					latency.Record(nanotime() - s.sent)
					free <- s
				}
				free <- s
			}
			first, acked := wire.Seq(1), wire.Seq(1)
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				s := <-free
				f := wire.Get(wire.BlockHeaderSize + 17*bc.commands)
				commands16(f, id, first, bc.commands)
				// Like a real client, acknowledge every block that is no longer in flight.
				if back := wire.Seq(bc.outstanding * bc.commands); first > back {
					acked = first - back
				}
				wire.PutBlockHeader(f.Bytes(), id, first, acked, bc.commands, 17*bc.commands)
				first += wire.Seq(bc.commands)
				s.sent = nanotime()
				if err := g.ProposeBlock(f, s.done); err != nil {
					b.Fatal(err)
				}
			}
			for range bc.outstanding {
				<-free
			}
			b.StopTimer()
			l := latency.Read(false)
			b.ReportMetric(float64(b.N*bc.commands)/b.Elapsed().Seconds(), "commands/s")
			b.ReportMetric(float64(l.P50), "p50-ns")
			b.ReportMetric(float64(l.P99), "p99-ns")
		})
	}
}

// BenchmarkDo compares Do, on the leader and on a follower, with Propose. The three nodes run in this process and use
// TCP and real logs. A follower's call needs two round trips, so "follower-x2" gives it twice the callers.
func BenchmarkDo(b *testing.B) {
	for _, trip := range []time.Duration{0, 50 * time.Millisecond} {
		for _, load := range []struct{ size, callers int }{{16, 1}, {16, 8}, {16, 1024}, {16 << 10, 256}, {1 << 20, 16}} {
			b.Run(fmt.Sprintf("rtt=%v/size=%d/callers=%d", trip, load.size, load.callers), func(b *testing.B) {
				c := newCluster(b, 3, true, func(c *Config) {
					c.NewStateMachine = fake.NewNull
					c.SegmentBytes, c.Tick, c.ElectionTicks, c.Prefer = 0, 0, 200, 1
					c.PeerAddrs = map[wire.NodeID]string{}
					for id, addr := range c.Members {
						if trip > 0 && id != c.Node {
							c.PeerAddrs[id] = delayingProxy(b, addr, trip/2, 0)
						}
					}
				})
				leader, follower := c.Nodes[1].Group(1), c.Nodes[2].Group(1)
				testcluster.Eventually(b, "node 1 leads", func() bool { return follower.Status().Leader == 1 })
				run := func(name string, callers int, call func(context.Context, []byte) ([]byte, error)) {
					cmd := make([]byte, load.size)
					each := func(b *testing.B, calls int) {
						fake.InParallel(callers, func(int) {
							for range calls {
								if _, err := call(b.Context(), cmd); err != nil {
									b.Error(err)
									return
								}
							}
						})
					}
					each(b, 3)                       // opens the session, and lets the windows adapt
					b.Run(name, func(b *testing.B) { // an op is one call by every caller
						each(b, b.N)
						b.ReportMetric(float64(b.N*callers)/b.Elapsed().Seconds(), "commands/s")
					})
				}
				run("Propose", load.callers, leader.Propose)
				run("leader", load.callers, leader.Do)
				run("follower", load.callers, follower.Do)
				run("follower-x2", 2*load.callers, follower.Do)
			})
		}
	}
}

// BenchmarkCatchUp measures the share of its link at which a node gets five seconds' worth of log or snapshot, from its
// start until it has applied everything. Only that node's links are shaped.
func BenchmarkCatchUp(b *testing.B) {
	for _, from := range []string{"log", "snapshot"} {
		for _, mbit := range []int{100, 1000} {
			for _, trip := range []time.Duration{time.Millisecond, 50 * time.Millisecond} {
				b.Run(fmt.Sprintf("%s/%dMbit/rtt=%v", from, mbit, trip), func(b *testing.B) {
					for range b.N {
						b.ReportMetric(100*catchUpShare(b, from == "snapshot", mbit*1e6/8, trip), "%link")
					}
				})
			}
		}
	}
}

// noise is a state machine whose snapshots are random bytes.
type noise struct {
	fake.Null
	size int64
}

func (m *noise) Snapshot() (Snapshot, error) { return m, nil }
func (m *noise) Release()                    {}
func (m *noise) Restore(r io.Reader) error   { _, err := io.Copy(io.Discard, r); return err }

func (m *noise) WriteTo(w io.Writer) (int64, error) {
	return io.CopyN(w, rand.NewChaCha8([32]byte{}), m.size)
}

func catchUpShare(b *testing.B, snapshot bool, rate int, trip time.Duration) float64 {
	piece := make([]byte, 500_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(piece)
	pieces := 5 * rate / len(piece)
	state := 0
	if snapshot {
		state = pieces * len(piece)
	}
	c := newCluster(b, 3, true, func(c *Config) {
		c.NewStateMachine = func(wire.GroupID) StateMachine { return &noise{size: int64(state)} }
		c.SegmentBytes, c.Tick, c.ElectionTicks, c.Prefer, c.SnapshotBytes, c.RetainBytes = 0, 0, 0, 1, 1<<30, 1
		c.PeerAddrs = map[wire.NodeID]string{}
		for id, addr := range c.Members {
			if id != c.Node && (id == 3 || c.Node == 3) {
				c.PeerAddrs[id] = delayingProxy(b, addr, trip/2, rate)
			}
		}
	})
	defer c.Close()
	leader := c.Nodes[1].Group(1)
	testcluster.Eventually(b, "node 3 follows node 1", func() bool {
		s := c.Nodes[3].Group(1).Status()
		return s.Leader == 1 && s.Applied > 0
	})
	c.Stop(3)
	writes := pieces
	if snapshot {
		writes = 40                  // more than the queues for node 3 keep
		time.Sleep(11 * time.Second) // until the leader no longer keeps the log for node 3
	}
	for range writes {
		if _, err := leader.Do(b.Context(), piece); err != nil {
			b.Fatal(err)
		}
	}
	if snapshot {
		if _, err := leader.Snapshot(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	time.Sleep(2 * time.Second)
	began := time.Now()
	c.Start(3)
	late := c.Nodes[3].Group(1)
	for late.Status().Commands < leader.Status().Commands && time.Since(began) < time.Minute {
		time.Sleep(5 * time.Millisecond)
	}
	took := time.Since(began)
	testcluster.Eventually(b, "the node has caught up in the intended way", func() bool {
		return late.Metrics().SnapInstalls > 0 == snapshot
	})
	return float64(pieces*len(piece)) / float64(rate) / took.Seconds()
}

// delayingProxy returns an address whose connections reach addr, with the given delay in each direction. rate limits each
// direction of a connection to that many bytes per second, unless it is 0.
func delayingProxy(b *testing.B, addr string, delay time.Duration, rate int) string {
	type chunk struct {
		*wire.Buffer
		due time.Time
	}
	carry := func(to, from net.Conn) {
		chunks := make(chan chunk, 4096)
		defer close(chunks)
		go func() {
			defer to.Close()
			for c := range chunks {
				time.Sleep(time.Until(c.due))
				_, _ = to.Write(c.Bytes()) // the other direction notices a broken connection
				c.Release()
			}
		}()
		for p, sent := make([]byte, 256<<10), time.Now(); ; {
			n, err := from.Read(p)
			if err != nil {
				return
			}
			if now := time.Now(); sent.Before(now) {
				sent = now
			}
			if rate > 0 {
				sent = sent.Add(time.Duration(n) * time.Second / time.Duration(rate))
			}
			chunks <- chunk{wire.GetCopy(p[:n]), sent.Add(delay)}
		}
	}
	l := testcluster.Listen(b)
	b.Cleanup(func() { l.Close() })
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			if out, err := net.Dial("tcp", addr); err != nil {
				in.Close()
			} else {
				go carry(out, in)
				go carry(in, out)
			}
		}
	}()
	return l.Addr().String()
}

// closedLoop keeps a fixed number of commands in flight, and sends them to its groups in turn.
type closedLoop struct {
	done   chan struct{}
	failed aligned.Int64
}

func (l *closedLoop) CommandDone(r *CommandResult) {
	if r.Err != nil {
		l.failed.Add(1)
	}
	l.done <- struct{}{}
}

func (l *closedLoop) run(b *testing.B, groups []*Group, commands int) {
	var cmd [16]byte
	for i := range commands + cap(l.done) {
		if i >= cap(l.done) {
			<-l.done
		}
		if i < commands {
			if err := groups[i%len(groups)].Go(cmd[:], l); err != nil {
				b.Fatal(err)
			}
		}
	}
}

// BenchmarkGroups measures the cost of spreading 4096 single commands in flight over many groups. The three nodes run
// in this process and use TCP and real logs. The CPU time covers all of them.
func BenchmarkGroups(b *testing.B) {
	for _, n := range []int{1, 16, 256, 1024} {
		b.Run(fmt.Sprint("groups=", n), func(b *testing.B) {
			c := newCluster(b, 3, true, func(c *Config) {
				c.NewStateMachine = fake.NewNull
				c.Groups, c.Prefer, c.SegmentBytes, c.Tick, c.ElectionTicks = n, 1, 0, 0, 0
				c.Logger = slog.New(slog.DiscardHandler)
			})
			var groups []*Group
			for id := range wire.GroupID(n) {
				groups = append(groups, c.LeaderOf(id+1).Group(id+1))
			}
			totals := func() (slots, messages, cpu uint64) {
				for _, node := range c.Nodes {
					m := node.Group(1).metrics(true, false)
					slots, messages, cpu = max(slots, m.Slots), messages+m.MessagesSent, m.CPUNanos
				}
				return slots, messages, cpu
			}
			load := &closedLoop{done: make(chan struct{}, 4096)}
			load.run(b, groups, 8*cap(load.done))
			slots0, messages0, cpu0 := totals()
			b.ReportAllocs()
			b.ResetTimer()
			load.run(b, groups, max(b.N, cap(load.done)))
			b.StopTimer()
			slots, messages, cpu := totals()
			b.ReportMetric(float64(cpu-cpu0)/float64(b.N), "cpu-ns/op")
			b.ReportMetric(float64(slots-slots0)/float64(b.N), "slots/op")
			b.ReportMetric(float64(messages-messages0)/float64(slots-slots0), "messages/slot")
			b.ReportMetric(float64(load.failed.Load()), "failed")
		})
	}
}
