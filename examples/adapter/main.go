// Adapter shows how to add a system to the benchmark. It measures paxbench's own key-value store from the outside, as
// if it were another project's. See docs/benchmark/adapters.md.
//
//	go build -o adapter ./examples/adapter
//	paxbench run --system ./adapter --inflight 16
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
)

func main() { bench.ServeSystems(example{}) }

const clusterID = 7

type example struct{}

func (example) Info() system.Info {
	return system.Info{Name: "example", Ports: 1, Options: []system.Option{
		{Name: "fsync", Default: "always", Help: "always or never", Server: true, Check: system.OneOf("always", "never")},
	}}
}

func (example) Find() ([]string, error) {
	path, err := system.LookPath("paxbench", "go install ./cmd/paxbench")
	return []string{path}, err
}

func (example) Command(c system.Cluster, n system.Node) (system.Command, error) {
	var peers []string
	for i, addrs := range c.Nodes {
		peers = append(peers, fmt.Sprintf("%d=%s", i+1, addrs[0]))
	}
	args := []string{n.Files[0], "serve", "--node", fmt.Sprint(n.Index + 1), "--cluster-id", fmt.Sprint(clusterID),
		"--peers", strings.Join(peers, ","), "--data-dir", n.DataDir, "--fsync", c.Options["fsync"]}
	args = append(args, "--insecure") // with --hosts the nodes listen on the network; they hold only generated data
	if !n.Restart {
		args = append(args, "--bootstrap")
	}
	return system.Command{Args: args, CleanEnv: true}, nil
}

// Prepare has nothing to create, because the namespace is only a prefix of the keys.
func (e example) Prepare(ctx context.Context, c system.Cluster) (system.Description, error) {
	cl, err := e.Dial(ctx, c, 0) // this succeeds once there is a leader
	if err != nil {
		return system.Description{}, err
	}
	d := system.Description{Linearizable: true}
	if !c.Running {
		d.Durable, d.Settings = c.Options["fsync"] == "always", []string{"sync: " + c.Options["fsync"]}
	}
	return d, cl.Close()
}

func (example) Status(ctx context.Context, c system.Cluster, index int) (system.Status, error) {
	text, err := client.Admin(ctx, c.Nodes[index][0], clusterID, "status")
	if err != nil {
		return system.Status{}, err
	}
	var s engine.Status
	err = json.Unmarshal(text, &s)
	return system.Status{Leader: s.Role == "leader", Applied: uint64(s.Applied)}, err
}

func (example) Dial(ctx context.Context, c system.Cluster, first int) (system.Client, error) {
	return dial(ctx, c, first)
}

func (example) Remove(ctx context.Context, c system.Cluster) error {
	s, err := dial(ctx, c, 0)
	if err != nil {
		return err
	}
	defer s.Close()
	for entry, err := range s.kv.Scan(ctx, s.prefix, "") {
		if err == nil {
			_, err = s.kv.Delete(ctx, entry.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// store implements system.Client.
type store struct {
	kv     *kvclient.Client
	prefix string
}

func dial(ctx context.Context, c system.Cluster, first int) (*store, error) {
	kv, err := kvclient.Dial(ctx, client.Config{Cluster: clusterID, Addrs: c.Addrs(first)})
	return &store{kv, c.Namespace + "/"}, err
}

func (s *store) Put(ctx context.Context, key string, value []byte) error {
	_, err := s.kv.Put(ctx, s.prefix+key, value)
	if err != nil && !client.MayBeDone(err) { // this client tells the two cases apart
		return system.NotExecuted(err)
	}
	return err
}

// Get ignores stale, because kvclient has only linearizable reads.
func (s *store) Get(ctx context.Context, key string, stale bool) ([]byte, error) {
	entry, err := s.kv.Get(ctx, s.prefix+key)
	if errors.Is(err, kvclient.ErrNotFound) {
		return nil, nil
	}
	return entry.Value, err
}

func (s *store) Close() error { return s.kv.Close() }
