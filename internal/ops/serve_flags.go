package ops

import (
	"cmp"
	"fmt"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/spf13/pflag"
)

// serveFlags implements serve.Flags.
type serveFlags struct{ set *pflag.FlagSet }

func (f serveFlags) Given(name string) bool       { return f.set.Changed(name) }
func (f serveFlags) Set(name, value string) error { return f.set.Lookup(name).Value.Set(value) }

// Get formats the flag's variable, because the flag's text depends on how the user has spelled the value.
func (f serveFlags) Get(name string) string {
	s := cli.Of(f.set.Lookup(name))
	return cmp.Or(fmt.Sprint(s.Variable()), fmt.Sprint(s.Default))
}
