package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/foreign"
	"github.com/paxbench/paxbench/bench/system"
)

// ServeSystems is the main function of an adapter program, which lets `paxbench run --system` measure the given
// systems. paxbench starts the program itself, and finds it by the name paxbench-system-NAME or by its path. If a user
// starts the program, it lists its systems and their options. ServeSystems does not return.
func ServeSystems(systems ...system.System) {
	if len(os.Args) != 3 || os.Args[1] != foreign.Argument {
		os.Exit(explainAdapter(systems))
	}
	out := os.Stdout
	os.Stdout = os.Stderr // a client library that prints would corrupt the protocol
	if err := foreign.Serve(context.Background(), os.Args[2], os.Stdin, out, systems); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", filepath.Base(os.Args[0]), err)
		os.Exit(1)
	}
	os.Exit(0)
}

// explainAdapter tells a user how to use the adapter program, and returns the exit code.
func explainAdapter(systems []system.System) int {
	name, args := filepath.Base(os.Args[0]), os.Args[1:]
	if len(args) > 0 && args[0] != "help" && args[0] != "-h" && args[0] != "--help" {
		fmt.Fprintf(os.Stderr, "%s has no commands, because paxbench starts it when --system needs it. Run instead:\n"+
			"  paxbench %s\n", name, strings.Join(args, " "))
		return 2
	}
	fmt.Printf("%s lets paxbench measure other systems. Set their options with --system-option name=value.\n", name)
	for _, s := range systems {
		info := s.Info()
		value := info.Name
		if name != "paxbench-systems" && name != "paxbench-system-"+info.Name {
			path, _ := os.Executable()
			value = path + ":" + info.Name
		}
		fmt.Printf("\npaxbench run --system %s\n%s", value, foreign.OptionHelp(info))
		if _, err := s.Find(); err != nil {
			fmt.Printf("  %v\n", err)
		}
	}
	return 0
}
