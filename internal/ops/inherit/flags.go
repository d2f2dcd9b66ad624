package inherit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
)

// names lists the flags that a node inherits. The others describe its machine, or have only one value in a cluster that
// nodes can join. The quota is part of the replicated state, so a node needs no copy that could become outdated.
var names = []string{
	"groups", "sm", "quorum", "lease", "store", "fsync", "kv-auto-compact", "prefer", "election-timeout", "window",
	"batch-bytes", "batch-delay", "compress", "snapshot-bytes", "retain-bytes", "segment-bytes",
}

// Flags gives access to the flags of the serve command.
type Flags interface {
	// Given reports whether the command line, the environment or a configuration file sets the flag.
	Given(name string) bool
	Get(name string) string
	Set(name, value string) error
}

// values holds the values of flags, by name.
type values map[string]string

// fill adds the values that v lacks.
func (v values) fill(other values) {
	for _, name := range names {
		if v[name] == "" && other[name] != "" {
			v[name] = other[name]
		}
	}
}

// file holds the inherited values that differ from the defaults, as a JSON object.
const file = "inherited"

// load returns nil if dir has no file.
func load(dir string) (v values, err error) {
	name := filepath.Join(dir, file)
	text, err := vfs.ReadSmall(vfs.OS(), name, 64<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the inherited settings: %w", err)
	}
	if json.Unmarshal(text, &v) != nil {
		return nil, fmt.Errorf("%s is damaged: remove it, and give this node the cluster's settings as flags", name)
	}
	return v, nil
}

func (v values) save(dir string) error {
	if old, _ := load(dir); old != nil && maps.Equal(old, v) {
		return nil
	}
	text, _ := json.Marshal(v) // cannot fail
	err := vfs.OS().MkdirAll(dir)
	if err == nil {
		err = vfs.ReplaceSmall(vfs.OS(), filepath.Join(dir, file), append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("save the inherited settings: %w", err)
	}
	return nil
}

// recorded returns the values that the node's data dictates, or nil if it has no data.
func recorded(c nodeconfig.NodeConfig) values {
	r, used := engine.Config{Node: c.Node, Cluster: c.Cluster, Dir: c.Dir}.Recorded()
	if !used {
		return nil
	}
	v := values{}
	if r.Groups > 0 { // the directory has a log
		v.fill(values{"groups": strconv.Itoa(r.Groups), "quorum": r.Quorums.String(), "sm": r.StateMachineName})
	}
	if r.Lease > 0 {
		v["lease"] = r.Lease.String()
	}
	if hasStore(c.Dir) {
		v["store"] = "disk"
	}
	return v
}

func hasStore(dir string) bool {
	files, _ := os.ReadDir(filepath.Join(dir, "state", "1"))
	return len(files) > 0
}
