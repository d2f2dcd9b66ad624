package systems

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"go.uber.org/atomic"
)

// These tests measure a system whose behavior is known, through its adapter program, a generator process and real node
// processes. The test binary is all three. A busy machine can only make the system slower, so the bounds hold there too.

func TestMain(m *testing.M) {
	switch {
	case len(os.Args) == 3 && os.Args[1] == "paxbench-adapter":
		bench.ServeSystems(known{})
	case len(os.Args) == 3 && os.Args[1] == "known-node":
		if log := os.Getenv("SYNC_LOG"); log != "" {
			if _, err := syscall.Open(log, os.O_CREATE|os.O_WRONLY|os.O_SYNC, 0o600); err != nil {
				panic(err)
			}
		}
		l, err := net.Listen("tcp", os.Args[2])
		for err == nil {
			var c net.Conn
			if c, err = l.Accept(); err == nil {
				go func() { _, _ = io.Copy(io.Discard, c); c.Close() }()
			}
		}
		panic(err)
	}
	os.Exit(m.Run())
}

const (
	knownLatency = 10 * time.Millisecond
	knownOutage  = 500 * time.Millisecond
	knownLarge   = 2048 // a write of this many bytes takes three times as long
)

// known is a system whose first node always leads. A write takes knownLatency. When the leader dies, writes wait for
// knownOutage, and then every third one fails until the leader is back. With the option exclusive, a client refuses
// concurrent writes. With the option durable, it promises durability but never syncs. The option sync-log names a file
// that the nodes keep open with O_SYNC.
type known struct{}

// state is the store and what the generator process knows about the leader.
var state struct {
	values   sync.Map
	watching sync.Once
	died     atomic.Pointer[time.Time] // nil while the leader is up
	puts     aligned.Int64
}

func (known) Info() system.Info {
	return system.Info{Name: "known", Ports: 1, Advertises: true,
		Options: []system.Option{{Name: "exclusive"}, {Name: "durable"}, {Name: "sync-log"}}}
}

func (known) Find() ([]string, error) {
	self, err := os.Executable()
	return []string{self}, err
}

func (known) Command(c system.Cluster, n system.Node) (system.Command, error) {
	return system.Command{Args: []string{n.Files[0], "known-node", c.Nodes[n.Index][0]},
		Env: []string{"SYNC_LOG=" + c.Options["sync-log"]}}, nil
}

func (known) Prepare(_ context.Context, c system.Cluster) (system.Description, error) {
	return system.Description{Linearizable: true, Durable: c.Options["durable"] != ""}, nil
}

func (known) Status(_ context.Context, c system.Cluster, index int) (system.Status, error) {
	conn, err := net.Dial("tcp", c.Nodes[index][0])
	if err != nil {
		return system.Status{}, err
	}
	return system.Status{Leader: index == 0}, conn.Close()
}

func (known) Remove(context.Context, system.Cluster) error { return nil }

func (known) Dial(_ context.Context, c system.Cluster, _ int) (system.Client, error) {
	state.watching.Do(func() {
		go func() {
			for range time.Tick(time.Millisecond) {
				if conn, err := net.Dial("tcp", c.Nodes[0][0]); err == nil {
					state.died.Store(nil)
					_, _ = io.Copy(io.Discard, conn)
					state.died.Store(new(time.Now()))
					conn.Close()
					time.Sleep(knownOutage) // the listener may outlive the connection for a moment
				}
			}
		}()
	})
	return &knownClient{exclusive: c.Options["exclusive"] != ""}, nil
}

type knownClient struct {
	exclusive bool
	inflight  aligned.Int64
}

func (c *knownClient) Put(_ context.Context, key string, value []byte) error {
	defer c.inflight.Add(-1)
	if c.inflight.Add(1) > 1 && c.exclusive {
		return system.NotExecuted(errors.New("the client is shared"))
	}
	if time.Sleep(knownLatency); len(value) >= knownLarge {
		time.Sleep(2 * knownLatency)
	}
	if died := state.died.Load(); died != nil {
		if time.Sleep(time.Until(died.Add(knownOutage))); state.puts.Add(1)%3 == 0 {
			return system.NotExecuted(errors.New("sent to the dead leader"))
		}
	}
	state.values.Store(key, value)
	return nil
}

func (*knownClient) Get(_ context.Context, key string, _ bool) ([]byte, error) {
	time.Sleep(knownLatency / 10)
	stored, _ := state.values.Load(key)
	value, _ := stored.([]byte)
	return value, nil
}

func (*knownClient) Close() error { return nil }

// measureKnown runs a plan on the known system. It returns the record as read from its JSON form, and the last run.
func measureKnown(t *testing.T, p *Plan, options map[string]string, network proxy.Network) (r *Record, run *result.Result) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	p.Systems, p.Options = []string{self}, map[string]map[string]string{self: options}
	p.Rounds, p.Parallel, p.OwnClients = 1, 1, true
	c := bench.DefaultConfig()
	c.DataDir, c.AllowMemory, c.Load.Keys, c.Load.Seed = t.TempDir(), true, 20, 1
	c.Network = network
	lab := experiment.NewLab(c, t.Logf)
	lab.Bench = func(ctx context.Context, c bench.Config) (_ *result.Result, err error) {
		run, err = bench.Run(ctx, c)
		return run, err
	}
	record, err := p.Run(t.Context(), lab)
	if err != nil {
		t.Fatal(err)
	}
	text, _ := json.Marshal(record)
	if r, err = Decode(text); err != nil {
		t.Fatal(err)
	}
	for _, trial := range r.trials() {
		if trial.Error != "" || trial.Safety != result.OK {
			t.Fatalf("%+v", trial)
		}
	}
	if i := slices.IndexFunc(r.flaws(), func(f flaw) bool { return f.Why.Code == reason.Inconsistent }); i >= 0 &&
		!network.Shaped() {
		t.Error(r.flaws()[i])
	}
	return r, run
}

// TestKnownLoads checks that each caller has its own client except in the packed variant, and that no figure is better
// than the system can be.
func TestKnownLoads(t *testing.T) {
	testutil.Long(t)
	r, run := measureKnown(t, &Plan{Outstanding: []int{8, Callers}, Variants: Variants, Slice: 300 * time.Millisecond,
		Long: 1500 * time.Millisecond}, map[string]string{"exclusive": "true"}, proxy.Network{})
	c, long := &r.Curves[0], &r.LongRuns[0]
	if len(r.Curves) != 1 || len(c.points()) != 4 {
		t.Fatalf("%+v", r.Curves)
	}
	for _, p := range append(c.points(), long.Point) {
		if failed := p.Code == reason.OperationsFailed; failed != (p.Variant == Packed) {
			t.Errorf("the callers have the wrong clients: %+v", p)
		}
		if most := float64(p.Outstanding) / knownLatency.Seconds(); p.Variant == "" &&
			(p.P50 < int64(knownLatency) || p.OpsPerSec <= 0 || p.OpsPerSec > 1.05*most) {
			t.Errorf("%+v, but the limit is %.0f/s", p, most)
		}
	}
	if long.OpsPerSec != run.Throughput.OpsPerSec || long.WorstSecond > long.OpsPerSec {
		t.Errorf("%+v, %+v", long, run.Throughput)
	}
	if r.Plan.Idle != r.Plan.Long {
		t.Errorf("the record has %s of idle time before a long run of %s", r.Plan.Idle, r.Plan.Long)
	}
}

// TestKnownOpenLoop checks that the open loop is paced by its rate. As a closed loop it would be many times faster.
func TestKnownOpenLoop(t *testing.T) {
	r, _ := measureKnown(t, &Plan{Outstanding: []int{8}, OpenRate: 300, Slice: 500 * time.Millisecond}, nil, proxy.Network{})
	if p := r.Curves[0].at(Load{Callers, Open}); p.P50 < int64(knownLatency) || p.OpsPerSec > 450 {
		t.Errorf("%+v", p)
	}
}

// TestKnownCondition checks that large values really are written, and that the record holds the measured round trip and
// sync time. The known system does not replicate, so its writes must be exposed as too fast for the network.
func TestKnownCondition(t *testing.T) {
	const rtt = 200 * time.Millisecond
	r, _ := measureKnown(t, &Plan{Outstanding: []int{Callers}, LargeValues: knownLarge, Slice: 2500 * time.Millisecond},
		nil, proxy.Network{RTT: rtt})
	p := r.Curves[0].at(Load{Callers, Large})
	if p.P50 < int64(3*knownLatency) || r.Env.SyncNanos <= 0 || r.Config.ValueSize != "16" {
		t.Errorf("%+v, a sync of %d ns, values of %s bytes", p, r.Env.SyncNanos, r.Config.ValueSize)
	}
	if p.Link == nil || p.Link.RoundTrip < int64(rtt) || p.P50 < int64(rtt) && p.Code != reason.Inconsistent {
		t.Errorf("%+v, %+v", p, p.Link)
	}
}

// TestKnownOutage checks that the report shows the outage and the writes that keep failing after it, and that run,
// failover and systems give the same figure.
func TestKnownOutage(t *testing.T) {
	testutil.Long(t)
	const down = 5 * time.Second
	r, run := measureKnown(t, &Plan{Faults: []string{"kill"}, Rate: 200, Down: down}, nil, proxy.Network{})
	o, f := r.Outages[0], &run.Faults[0]
	if o.Outage < int64(knownOutage)*3/4 || o.Outage != f.Outage || f.Healed-f.At < int64(down) {
		t.Errorf("%+v, %+v", o, f)
	}
	if share := float64(o.Failed) / float64(o.Ended); share < 0.2 || share > 0.36 || !o.StillFailing {
		t.Errorf("a third of the writes failed until the repair, but the record has %+v", o)
	}
	if r.Plan.RequestTimeout != time.Second || !slices.Contains(run.System.Settings, "request timeout: 1s") {
		t.Errorf("the plan's timeout is %s, and the client has %q", r.Plan.RequestTimeout, run.System.Settings)
	}
	var page strings.Builder
	if err := r.Page().Text(&page); err != nil || !strings.Contains(page.String(), "% failed in the first 5 s, and some") {
		t.Errorf("%v\n%s", err, &page)
	}
	failover, err := (&experiment.Failover{Fault: "kill:leader", Kills: 1, Down: down, Gap: down}).Run(t.Context(),
		&experiment.Lab{Log: t.Logf, Bench: func(context.Context, bench.Config) (*result.Result, error) { return run, nil }})
	if err != nil {
		t.Fatal(err)
	}
	if all := failover.(*experiment.FailoverRecord).Distributions; all[len(all)-1].P50 != o.Outage {
		t.Errorf("failover has %+v, and systems %d", all[len(all)-1], o.Outage)
	}
}
