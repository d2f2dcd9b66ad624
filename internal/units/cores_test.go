package units

import "testing"

// TestParseCores checks both spellings of a CPU limit, and that nothing else is taken for one.
func TestParseCores(t *testing.T) {
	for text, want := range map[string]float64{"0.25": 0.25, "250m": 0.25, "10m": 0.01, "2": 2, "0": 0} {
		if got, err := ParseCores(text); err != nil || got != want {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "m", "-1", "NaN", "Inf", "25%", "250M", "250ms"} {
		if got, err := ParseCores(text); err == nil {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
