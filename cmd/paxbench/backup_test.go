package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestBackupAndRestore checks, with real processes, that a backup taken under load contains every write that was
// acknowledged before it began. It also checks that restore rejects a truncated or corrupt backup, and that the
// restored node accepts writes without the nodes of the old cluster.
func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	c := bootstrapThree(t, 4)
	l := c.load()
	l.goesOn(t)
	l.mu.Lock()
	before := slices.Clone(l.acked)
	l.mu.Unlock()
	dir := t.TempDir()
	file := filepath.Join(dir, "copy")
	targets := []string{"--targets", strings.Join(slices.Collect(maps.Values(c.addrs)), ","), "--cluster-id", "7"}
	if code, out, errs := spawn(t, append([]string{"backup", "-o", file}, targets...)...); code != exitOK ||
		out != "" || !strings.Contains(errs, "group 1: slot") {
		t.Fatalf("backup: exit %d\n%s%s", code, out, errs)
	}
	if _, out, _ := spawn(t, append([]string{"status", "--format", "json"}, targets...)...); !strings.Contains(out,
		`"snapshot_progress"`) {
		t.Errorf("no node reports the progress that a slow backup depends on:\n%s", out)
	}
	if code, _, errs := spawn(t, append([]string{"backup", "-o", dir}, targets...)...); code != exitRuntime ||
		!strings.Contains(errs, "it is a directory; name a file") {
		t.Errorf("into a directory: exit %d\n%s", code, errs)
	}
	pipe, read := filepath.Join(dir, "pipe"), make(chan int)
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	go func() {
		text, _ := os.ReadFile(pipe)
		read <- len(text)
	}()
	if code, _, errs := spawn(t, append([]string{"backup", "-o", pipe}, targets...)...); code != exitOK {
		t.Fatalf("to a pipe: exit %d\n%s", code, errs)
	}
	if n := <-read; n == 0 {
		t.Error("nothing came through the pipe")
	}
	l.goesOn(t)
	c.audit(l, 1, 2, 3)

	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(text)
	flipped[2000] ^= 1
	for what, wrong := range map[string][]byte{"cut short": text[:len(text)-2048], "changed": flipped, "nothing": nil} {
		name := filepath.Join(dir, "wrong")
		if err := os.WriteFile(name, wrong, 0o600); err != nil {
			t.Fatal(err)
		}
		if code, _, errs := spawn(t, "restore", name, "--to", filepath.Join(dir, "no")); code != exitRuntime ||
			errs == "" {
			t.Errorf("a backup that is %s: exit %d\n%s", what, code, errs)
		}
	}

	if code, out, errs := spawn(t, "restore", file, "--to", "."); code != exitOK {
		// the target directory exists and is empty
		t.Errorf("restore --to .: exit %d\n%s%s", code, out, errs)
	}
	checkRestored(t, file, before)
}

// checkRestored restores a backup as a one-node cluster, and checks that the cluster has the given keys and accepts a
// new write.
func checkRestored(t *testing.T, file string, keys []string) {
	t.Helper()
	restored := founders(t, 1, 1)
	code, out, errs := spawn(t, "restore", file, "--to", restored.dirs[1]+"/", "--node", "1")
	if code != exitOK || !strings.Contains(out, "restored up to slot") {
		t.Fatalf("restore: exit %d\n%s%s", code, out, errs)
	}
	restored.start(1)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cl, err := client.Dial(ctx, client.Config{Cluster: 7, Addrs: []string{restored.addrs[1]}})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for _, key := range keys {
		body, err := cl.Query(ctx, kv.AppendQueryGet(nil, []byte(key)), wire.QueryLinearizable)
		if err != nil {
			t.Fatal(err)
		}
		if a, err := kv.DecodeGetAnswer(body); err != nil || a.Version != 1 ||
			!strings.HasPrefix(string(a.Value), "of "+key+".") {
			t.Fatalf("%s was acknowledged before the backup: %+v, %v", key, a, err)
		}
	}
	if _, err := cl.Do(ctx, kv.AppendPut(nil, []byte("new"), []byte("value"))); err != nil {
		t.Error(err)
	}
}

// TestBackupAfterFailover checks that a backup taken right after the leader dies contains the last writes that the
// leader acknowledged, although the new leader may not have applied them yet. The test slows down fsync to widen that
// window.
func TestBackupAfterFailover(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 3, 3)
	for id := range wire.NodeID(3) {
		c.start(id+1, "--bootstrap", "--with-parent", "--with-disk-control")
	}
	slow := func(by time.Duration) {
		t.Helper()
		order, err := json.Marshal(faultdisk.Conditions{SyncLatency: by})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range c.servers {
			if _, err := s.input.Write(append(order, '\n')); err != nil {
				t.Fatal(err)
			}
		}
	}
	l := c.load()
	for round := range 2 {
		l.goesOn(t)
		leader := c.waitLeader().Leader
		slow(200 * time.Millisecond)
		c.kill(leader)
		l.mu.Lock()
		before := slices.Clone(l.acked)
		l.mu.Unlock()
		targets := strings.Join(slices.Collect(maps.Values(c.addrs)), ",")
		name := filepath.Join(t.TempDir(), fmt.Sprint("copy", round))
		for deadline := time.Now().Add(time.Minute); ; {
			code, _, errs := call(nil, "backup", "--targets", targets, "--cluster-id", "7", "-o", name)
			if code == exitOK {
				break
			}
			if time.Now().After(deadline) {
				t.Fatal(errs)
			}
		}
		slow(0)
		checkRestored(t, name, before)
		c.start(leader, "--with-parent", "--with-disk-control")
	}
}
