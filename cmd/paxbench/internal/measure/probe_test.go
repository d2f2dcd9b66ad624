package measure

import (
	"strings"
	"testing"
)

// TestProbeFormats checks that every format of probe holds the figures.
func TestProbeFormats(t *testing.T) {
	var p probeResult
	p.Limits.FsyncsPerSecond = 731
	for _, format := range formats {
		var out strings.Builder
		if err := p.write(&out, format); err != nil || !strings.Contains(out.String(), "731") {
			t.Errorf("%s: %v\n%s", format, err, &out)
		}
	}
}
