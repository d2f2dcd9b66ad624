package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// scenarios lists the clusters that the release's serve command writes. Each leaves files or records that the others don't.
var scenarios = map[string]func(*served){
	"memory": func(c *served) {
		c.Spare = 3
		c.bootstrap(3)
		c.useEverything("snapshot/")
		c.backUp()
		c.useEverything("log/")
		c.openSession()
		c.stopAll()
	},
	"members": func(c *served) {
		c.Spare = 1
		if supports("members", "serve --groups") { // it changes all groups
			c.Flags["groups"] = "2"
		}
		c.setIfSupported("store", "disk")
		c.bootstrap(3)
		c.useEverything("snapshot/")
		c.putLasting()
		c.join(4)
		c.command("members", "remove", "2")
		c.stop(2)
		must(os.RemoveAll(c.dirOf(2)))
		c.Nodes = []wire.NodeID{1, 3, 4}
		c.Voters = c.Nodes
		c.backUp()
		c.useEverything("log/")
		c.stopAll()
	},
	"replica": func(c *served) {
		if supports("members", "--replica") {
			c.bootstrap(3)
			c.write("before/")
			c.join(4, "--replica")
			c.write("after/")
			c.stopAll()
		}
	},
	"killed": func(c *served) { // the lagging node gets the old log entries
		c.Spare = 1
		c.Flags["snapshot-bytes"] = "64MiB"
		c.killDuringCleanup()
	},
	"killed-disk": func(c *served) { // the lagging node gets a snapshot
		c.Spare = 2
		if c.setIfSupported("store", "disk") {
			c.killDuringCleanup()
		}
	},
	"recovered": func(c *served) {
		c.bootstrap(3)
		c.write("before/")
		c.stop(2)
		c.start(2, "--rejoin")
		c.write("during/")
		time.Sleep(settleTime)
		c.stop(3)
		c.write("after/") // needs the vote of node 2
		c.stopAll()
	},
	"recovering": func(c *served) {
		c.bootstrap(3)
		c.write("before/")
		c.report()
		c.stop(2)
		c.stop(3) // node 2 cannot complete its recovery without node 3
		c.start(2, "--rejoin")
		time.Sleep(settleTime)
		c.stop(2)
		c.stop(1)
		finish(c.dir, c.facts)
	},
	"auxiliary": func(c *served) {
		c.Flags["auxiliary"] = "3"
		c.bootstrap(3)
		c.write("before/")
		c.stop(2)
		c.write("after/") // needs the votes of the auxiliary node
		c.stopAll()
	},
	"basic": plain(3, "mode", "basic"),
	"fast":  plain(3, "mode", "fast"),
	"alone": plain(1, "compress", "s2", "lease", "200ms", "fsync", "never", "snapshot-bytes", "2KiB"),
}

// plain returns a scenario with the given flags and their values.
func plain(nodes int, flags ...string) func(*served) {
	return func(c *served) {
		for i := 0; i < len(flags); i += 2 {
			c.Flags[flags[i]] = flags[i+1]
		}
		c.bootstrap(nodes)
		c.write("snapshot/")
		c.fillLog()
		c.write("log/")
		c.openSession()
		c.stopAll()
	}
}

// The operations that v0.4.0 has added. Earlier releases lack the functions that encode them.
const (
	opPutIf        = 7
	opDeletePrefix = 9
	opCompact      = 11
)

func encode(op byte, key string, args ...byte) []byte {
	return append(append([]byte{op, byte(len(key))}, key...), args...)
}

// writeKeys passes the basic commands to do, each with its key. All keys start with prefix.
func writeKeys(prefix string, do func(key, cmd []byte)) {
	key := func(name any) []byte { return fmt.Append(nil, prefix, name) }
	put := func(name any, value []byte) { do(key(name), kv.AppendPut(nil, key(name), value)) }
	for i := range 4 {
		put(i, fmt.Append(nil, "value ", i))
	}
	put(0, []byte("overwritten"))
	put("empty", nil)
	put("\x00\xfe", []byte{0xff, 0})
	put("long", bytes.Repeat([]byte(prefix), 1500))
	do(key(1), kv.AppendDelete(nil, key(1)))
	do(key(2), kv.AppendCAS(nil, key(2), []byte("value 2"), []byte("swapped")))
	do(key(3), kv.AppendCAS(nil, key(3), []byte("another"), []byte("not swapped")))
	do(key("sum"), kv.AppendIncr(nil, key("sum"), -5))
	// A release without this operation rejects it, so it must stay without effect when the log is replayed.
	do(key("if"), encode(opPutIf, string(key("if")), 0, 0, 0, 'x'))
}

func (c *served) write(prefix string) {
	writeKeys(prefix, func(key, cmd []byte) { c.do(c.groupOf(key), cmd) })
}

// useEverything writes keys that start with prefix, with all that the release's kv command can do. The first call ends
// with a snapshot.
func (c *served) useEverything(prefix string) {
	first := !c.used
	c.used = true
	if supports("kv put", "--ttl") {
		c.command("kv", "put", prefix+"expired", "x", "--ttl", "1ms")
		c.command("kv", "put", prefix+"purged/1", "x")
		c.command("kv", "put", prefix+"purged/2", "x")
		c.command("kv", "delete", prefix+"purged/", "--prefix")
		c.command("kv", "compact")
		c.command("kv", "lock", prefix+"lock", "--", "true")
		retry(func() error {
			if c.tryCommand("kv", "get", prefix+"expired") == nil {
				return errors.New("a key does not expire")
			}
			return nil
		})
	}
	if supports("kv put", "--idempotency-key") {
		c.command("kv", "put", prefix+"once", "x", "--idempotency-key", prefix)
		c.command("kv", "put", onceKey, onceValue, "--idempotency-key", onceID)
		c.State.Once = true
	}
	c.write(prefix)
	key := []byte(prefix + "multi")
	c.do(c.groupOf(key), kv.AppendMulti(nil, []kv.Guard{{Kind: kv.GuardVersion, Key: key, Version: 1 << 20}},
		[][]byte{kv.AppendDelete(nil, key)}, [][]byte{kv.AppendPut(nil, key, []byte("else")), kv.AppendGet(nil, key)}))
	if first {
		c.fillLog()
	}
}

// putLasting puts a key that does not expire during a test. The leader proposes ticks from then on.
func (c *served) putLasting() {
	if supports("kv put", "--ttl") {
		c.command("kv", "put", "lasting", "x", "--ttl", "1000h")
		c.State.Expiring++
	}
}

// fillLog writes enough to each group for a snapshot.
func (c *served) fillLog() {
	written := map[wire.GroupID]bool{}
	for i := 0; len(written) < len(c.clients); i++ {
		key := fmt.Append(nil, "filler ", i)
		if g := c.groupOf(key); !written[g] {
			written[g] = true
			c.do(g, kv.AppendPut(nil, key, make([]byte, snapshotBytes)))
			c.do(g, kv.AppendPut(nil, key, nil))
		}
	}
	time.Sleep(settleTime)
}

// backUp takes a backup, if the release has backups.
func (c *served) backUp() {
	if supports("backup", "--output") {
		c.report()
		backup := c.State
		c.Backup = &backup
		c.command("backup", "-o", filepath.Join(c.dir, backupFile))
	}
}

// openSession leaves a session behind whose client may still repeat its command.
func (c *served) openSession() {
	session := c.dial(1)
	_, err := session.Do(context.Background(), sessionCommand)
	must(err)
	answer, err := c.query(1, kv.AppendQueryGet(nil, []byte(sessionKey)))
	must(err)
	counter, err := kv.DecodeGetAnswer(answer)
	must(err)
	c.Session = session.Session()
	c.SessionSlot = counter.Slot
}

// killDuringCleanup kills a cluster in which node 3 lags. A prefix deletion and a compaction are both half done, and their
// next steps are in the log of node 1 only. In a release without these commands, single keys are being deleted.
func (c *served) killDuringCleanup() {
	c.Doomed = "doomed/"
	c.setIfSupported("prefer", "1")
	c.bootstrap(3)
	delete(c.Flags, "prefer")
	c.write("before/")
	c.stop(3)
	c.useEverything("missed/")
	c.putLasting()

	hasSteps := supports("kv delete", "--prefix")
	keys := 100
	if hasSteps {
		keys = 4200 // a step handles at most 4,096
	}
	key := func(i int) []byte { return fmt.Appendf(nil, "%s%04d", c.Doomed, i) }
	for from := 0; from < keys; from += 50 {
		var puts [][]byte
		for i := range 50 {
			puts = append(puts, kv.AppendPut(nil, key(from+i), nil))
		}
		c.do(1, kv.AppendMulti(nil, nil, puts, nil))
	}
	for i := range 20 {
		c.do(1, kv.AppendDelete(nil, key(i)))
	}
	unfinished := [][]byte{kv.AppendDelete(nil, key(20)), kv.AppendDelete(nil, key(21))}
	if hasSteps {
		for c.step(encode(opDeletePrefix, "no key")).more { // sorting the keys would shorten the next step
		}
		unfinished = [][]byte{encode(opDeletePrefix, c.Doomed), encode(opCompact, "")}
		for _, step := range unfinished {
			if r := c.step(step); r.keys == 0 || !r.more {
				panic(fmt.Sprintf("%s: the step %q has not done half of the work: %+v", c.dir, step, r))
			}
		}
	}
	c.report()
	c.State.Hashes = nil

	must(c.processes[2].Process.Signal(syscall.SIGSTOP))
	for _, cmd := range unfinished {
		go c.clients[0].Do(context.Background(), cmd) // it gets no answer
	}
	time.Sleep(100 * time.Millisecond)
	for _, p := range c.processes {
		must(p.Process.Kill())
		_ = p.Wait() // it reports the signal
	}
	finish(c.dir, c.facts)
}

// stepResult is kv.Step, which earlier releases lack.
type stepResult struct {
	keys uint64
	more bool
}

// step executes one step of a prefix deletion or a compaction.
func (c *served) step(cmd []byte) stepResult {
	r, err := kv.DecodeResult(c.do(1, cmd))
	must(err)
	return stepResult{keys: r.Version, more: r.Value[0] != 0}
}
