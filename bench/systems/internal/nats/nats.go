// Package nats is the adapter for the key-value store of NATS JetStream.
package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/bench/systems/internal/login"
)

const install = "go install github.com/nats-io/nats-server/v2@v2.15.4"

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
	return system.Info{Name: "nats", Ports: 3, Advertises: true, Options: append([]system.Option{
		{Name: "fsync", Default: "always", Server: true, Check: system.OneOf("always", "default", "never"),
			Help: "always, default for the server's own sync_interval of two minutes, or never"},
		system.Routing,
	}, login.Options(
		system.Option{Name: "token", Running: true, Help: "the server's token; on the command line, give token-file=FILE"},
		system.Option{Name: "creds", Running: true, File: true, Help: "credentials file with a user's JWT and seed"},
		system.Option{Name: "tls-first", Default: "false", Running: true, Check: system.OneOf("false", "true"),
			Help: "true for a server with handshake_first"})...)}
}

func (System) Find() ([]string, error) {
	path, err := system.LookPath("nats-server", install)
	return []string{path}, err
}

// older reports whether a version such as v2.9.10 is before 2.minor.
func older(version string, minor int) bool {
	var x, y int
	_, err := fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d", &x, &y)
	return err == nil && (x < 2 || x == 2 && y < minor)
}

// checkSyncInterval returns an error if the installed server does not know the setting sync_interval.
func checkSyncInterval() error {
	program, _ := system.LookPath("nats-server", install) // Find has succeeded
	out, _ := exec.Command(program, "--version").Output()
	if _, version, _ := strings.Cut(strings.TrimSpace(string(out)), " "); older(version, 10) {
		return fmt.Errorf("%s is version %s, which is too old: only 2.10 and later can sync every write. Put a newer one "+
			"first in PATH; install it with:\n    %s", program, version, install)
	}
	return nil
}

// escape encodes a value for a quoted string in the server's configuration, which lacks most of Go's escapes.
var escape = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)

func nodeName(index int) string { return fmt.Sprintf("node%d", index+1) }

func (System) Command(c system.Cluster, n system.Node) (system.Command, error) {
	if len(c.Nodes) > replicasMax {
		return system.Command{}, fmt.Errorf("--nodes %d: a NATS stream has at most %d replicas", len(c.Nodes), replicasMax)
	}
	own := c.Nodes[n.Index]
	sync := ""
	if fsync := c.Options["fsync"]; fsync != "default" {
		if !n.Restart {
			if err := checkSyncInterval(); err != nil {
				return system.Command{}, err
			}
		}
		sync = fmt.Sprintf(", sync_interval: %q", syncIntervals[fsync])
	}
	config := fmt.Sprintf("server_name: %s\nlisten: %q\nhttp: %q\njetstream { store_dir: \"%s\"%s }\n",
		nodeName(n.Index), own[clientPort], own[monitorPort], escape.Replace(n.DataDir), sync)
	if len(c.Nodes) > 1 {
		var routes []string
		for i := range c.Nodes {
			routes = append(routes, fmt.Sprintf("%q", "nats://"+c.PeerAddr(i, routePort)))
		}
		config += fmt.Sprintf("cluster { name: %q, listen: %q, advertise: %q, routes: [%s] }\n", c.Namespace,
			own[routePort], c.PeerAddr(n.Index, routePort), strings.Join(routes, ", "))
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
	secure, err := login.Config(c)
	if err != nil {
		return nil, err
	}
	options := []nats.Option{nats.DontRandomize(), nats.IgnoreDiscoveredServers(),
		nats.MaxReconnects(-1), nats.ReconnectWait(reconnectPause), nats.ReconnectJitter(0, 0),
		nats.PingInterval(pingInterval), nats.MaxPingsOutstanding(pingsMax),
		nats.ReconnectBufSize(-1), // refuse requests while disconnected, so that their outcome is known
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}),
		nats.UserInfo(c.Options["user"], c.Options["password"]), nats.Token(c.Options["token"])}
	if !c.Running { // a login may need longer
		options = append(options, nats.Timeout(time.Second))
	}
	if secure != nil {
		options = append(options, nats.Secure(secure))
	}
	if c.Options["tls-first"] == "true" {
		options = append(options, nats.TLSHandshakeFirst())
	}
	if creds := c.Options["creds"]; creds != "" {
		// The library would send a file of any other form to the server, as if it were the JWT.
		if !strings.Contains(creds, "BEGIN NATS USER JWT") {
			return nil, system.Refusef("--system-option creds: the file holds no user JWT; nsc generate creds writes one")
		}
		options = append(options, nats.UserCredentialBytes([]byte(creds+"\n")))
	}
	conn, err := nats.Connect(strings.Join(c.Addrs(first), ","), options...)
	switch {
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrAuthExpired), errors.Is(err, nats.ErrAuthRevoked):
		return nil, login.Denied(c, err, ", or token-file=FILE, or creds=FILE")
	case errors.Is(err, nats.ErrSecureConnWanted):
		return nil, login.ErrNoTLS
	case err != nil:
		return nil, login.Explain(err)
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

func (System) Identify(ctx context.Context, c system.Cluster, index int) (string, error) {
	c.Nodes = c.Nodes[index:][:1]
	cl, err := connect(c, 0)
	if errors.Is(err, os.ErrDeadlineExceeded) { // a server greets first, unless it waits for a TLS handshake
		c.Options = nil
		if errors.Is(login.Diagnose(ctx, c, c.Nodes[0][0], err), system.ErrRefused) {
			err = system.Refusef("the server expects TLS before its greeting; give --system-option tls-first=true")
		}
	}
	if err != nil {
		return "", err
	}
	defer cl.Close()
	if version := cl.conn.ConnectedServerVersion(); older(version, 9) {
		return "", system.Refusef("NATS %s is too old; the load needs the key-value store of 2.9 or later", version)
	}
	if name := cl.conn.ConnectedClusterName(); name != "" {
		return "cluster " + name, nil
	}
	return "single server " + cl.conn.ConnectedServerId(), nil
}

// A server or account that is out of storage refuses the writes of all its streams. The load therefore starts only if
// its bucket leaves part of the storage free.
const (
	spaceShare      = 0.7
	bucketMin       = 1 << 20
	messageOverhead = 128 // for the subject and the header
)

// errNoStorage is the JetStream error for a reservation that the account's or the servers' limit does not allow.
const errNoStorage jetstream.ErrorCode = 10047

// reserve creates the stream in a running cluster. Only administrators can read the servers' limits, so it first has
// the servers check a reservation for the bucket, the account's other data and the margin.
func (c *client) reserve(ctx context.Context, config jetstream.StreamConfig, keys int, bytes int64) error {
	account, err := c.js.AccountInfo(ctx)
	if errors.Is(err, jetstream.ErrJetStreamNotEnabled) || errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount) {
		return system.Refusef("%w; start the servers with --jetstream, and enable it for the login's account", err)
	} else if err != nil {
		return err
	}
	bucket := bucketMin + 2*bytes + messageOverhead*int64(keys)
	others := max(int64(account.Store)-int64(account.ReservedStore), 0) / int64(config.Replicas)
	for _, config.MaxBytes = range []int64{int64(float64(others+bucket) / spaceShare), bucket} {
		_, err := c.js.CreateOrUpdateStream(ctx, config)
		if api, ok := errors.AsType[*jetstream.APIError](err); ok && api.ErrorCode == errNoStorage {
			return system.Refusef("with a bucket of %d MiB, JetStream's storage would be over %.0f%% full (%w); lower "+
				"--keys or --value-size, or raise the limit", bucket>>20, 100*spaceShare, err)
		} else if err != nil {
			return err
		}
	}
	return nil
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
	config := jetstream.StreamConfig{
		Name: cl.stream, Subjects: []string{cl.subject + ">"}, Replicas: replicas, Storage: jetstream.FileStorage,
		MaxMsgsPerSubject: 1, Discard: jetstream.DiscardNew, AllowRollup: true, DenyDelete: true,
		AllowDirect: c.StaleReads,
	}
	if c.Running {
		err = cl.reserve(ctx, config, c.Keys, c.Bytes)
	} else {
		_, err = cl.js.CreateStream(ctx, config)
	}
	if denied := cl.conn.LastError(); errors.Is(denied, nats.ErrPermissionViolation) {
		return system.Description{}, system.Refusef("%w; the login must be allowed to publish to $JS.API.> and $KV.>, "+
			"and to subscribe to _INBOX.>", denied)
	} else if err != nil {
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
