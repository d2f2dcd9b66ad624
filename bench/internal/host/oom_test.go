package host

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/aligned"
)

// Only a process that was killed while the kernel counted an OOM kill may be blamed on the memory.
func TestOOMKillIsExplained(t *testing.T) {
	var kills aligned.Int64
	kills.Store(3)
	defer func(real func() int64) { oomKills = real }(oomKills)
	oomKills = kills.Load
	for _, c := range []struct {
		end    string
		kills  int64
		blamed bool
	}{{"kill -9 $$", 1, true}, {"kill -9 $$", 0, false}, {"exit 1", 1, false}} {
		failed := make(chan error)
		command := Command{Path: "sh", Args: []string{"sh", "-c", "read line; " + c.end}}
		d, err := StartDaemon(t.Context(), NewLocal(t.TempDir()), "node 1", command, func(err error) { failed <- err })
		if err != nil {
			t.Fatal(err)
		}
		kills.Add(c.kills)
		d.In().Close()
		if err := <-failed; strings.Contains(err.Error(), "for lack of memory") != c.blamed {
			t.Errorf("%+v: %v", c, err)
		}
		d.Out().Close()
	}
}
