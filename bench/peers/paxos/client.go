package paxos

import (
	"context"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/wire"
)

// ClientEngine returns the engine that proposes through the client library over loopback TCP. It has exactly-once
// sessions, retries and network replies, so it guarantees more than the other libraries and also does more work.
func ClientEngine() peer.Engine {
	return peer.Engine{
		Name: "paxbench-client", Module: "github.com/paxbench/paxbench", NoFsync: true,
		Settings: "defaults; engine/client over loopback TCP from the leader's process: Do and Query for callers, otherwise Go per command and Submit per block, exactly-once session; GOMAXPROCS: each process's share of the cores", ShareCores: true,
		Dial: dialConnections,
		Open: func(c peer.Config) (peer.Replica, error) {
			all, err := open(c)
			if err != nil {
				return nil, err
			}
			return &viaClient{replica: all[0], addrs: c.Addrs}, nil
		},
	}
}

type viaClient struct {
	*replica
	addrs []string

	once   sync.Once
	client *client.Client
	err    error
}

const clientTimeout = 20 * time.Second

func (v *viaClient) dial() {
	v.once.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), clientTimeout)
		defer cancel()
		v.client, v.err = client.Dial(ctx, client.Config{
			Cluster: cluster, Addrs: v.addrs, Timeout: clientTimeout,
			QueueBlocks: 4096, // enough for 16384 commands of any size
			BlockBytes:  wire.BlockBytesMax,
			QueriesMax:  1 << 16,
		})
	})
}

func (v *viaClient) Close() error {
	if v.client != nil {
		v.client.Close()
	}
	return v.replica.Close()
}

// Propose implements peer.Replica.
func (v *viaClient) Propose(o *peer.Op) {
	if v.dial(); v.err != nil {
		o.Complete(peer.Now(), v.err)
		return
	}
	if o.Count == 1 {
		if err := v.client.Go(o.Payload, (*opDone)(o)); err != nil {
			o.Complete(peer.Now(), err)
		}
		return
	}
	b := v.client.NewBlock()
	for rest, size := o.Payload, o.Size(); len(rest) > 0; rest = rest[size:] {
		if !b.Add(rest[:size]) {
			b.Release()
			o.Complete(peer.Now(), client.ErrTooLarge)
			return
		}
	}
	if err := v.client.Submit(b, (*opDone)(o)); err != nil {
		b.Release()
		o.Complete(peer.Now(), err)
	}
}

// Do implements peer.Callee.
func (v *viaClient) Do(ctx context.Context, o *peer.Op) error {
	if v.dial(); v.err != nil {
		return v.err
	}
	_, err := v.client.Do(ctx, o.Payload)
	return err
}

// Read implements peer.Callee.
func (v *viaClient) Read(ctx context.Context, o *peer.Op) (err error) {
	if v.dial(); v.err != nil {
		return v.err
	}
	o.Buffer, err = v.client.Query(ctx, o.Payload, wire.QueryLinearizable)
	return err
}

// opDone adapts an operation to the client library's callback interfaces.
type opDone peer.Op

// Done implements client.Done.
func (d *opDone) Done(r *client.Result) { (*peer.Op)(d).Complete(peer.Now(), r.Err) }

// BlockDone implements client.BlockDone.
func (d *opDone) BlockDone(r *client.BlockResult) { (*peer.Op)(d).Complete(peer.Now(), r.Err) }
