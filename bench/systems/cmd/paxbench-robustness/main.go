// Command paxbench-robustness checks a history from "paxbench run --history" with the model of etcd's robustness tests.
// It shares no checking code with paxbench, so it is a second opinion. See docs/benchmark/systems.md.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"time"
)

// The exit codes. The last two are the same as paxbench's.
const (
	exitError     = 1
	exitUsage     = 2
	exitViolated  = 5
	exitUndecided = 6
)

func main() {
	limit := flag.Duration("timeout", 10*time.Second, "time limit for each key")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Usage: paxbench-robustness [-timeout 10s] FILE\n\n"+
			"Checks a history from 'paxbench run --history FILE' with the model of etcd's robustness tests.\n"+
			"Exit codes: 0 linearizable, 1 error, 2 usage, 5 not linearizable, 6 undecided.")
	}
	if flag.Parse(); flag.NArg() != 1 || *limit <= 0 {
		flag.Usage()
		os.Exit(exitUsage)
	}
	code, err := run(flag.Arg(0), *limit, os.Stdout)
	if err != nil {
		fmt.Fprintln(os.Stderr, "paxbench-robustness:", err)
	}
	os.Exit(code)
}

func run(path string, limit time.Duration, out io.Writer) (code int, err error) {
	f, err := os.Open(path)
	if err != nil {
		return exitError, err
	}
	defer f.Close()
	h, err := read(bufio.NewReader(f))
	if err != nil {
		return exitError, fmt.Errorf("%s: %w", path, err)
	}
	v := h.check(limit)
	for _, key := range v.violated {
		fmt.Fprintf(out, "key k%08x is NOT linearizable\n", key)
	}
	fmt.Fprintf(out, "etcd's model on %d operations: %d keys linearizable, %d not, %d undecided; %d stale reads left out\n",
		v.ops, v.ok, len(v.violated), v.undecided, h.stale)
	switch {
	case len(v.violated) > 0:
		return exitViolated, nil
	case v.undecided > 0 || v.ok == 0:
		return exitUndecided, nil
	}
	return 0, nil
}
