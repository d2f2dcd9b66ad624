// Command released writes the samples of a release: stored clusters, backups and the record of a benchmark. TestReleased
// opens them with today's code.
//
// The script "make" compiles this program in the tree of the release, so that only the release's code touches the data.
// The program may therefore import only public packages.
package main

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
)

// binary is the path of the release's paxbench command.
var binary string

// writers has a function for each directory of the archive. One that the release cannot write creates nothing.
var writers = map[string]func(dir string){"record": writeRecord, "embedded": writeEmbedded}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: released BINARY ARCHIVE; the script engine/internal/test/released/make runs this program")
	}
	binary = os.Args[1]
	root, err := os.MkdirTemp("/var/tmp", "released-") // a node refuses a directory in memory
	must(err)
	var running sync.WaitGroup
	for name, write := range writers {
		running.Go(func() { write(filepath.Join(root, name)) })
	}
	for name, write := range scenarios {
		running.Go(func() { write(newServed(filepath.Join(root, name))) })
	}
	running.Wait()
	must(pack(os.Args[2], root))
	must(os.RemoveAll(root))
}

// writeRecord runs a short benchmark with a fault, and saves what the release's verify says about its history.
func writeRecord(dir string) {
	must(os.MkdirAll(dir, 0o755))
	run := exec.Command(binary, "run", "--clients", "2", "--keys", "20", "--rate", "100", "--warmup", "200ms",
		"--duration", "2s", "--fault", "kill:leader@500ms+500ms", "--segment-bytes", "1MiB", "--no-probe", "-q",
		"--history", "history.bin", "-o", "run.json")
	run.Dir = dir
	const disturbed = 6
	if out, err := run.CombinedOutput(); err != nil && run.ProcessState.ExitCode() != disturbed {
		panic(fmt.Sprintf("run: %v\n%s", err, out))
	}
	must(os.RemoveAll(filepath.Join(dir, "paxbench-data")))
	verify := exec.Command(binary, "verify", "history.bin")
	verify.Dir = dir
	out, err := verify.Output()
	must(err)
	must(os.WriteFile(filepath.Join(dir, "verify.txt"), out, 0o644))
}

// supports reports whether the release has a command, and its help mentions the flag.
func supports(command, flag string) bool {
	out, err := exec.Command(binary, append(strings.Fields(command), "--help")...).Output()
	return err == nil && strings.Contains(string(out), "paxbench "+command) && strings.Contains(string(out), flag)
}

// finish saves the facts beside the data directories of a stopped cluster.
func finish(dir string, f facts) {
	spares, err := filepath.Glob(filepath.Join(dir, "*", "wal", "spare-*")) // they hold no data
	must(err)
	for _, name := range spares {
		must(os.Remove(name))
	}
	text, err := json.MarshalIndent(f, "", "\t")
	must(err)
	must(os.WriteFile(filepath.Join(dir, factsFile), text, 0o644))
}

func pack(name, dir string) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	z, err := zstd.NewWriter(f, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		return err
	}
	w := tar.NewWriter(z)
	return errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), z.Close(), f.Close())
}

// retry calls try until it succeeds, and panics after two minutes.
func retry(try func() error) {
	deadline := time.Now().Add(2 * time.Minute)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			panic(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
