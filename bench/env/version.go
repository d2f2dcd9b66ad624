package env

import (
	"encoding/hex"
	"hash/crc32"
	"io"
	"os"
	"sync"

	"github.com/paxbench/paxbench/internal/machine"
)

// Version returns the source version recorded in this binary. It does not consult the working directory, which may be a
// different checkout. version is empty unless the binary was built from a released module or a tagged commit. All
// results are empty if the binary has no build information; 'go run' records it only with -buildvcs=true.
func Version() (version, revision string, modified bool) { return machine.BuildVersion() }

// Build returns a hash of the running executable, or "" if it cannot be read. Unlike Version, it tells apart builds with
// different uncommitted changes, and builds without version information.
func Build() string { return build() }

var build = sync.OnceValue(func() string {
	if sum := BuildOf("/proc/self/exe"); sum != "" { // still the running file after a rebuild has replaced its path
		return sum
	}
	path, _ := os.Executable()
	return BuildOf(path)
})

// BuildOf is like Build for the program at path.
func BuildOf(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	// Every run pays for this, and the CPU computes these two checksums ten times as fast as SHA-256.
	a, b := crc32.NewIEEE(), crc32.New(crc32.MakeTable(crc32.Castagnoli))
	if _, err := io.Copy(io.MultiWriter(a, b), f); err != nil {
		return ""
	}
	return hex.EncodeToString(b.Sum(a.Sum(nil)))
}
