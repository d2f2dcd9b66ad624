package commands

import (
	"strings"
	"testing"
)

// TestProbeFormats checks that every format of probe holds the figures, and that the text has the one that the help
// explains.
func TestProbeFormats(t *testing.T) {
	var p probeResult
	p.Limits.FsyncsPerSecond = 731
	for _, format := range formats {
		var out strings.Builder
		if err := p.write(&out, format); err != nil || !strings.Contains(out.String(), "731") ||
			format == "text" && !strings.Contains(out.String(), "bare pipe") {
			t.Errorf("%s: %v\n%s", format, err, &out)
		}
	}
}
