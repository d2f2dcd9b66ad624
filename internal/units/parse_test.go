package units

import "testing"

// TestBandwidth checks that bits are not taken for bytes, and that a recorded bandwidth is read back unchanged.
func TestBandwidth(t *testing.T) {
	for text, want := range map[string]int64{"100Mb/s": 12_500_000, "1Gbps": 125_000_000, "10MB/s": 10_000_000,

		"10Mbit": 1_250_000, "1gbit/s": 125_000_000, "2.5Gbit": 312_500_000, "64kbit": 8000, "10MiB": 10 << 20,
		"1MB/s": 1_000_000, "7": 7, "0": 0,
	} {
		got, err := ParseBandwidth(text)
		if again, _ := ParseBandwidth(ExactBandwidth(got)); err != nil || got != want || again != want {
			t.Errorf("%s: %d and then %d, want %d; %v", text, got, again, want, err)
		}
	}
	for _, text := range []string{"", "Mbit", "-1Mbit", "NaNGbit", "1e30Gbit", "0.001kbit", "fast"} {
		if n, err := ParseBandwidth(text); err == nil {
			t.Errorf("%q was accepted as %d", text, n)
		}
	}
}
