package inherit

import (
	"log/slog"
	"maps"
	"testing"

	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
)

// storeGiven is a command line that has only --store.
type storeGiven map[string]string

func (f storeGiven) Given(name string) bool { return name == "store" }
func (f storeGiven) Get(name string) string { return f[name] }

func (f storeGiven) Set(name, value string) error {
	f[name] = value
	return nil
}

// TestSavedSettings checks that the sample file stays readable, and that a flag replaces an inherited value for good.
func TestSavedSettings(t *testing.T) {
	flags := storeGiven{"store": "memory"}
	s, err := Begin(nodeconfig.NodeConfig{Dir: "testdata"}, false, flags, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if want := (storeGiven{"groups": "2", "lease": "100ms", "store": "memory"}); !maps.Equal(flags, want) {
		t.Errorf("the flags are %v", flags)
	}
	if s.inherited["store"] != "" || !s.KeepsQuota() {
		t.Errorf("inherits %v, keeps the quota: %v", s.inherited, s.KeepsQuota())
	}
}
