package serve

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/adminapi"
)

// names lists the flags that a node inherits. The others describe its machine, or have only one value in a cluster that
// nodes can join. The quota is part of the replicated state, so a node needs no copy that could become outdated.
var names = []string{
	"groups", "sm", "quorum", "lease", "store", "kv-auto-compact", "prefer", "election-timeout", "window",
	"batch-interval", "batch-delay", "compress", "snapshot-bytes", "retain-bytes", "segment-bytes", "keep-slow-leader",
}

// onlyReported lists the flags that are not inherited, but whose differences the status command shows. A command line without
// --fsync promises full durability, --strict-torn-tail depends on it, and --batch-bytes must fit the node's own memory.
var onlyReported = []string{"fsync", "strict-torn-tail", "batch-bytes"}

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

// Carry passes the inherited settings of old directories on to dir, which was recovered from them as a new cluster. Its node
// would have no member to inherit them from.
func Carry(from []string, dir string) error {
	carried := values{}
	for _, old := range from {
		v, err := load(old)
		if err != nil {
			return err
		}
		if v != nil && hasStore(old) {
			v["store"] = "disk"
		}
		carried.fill(v)
	}
	// These two depend on the old members.
	delete(carried, "quorum")
	delete(carried, "prefer")
	if len(carried) == 0 {
		return nil
	}
	return carried.save(dir)
}

// onDiskFile is an empty file in a directory that was restored from the backup of a store on disk.
const onDiskFile = "restored-on-disk"

// NoteStoreOnDisk records that dir was restored from a store on disk. Restored nodes cannot ask each other for that, because
// none answers until it has loaded its state.
func NoteStoreOnDisk(dir string) error {
	return vfs.ReplaceSmall(vfs.OS(), filepath.Join(dir, onDiskFile), nil)
}

// dictated returns the values that the data in dir dictates.
func dictated(r adminapi.RecordedSettings, dir string) values {
	v := values{}
	v.fill(values{"quorum": r.Quorums, "sm": r.StateMachine})
	if r.Groups > 0 {
		v["groups"] = strconv.Itoa(r.Groups)
	}
	if r.Lease > 0 {
		v["lease"] = r.Lease.String()
	}
	_, err := os.Stat(filepath.Join(dir, onDiskFile))
	awaitsStore := r.JustRestored && err == nil
	if hasStore(dir) || awaitsStore {
		v["store"] = "disk"
	}
	return v
}

func hasStore(dir string) bool {
	files, _ := os.ReadDir(filepath.Join(dir, "state", "1"))
	return len(files) > 0
}
