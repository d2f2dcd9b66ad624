package userfile

import (
	"bytes"
	"strings"
	"testing"
)

// TestLimitVariable checks that each refusal names the variable, and that the variable raises that limit. Otherwise the
// record of a very long run could not be read at all.
func TestLimitVariable(t *testing.T) {
	for name, text := range map[string][]byte{
		"size":    make([]byte, MaxBytes+1),
		"items":   []byte("[" + strings.Repeat("1,", MaxItems) + "1]"),
		"records": bytes.Repeat([]byte("{}"), MaxRecords+1),
	} {
		for value, accepted := range map[string]bool{"": false, "lots": false, "0": false, "128": true} {
			t.Setenv(LimitVariable, value)
			if err := CheckJSON(text); (err == nil) != accepted ||
				err != nil && !strings.Contains(err.Error(), LimitVariable) {
				t.Errorf("%s with %q: got error %v, want accepted=%v", name, value, err, accepted)
			}
		}
	}
	t.Setenv(LimitVariable, "65")
	var src endless
	if _, err := ReadAll(&src); err != tooLargeError(65) || src.n != 65<<20+1 {
		t.Errorf("ReadAll read %d bytes of an endless stream and returned %v", src.n, err)
	}
}
