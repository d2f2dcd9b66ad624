package result

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/load"
)

// usualSettings holds the defaults of the settings that a report names only if they differ. A setting in Config.Extra
// that is not listed here is always named.
var usualSettings = map[string]string{
	"snapshot_bytes": "64MiB", "retain_bytes": "64MiB", "segment_bytes": "64MiB", "history_keys": "256",
	"backoff": "random", "learn": "one", "one_node": "false",
}

// otherSettings returns, as flags, the settings that differ from their defaults and that no sentence of the report
// describes.
func (c *Config) otherSettings() (flags []string) {
	all := map[string]string{}
	maps.Copy(all, c.Extra)
	for name, n := range map[string]int64{"snapshot_bytes": c.SnapshotBytes, "retain_bytes": c.RetainBytes} {
		if n > 0 {
			all[name] = strconv.FormatInt(n, 10)
		}
	}
	if c.SM == "kv" {
		all["history_keys"] = strconv.Itoa(c.HistoryKeys)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		flag, value := "--"+strings.ReplaceAll(name, "_", "-"), all[name]
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && strings.HasSuffix(name, "_bytes") {
			value = load.FormatBytes(n)
		}
		switch {
		case value == usualSettings[name], name == "hosts", name == "workload", name == "regions", name == "clients_at",
			name == "timeout", strings.HasPrefix(name, "link_"): // see Title, load and Network
		case name == "encrypt":
			flags = append(flags, "encrypted with TLS")
		case name == "program":
			flags = append(flags, "commands executed by "+value)
		case value == "true":
			flags = append(flags, flag)
		default:
			flags = append(flags, flag+" "+value)
		}
	}
	return flags
}
