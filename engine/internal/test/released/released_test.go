package main

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// program is the path of today's paxbench command.
var program string

func TestMain(m *testing.M) { testutil.MainWithBinary(m, &program) }

// betweenReleases lists commits that have written formats which no release writes: the last one before read replicas, and
// the first one with them.
var betweenReleases = []string{"76e9426", "696e471"}

// since names the first release that must have a sample. Every release must have those with an empty name.
var since = map[string]string{
	"record": "", "embedded": "", "memory": "", "members": "", "killed": "", "recovered": "", "recovering": "",
	"auxiliary": "", "basic": "", "fast": "", "alone": "",
	"replica": "ba983e5", "memory/backup": "ba983e5", "members/backup": "ba983e5",
	"killed-disk": "f9f75f0a", "typed": "801ef620",
}

// TestReleased opens what each release has stored. A build that misreads an old format, or executes an old log entry
// differently, has other keys, versions or hashes than the release reported.
func TestReleased(t *testing.T) {
	// The clusters mostly wait for elections, so more of them run at a time than t.Parallel would allow.
	type sample struct {
		name, path string
		check      func(t *testing.T, path string)
	}
	samples := make(chan sample)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer close(samples)
	for range 8 {
		workers.Go(func() {
			for s := range samples {
				t.Run(s.name, func(t *testing.T) { s.check(t, s.path) })
			}
		})
	}
	commits := slices.Concat(testutil.Releases, betweenReleases)
	if testing.Short() {
		commits = []string{testutil.Last}
	}
	for _, commit := range commits {
		root := t.TempDir()
		if err := unpack(filepath.Join("testdata", commit+".tar.zst"), root); err != nil {
			t.Errorf("%v; write the samples with 'engine/internal/test/released/make %s'", err, commit)
			continue
		}
		for name, first := range since {
			path := filepath.Join(root, name)
			if _, err := os.Stat(path); err != nil {
				if slices.Index(testutil.Releases, commit) >= slices.Index(testutil.Releases, first) {
					t.Errorf("%s lacks the sample %s", commit, name)
				}
				continue
			}
			check := checkStore
			switch filepath.Base(name) {
			case "record":
				check = checkRecord
			case "typed":
				check = checkTyped
			case backupFile:
				check = checkBackup
			}
			samples <- sample{commit + "/" + strings.ReplaceAll(name, "/", "-"), path, check}
		}
	}
}

// checkRecord checks that today's commands find the figures in a record, and the calls in its history.
func checkRecord(t *testing.T, dir string) {
	type figures struct {
		Seed       uint64
		Throughput struct{ Ops uint64 }
		Latency    struct{ Response map[string]any } `json:"latency_ns"`
		Faults     []struct{}
		Safety     struct {
			Verdict string
			Acked   uint64
		}
	}
	file := filepath.Join(dir, "run.json")
	var want, got figures
	readJSON(t, file, &want)
	check(t, json.Unmarshal([]byte(paxbench(t, "report", "--format", "json", file)), &got))
	if want.Throughput.Ops == 0 || want.Latency.Response["p50"] == nil {
		t.Fatalf("the sample has no figures: %+v", want)
	}
	if got.Seed != want.Seed || got.Throughput != want.Throughput || got.Safety != want.Safety || len(got.Faults) != 1 {
		t.Errorf("report has %+v, want %+v", got, want)
	}
	if got, want := got.Latency.Response["p50"], want.Latency.Response["p50"]; got != want {
		t.Errorf("the median latency is %v, want %v", got, want)
	}
	for format, text := range map[string]string{
		"text": "acknowledged", "markdown": "kill leader", "go": "Benchmark", "html": "</html>",
	} {
		if out := paxbench(t, "report", "--format", format, file); !strings.Contains(out, text) {
			t.Errorf("the report as %s lacks %q:\n%.2000s", format, text, out)
		}
	}

	verdict, err := os.ReadFile(filepath.Join(dir, "verify.txt"))
	check(t, err)
	calls := regexp.MustCompile(`\d+ calls`).FindString(string(verdict))
	if out := paxbench(t, "verify", filepath.Join(dir, "history.bin")); calls == "" || !strings.Contains(out, calls) {
		t.Errorf("verify prints\n%s\nThe release printed\n%s", out, verdict)
	}
}

// paxbench runs today's command, which must succeed, and returns its output.
func paxbench(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		t.Fatalf("%v: %v\n%s%s", args, err, out, exit.Stderr)
	}
	check(t, err)
	return string(out)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readJSON(t *testing.T, file string, v any) {
	t.Helper()
	text, err := os.ReadFile(file)
	check(t, err)
	check(t, json.Unmarshal(text, v))
}

func unpack(name, dir string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := zstd.NewReader(f)
	if err != nil {
		return err
	}
	defer z.Close()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(path, 0o700)
		} else {
			var content []byte
			if content, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, content, 0o600)
			}
		}
		if err != nil {
			return err
		}
	}
}
