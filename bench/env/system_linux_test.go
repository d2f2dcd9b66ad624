//go:build !portable

package env

import "testing"

// TestCPUName checks that x86 and ARM CPUs get a name. Without one, the results of two equal machines are not comparable.
func TestCPUName(t *testing.T) {
	const arm = "CPU implementer\t: 0x41\nCPU architecture: 8\nCPU part\t: 0xd0c\n\n"
	for _, x := range []struct{ cpuinfo, want string }{
		{"processor\t: 0\nmodel\t\t: 85\nmodel name\t: Xeon @ 2.50GHz\n", "Xeon @ 2.50GHz"},
		{"processor\t: 0\n" + arm + "processor\t: 1\nCPU part\t: 0xd05\n", "ARM implementer 0x41 part 0xd0c"},
		{"processor\t: 0\nmodel name\t: ARMv7\n" + arm, "ARMv7"},
		{"Processor\t: ARMv6\nprocessor\t: 0\n" + arm, "ARMv6"},
		{"", ""},
	} {
		if got := cpuName(x.cpuinfo); got != x.want {
			t.Errorf("%q: got %q, want %q", x.cpuinfo, got, x.want)
		}
	}
}
