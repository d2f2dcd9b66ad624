package monkey

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

var faultCount = flag.Int("monkey.faults", 9, "number of faults in TestCoordination")

// TestCoordination kills, pauses and partitions nodes with both stores. Meanwhile eight processes take one lock in a
// loop, clients make conditional writes and transactions on keys that expire, and watches follow those keys. Holders
// must not overlap, tokens must rise, the history must be linearizable, and the watches must end with the store's state.
func TestCoordination(t *testing.T) {
	testutil.Long(t)
	s := newSite(t, builds{tested: program})
	defer func() {
		if s.close(); s.failure != nil {
			t.Error(s.failure.what)
		}
	}()
	s.groups, s.stores = 2, []string{"memory", "disk"}
	for id := range 3 {
		s.newNode(id+1, "--start", "auto")
	}
	mesh, err := proxy.NewMesh(addrs(s.nodes), 1)
	s.must(err)
	defer mesh.Close()
	for _, n := range s.nodes {
		for _, peer := range s.nodes {
			if peer != n {
				n.peers = append(n.peers, &node{id: peer.id, addr: mesh.Addr(n.id, peer.id)})
			}
		}
		s.start(n)
	}
	dial := func() (c *kvclient.Client) {
		s.eventually(func() bool {
			c, err = kvclient.Dial(t.Context(), client.Config{Cluster: 7, Addrs: addrs(s.nodes)})
			return err == nil
		})
		s.must(err)
		t.Cleanup(func() { c.Close() })
		return c
	}

	var workers, watchers sync.WaitGroup
	watching, endWatches := context.WithCancel(t.Context())
	working, endWork := context.WithCancel(watching)
	defer func() { endWatches(); workers.Wait(); watchers.Wait() }()
	for i := range 8 {
		flags := []string{"--ttl", "3s"}
		switch i {
		case 0:
			flags = append(flags, "--wait", "80ms") // it often withdraws during a hand-over
		case 1:
			flags = []string{"--ttl", "11s"} // it must renew the lock after a hand-over
		}
		workers.Go(func() {
			for working.Err() == nil {
				s.quietly(patient, s.lockArgs(flags...)...)
			}
		})
	}
	s.awaitStoreLevel(feature.Highest)
	keys, begin := keyPair(s.groups), time.Now()
	var mu sync.Mutex
	var history []porcupine.Operation
	var views [3]map[string]kvclient.Entry
	for id := range views {
		c := dial()
		views[id] = map[string]kvclient.Entry{}
		watchers.Go(func() {
			for e, err := range c.Watch(watching, "k") {
				mu.Lock()
				if was := views[id][e.Key]; watching.Err() == nil && (err != nil || e.Version <= was.Version) {
					t.Errorf("watch %d: %+v, %v after %+v", id, e, err, was)
				}
				views[id][e.Key] = e
				mu.Unlock()
			}
		})
		workers.Go(func() {
			var known [2]uint64
			for n := 0; working.Err() == nil; n++ {
				op := keyOp{kind: rand.N(5), key: rand.N(2), value: fmt.Sprint(id, ".", n), call: time.Since(begin),
					ttl: rand.N[time.Duration](3) * 200 * time.Millisecond}
				op.version = known[op.key]
				var out keyOutcome
				if !s.eventually(func() (ok bool) { out, ok = op.send(c.Once(op.value), keys); return ok }) {
					t.Errorf("no outcome for %+v", op)
					return
				}
				op.done, known[op.key] = time.Since(begin), out.version
				mu.Lock()
				history = append(history, porcupine.Operation{ClientId: id, Input: op, Output: out,
					Call: int64(op.call), Return: int64(op.done)})
				mu.Unlock()
				if time.Sleep(2 * time.Millisecond); time.Since(begin)%(2*time.Second) < 50*time.Millisecond {
					time.Sleep(600 * time.Millisecond) // all clients pause together, so that keys expire
				}
			}
		})
	}

	for i := range *faultCount {
		n, lasts := s.nodes[(i+i/3)%3], 300*time.Millisecond+rand.N(1500*time.Millisecond)
		time.Sleep(500 * time.Millisecond)
		switch i % 3 {
		case 0:
			s.stop(syscall.SIGKILL, n)
			time.Sleep(lasts)
			s.start(n)
		case 1:
			s.must(n.cmd.Process.Signal(syscall.SIGSTOP))
			time.Sleep(lasts)
			s.must(n.cmd.Process.Signal(syscall.SIGCONT))
		case 2:
			for _, peer := range n.peers[1:] {
				mesh.Path(n.id, peer.id).Set(proxy.Conditions{Cut: proxy.Hold})
				mesh.Path(peer.id, n.id).Set(proxy.Conditions{Cut: proxy.Hold})
			}
			time.Sleep(lasts)
			mesh.Heal()
		}
	}
	endWork()
	workers.Wait()

	acquisitions := s.checkHolders()
	if result := porcupine.CheckOperationsTimeout(pairModel.ToModel(), history, time.Minute); result != porcupine.Ok {
		t.Errorf("the history of %d operations is %s", len(history), result)
	}
	c := dial()
	if !s.eventually(func() bool {
		state := map[string]uint64{}
		for e, err := range c.Scan(t.Context(), "k", "") {
			if state[e.Key] = e.Version; err != nil {
				return false
			}
		}
		mu.Lock()
		defer mu.Unlock()
		for _, view := range views {
			live := maps.Clone(view)
			maps.DeleteFunc(live, func(_ string, e kvclient.Entry) bool { return e.Deleted })
			if len(view) == 0 || !maps.EqualFunc(live, state, func(e kvclient.Entry, v uint64) bool { return e.Version == v }) {
				return false
			}
		}
		return true
	}) {
		t.Error("the watches do not end with the store's state")
	}
	var writes, expiries uint64
	for _, op := range history {
		if in := op.Input.(keyOp); op.Output.(keyOutcome).held && in.kind != opGet {
			writes += 1 + uint64(in.kind/opTxn)
		}
	}
	for _, key := range keys {
		e, _ := c.Get(t.Context(), key)
		expiries += e.Version
	}
	t.Logf("%d faults, %d acquisitions, %d operations, %d writes, %d expiries", *faultCount,
		acquisitions, len(history), writes, expiries-writes)
}

// keyPair returns two keys of one group.
func keyPair(groups int) [2]string {
	for i := 1; ; i++ {
		if other := fmt.Sprint("k", i); kv.GroupOf([]byte(other), groups) == kv.GroupOf([]byte("k0"), groups) {
			return [2]string{"k0", other}
		}
	}
}

const (
	opGet = iota
	opPutIfAbsent
	opPutIf
	opDeleteIf
	opTxn // if the key has the version, it writes both keys
)

type keyOp struct {
	kind, key       int
	version         uint64
	value           string
	ttl, call, done time.Duration
}

type keyOutcome struct {
	held    bool // the condition held, or a get found a value
	version uint64
	value   string
}

// send executes op, and reports whether its outcome is known.
func (op keyOp) send(c *kvclient.Client, keys [2]string) (out keyOutcome, known bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second) // shorter than some faults
	defer cancel()
	key, value := keys[op.key], []byte(op.value)
	var err error
	switch op.kind {
	case opGet:
		var e kvclient.Entry
		e, err = c.Get(ctx, key)
		out.version, out.value = e.Version, string(e.Value)
	case opPutIfAbsent:
		out.version, err = c.PutWith(ctx, key, value, kvclient.PutOptions{IfAbsent: true, TTL: op.ttl})
	case opPutIf:
		out.version, err = c.PutWith(ctx, key, value, kvclient.PutOptions{IfVersion: true, Version: op.version, TTL: op.ttl})
	case opDeleteIf:
		out.version, err = c.DeleteIf(ctx, key, op.version)
	case opTxn:
		r, err := c.Txn(ctx, kvclient.Txn{If: []kv.Guard{{Kind: kv.GuardVersion, Key: []byte(key), Version: op.version}},
			Then: []kvclient.Op{kvclient.OpPut(key, value, op.ttl), kvclient.OpPut(keys[1-op.key], value, op.ttl)},
			Else: []kvclient.Op{kvclient.OpGet(key)}})
		if err != nil {
			return out, false
		}
		return keyOutcome{held: r.Succeeded, version: r.Results[0].Version}, true
	}
	out.held = err == nil
	return out, err == nil || errors.Is(err, kvclient.ErrNotFound) || errors.Is(err, kvclient.ErrMismatch)
}

type keyState struct {
	version uint64
	value   string        // empty if there is none
	expires time.Duration // the earliest time at which the key may expire; 0 for never
}

// pairModel is the store's specification for two keys. Before any operation, a key may expire if its time has come.
var pairModel = porcupine.NondeterministicModel{
	Init: func() []any { return []any{[2]keyState{}} },
	Step: func(state, input, output any) (next []any) {
		op := input.(keyOp)
		for expired := range 4 {
			pair, possible := state.([2]keyState), true
			for i, k := range pair {
				if expired>>i&1 == 1 {
					pair[i], possible = keyState{version: k.version + 1}, possible && k.expires > 0 && k.expires <= op.done
				}
			}
			if possible && op.apply(&pair) == output.(keyOutcome) {
				next = append(next, pair)
			}
		}
		return next
	},
}

func (op keyOp) apply(pair *[2]keyState) keyOutcome {
	k, written := &pair[op.key], keyState{value: op.value}
	if op.ttl > 0 {
		written.expires = op.call + op.ttl
	}
	held := k.version == op.version
	switch op.kind {
	case opGet:
		return keyOutcome{k.value != "", k.version, k.value}
	case opPutIfAbsent:
		held = k.value == ""
	case opDeleteIf:
		held, written = held && k.value != "", keyState{}
	}
	for i := range pair {
		if held && (i == op.key || op.kind == opTxn) {
			written.version = pair[i].version + 1
			pair[i] = written
		}
	}
	return keyOutcome{held: held, version: k.version}
}
