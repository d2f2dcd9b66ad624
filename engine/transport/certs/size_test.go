package certs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestHugePEMFile checks that a file that is too large for a certificate is refused instead of being read into memory.
func TestHugePEMFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "huge")
	if err := os.WriteFile(name, make([]byte, maxFileBytes+1), 0o600); err != nil {
		t.Fatal(err)
	}
	_, loadErr := Files{name, name, name}.Load()
	_, readErr := readPEM(name)
	for _, err := range []error{loadErr, readErr} {
		if err == nil || !strings.Contains(err.Error(), "limit of 1 MiB") {
			t.Errorf("got error %v, want the size limit", err)
		}
	}
}
