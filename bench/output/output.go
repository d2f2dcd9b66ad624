// Package output is plumbing for the benchmark: it writes results to the path that the user chose, and replaces a
// regular file atomically where possible. It holds the released names of code that lives in an internal package.
package output

import (
	"io"
	"io/fs"
	"os"

	"github.com/paxbench/paxbench/internal/base/outfile"
)

// Write writes data to path.
func Write(path string, data []byte) error { return outfile.Write(path, data) }

// Copy writes all of src to path. If it creates the file, the permissions are mode before the umask.
func Copy(path string, src io.Reader, mode fs.FileMode) error { return outfile.Copy(path, src, mode) }

// Replace is like Copy, but fails unless it can replace a regular file atomically. Other hard links to the file keep the
// old contents.
func Replace(path string, src io.Reader, mode fs.FileMode) error {
	return outfile.Replace(path, src, mode)
}

// Check returns an error if path cannot be written to. It does not change the file.
func Check(path string) error { return outfile.Check(path) }

// CheckDir returns an error if files cannot be written into the directory path. The directory need not exist yet.
func CheckDir(path string) error { return outfile.CheckDir(path) }

// Same reports whether the paths a and b name the same file. It returns false for character devices.
func Same(a, b string) bool { return outfile.Same(a, b) }

// IsFile reports whether path names the open file f. Like Same, it returns false for character devices.
func IsFile(path string, f *os.File) bool { return outfile.IsFile(path, f) }
