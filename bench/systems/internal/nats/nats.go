// Package nats is the adapter for the key-value store of NATS JetStream.
package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/paxbench/paxbench/bench/system"
)

const install = "go install github.com/nats-io/nats-server/v2@v2.15.3"

// By default, a client needs minutes to notice a hung server and pauses for two seconds before it reconnects. Both
// would be measured as an outage.
const (
	pingInterval   = time.Second
	pingsMax       = 2
	reconnectPause = 100 * time.Millisecond
)

const replicasMax = 5

// The indexes of a node's addresses.
const (
	clientPort = iota
	routePort
	monitorPort
)

// syncIntervals maps the option fsync to the server's sync_interval. The server cannot turn syncing off.
var syncIntervals = map[string]string{"always": "always", "default": "2m", "never": "8760h"}

// System implements system.System.
type System struct{}

func (System) Info() system.Info {
	return system.Info{Name: "nats", Ports: 3, Options: []system.Option{
		{Name: "fsync", Default: "always", Server: true, Check: system.OneOf("always", "default", "never"),
			Help: "always, default for the server's own sync_interval of two minutes, or never"},
		system.Routing,
	}}
}

func (System) Find() ([]string, error) {
	path, err := system.LookPath("nats-server", install)
	return []string{path}, err
}

func nodeName(index int) string { return fmt.Sprintf("node%d", index+1) }

func (System) Command(c system.Cluster, n system.Node) (system.Command, error) {
	if len(c.Nodes) > replicasMax {
		return system.Command{}, fmt.Errorf("--nodes %d: a NATS stream has at most %d replicas", len(c.Nodes), replicasMax)
	}
	own := c.Nodes[n.Index]
	sync := ""
	if fsync := c.Options["fsync"]; fsync != "default" {
		sync = fmt.Sprintf(", sync_interval: %q", syncIntervals[fsync])
	}
	config := fmt.Sprintf("server_name: %s\nlisten: %q\nhttp: %q\njetstream { store_dir: %q%s }\n",
		nodeName(n.Index), own[clientPort], own[monitorPort], n.DataDir, sync)
	if len(c.Nodes) > 1 {
		var routes []string
		for _, addrs := range c.Nodes {
			routes = append(routes, fmt.Sprintf("%q", "nats://"+addrs[routePort]))
		}
		config += fmt.Sprintf("cluster { name: %q, listen: %q, routes: [%s] }\n", c.Namespace, own[routePort],
			strings.Join(routes, ", "))
	}
	file := path.Join(n.ConfigDir, "nats.conf")
	return system.Command{Args: []string{n.Files[0], "-c", file}, Write: map[string]string{file: config},
		CleanEnv: true}, nil
}

// client uses the subjects of a bucket directly. jetstream.KeyValue would choose the kind of read once for all
// callers, and would pause for 250 ms whenever a write finds no leader.
type client struct {
	conn    *nats.Conn
	js      jetstream.JetStream
	stream  string
	subject string // the prefix of the keys' subjects
}

func streamName(c system.Cluster) string { return "KV_" + c.Namespace }

func connect(c system.Cluster, first int) (*client, error) {
	conn, err := nats.Connect(strings.Join(c.Addrs(first), ","), nats.DontRandomize(), nats.IgnoreDiscoveredServers(),
		nats.MaxReconnects(-1), nats.ReconnectWait(reconnectPause), nats.ReconnectJitter(0, 0), nats.Timeout(time.Second),
		nats.PingInterval(pingInterval), nats.MaxPingsOutstanding(pingsMax),
		nats.ReconnectBufSize(-1), // refuse requests while disconnected, so that their outcome is known
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &client{conn, js, streamName(c), "$KV." + c.Namespace + "."}, nil
}

func (System) Dial(_ context.Context, c system.Cluster, first int) (system.Client, error) {
	return connect(c, first)
}

// Prepare creates the stream of a bucket as jetstream.CreateKeyValue does, except that it allows direct reads only if
// the load wants stale ones.
func (System) Prepare(ctx context.Context, c system.Cluster) (system.Description, error) {
	cl, err := connect(c, 0)
	if err != nil {
		return system.Description{}, err
	}
	defer cl.Close()
	replicas := min(len(c.Nodes), replicasMax)
	_, err = cl.js.CreateStream(ctx, jetstream.StreamConfig{
		Name: cl.stream, Subjects: []string{cl.subject + ">"}, Replicas: replicas, Storage: jetstream.FileStorage,
		MaxMsgsPerSubject: 1, Discard: jetstream.DiscardNew, AllowRollup: true, DenyDelete: true,
		AllowDirect: c.StaleReads,
	})
	if err != nil {
		return system.Description{}, err
	}
	// A leader answers reads without asking a quorum, so one that has been replaced may return stale values.
	d := system.Description{Version: cl.conn.ConnectedServerVersion(), Linearizable: false}
	if !c.Running {
		d.Durable = c.Options["fsync"] == "always"
		d.Settings = []string{"sync: sync_interval " + syncIntervals[c.Options["fsync"]],
			"election timeout: 4s to 9s, heartbeat 1s"}
	}
	reads := "reads: from the stream's leader (allow_direct=false)"
	if c.StaleReads {
		reads = "reads: from any replica (allow_direct=true)"
	}
	d.Settings = append(d.Settings, fmt.Sprintf("bucket: %d replicas on file storage, history 1", replicas), reads,
		fmt.Sprintf("client: one node at a time, ping every %s with %d unanswered, reconnect pause %s", pingInterval,
			pingsMax, reconnectPause))
	return d, nil
}

// monitor never uses a proxy, and keeps no connection that a fault could break.
var monitor = http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// Status reports on the bucket's stream, which has its own Raft group.
func (System) Status(ctx context.Context, c system.Cluster, index int) (system.Status, error) {
	url := "http://" + c.Nodes[index][monitorPort] + "/jsz?streams=true"
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return system.Status{}, err
	}
	response, err := monitor.Do(request)
	if err != nil {
		return system.Status{}, err
	}
	defer response.Body.Close()
	type group struct{ Leader string }
	var info struct {
		Meta     group `json:"meta_cluster"`
		Accounts []struct {
			Streams []struct {
				Name    string
				Cluster group
				State   jetstream.StreamState
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	if err := json.NewDecoder(response.Body).Decode(&info); err != nil {
		return system.Status{}, fmt.Errorf("%s: %w", url, err)
	}
	for _, account := range info.Accounts {
		for _, s := range account.Streams {
			if s.Name == streamName(c) {
				leads := len(c.Nodes) == 1 || s.Cluster.Leader == nodeName(index)
				return system.Status{Leader: leads, Applied: s.State.LastSeq}, nil
			}
		}
	}
	// The stream is gone, as after a power loss without syncs. The audit can proceed once the cluster has a leader.
	return system.Status{Leader: len(c.Nodes) == 1 || info.Meta.Leader == nodeName(index)}, nil
}

func (System) Remove(ctx context.Context, c system.Cluster) error {
	cl, err := connect(c, 0)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := cl.js.DeleteStream(ctx, cl.stream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	return nil
}

func (c *client) Put(ctx context.Context, key string, value []byte) error {
	_, err := c.js.Publish(ctx, c.subject+key, value, jetstream.WithRetryAttempts(0))
	if errors.Is(err, jetstream.ErrNoStreamResponse) || errors.Is(err, nats.ErrReconnectBufExceeded) ||
		errors.Is(err, nats.ErrMaxPayload) {
		return system.NotExecuted(err) // the message reached no stream
	}
	return err
}

func (c *client) Get(ctx context.Context, key string, stale bool) ([]byte, error) {
	if stale {
		return c.getDirect(ctx, key)
	}
	m, err := c.conn.RequestWithContext(ctx, "$JS.API.STREAM.MSG.GET."+c.stream,
		[]byte(`{"last_by_subj":"`+c.subject+key+`"}`))
	if err != nil {
		return nil, err
	}
	var r struct {
		Error   *jetstream.APIError
		Message struct{ Data []byte }
	}
	switch err := json.Unmarshal(m.Data, &r); {
	case err != nil:
		return nil, err
	case r.Error == nil:
		return r.Message.Data, nil
	case r.Error.ErrorCode == jetstream.JSErrCodeMessageNotFound, r.Error.ErrorCode == jetstream.JSErrCodeStreamNotFound:
		return nil, nil
	}
	return nil, r.Error
}

func (c *client) getDirect(ctx context.Context, key string) ([]byte, error) {
	m, err := c.conn.RequestWithContext(ctx, "$JS.API.DIRECT.GET."+c.stream+"."+c.subject+key, nil)
	if err != nil {
		return nil, err
	}
	switch status := m.Header.Get("Status"); status {
	case "":
		return m.Data, nil
	case "404":
		return nil, nil
	default:
		return nil, fmt.Errorf("nats: status %s: %s", status, m.Header.Get("Description"))
	}
}

func (c *client) Close() error {
	c.conn.Close()
	return nil
}
