package report

import (
	"strings"
	"testing"
	"testing/fstest"
)

// Each figure must stand under its store, and a missing one must not be taken for 0.
func TestChoresArePublished(t *testing.T) {
	line := func(store, takes, p99 string) string {
		s := "BenchmarkChores/store=" + store + "/rtt=0s-2 1"
		for _, chore := range []string{"rest", "list", "delete", "compact", "expire"} {
			s += " " + takes + " " + chore + "-sec " + p99 + " " + chore + "-p99-sec"
		}
		return s + "\n"
	}
	read := func(text string) (*Published, error) {
		return ReadPublished(fstest.MapFS{planFile: {}, choresFile: {Data: []byte(text)}})
	}
	disk, memory := line("disk", "4", "0.003"), line("memory", "2", "0.001")
	p, err := read(disk + memory)
	if err != nil {
		t.Fatal(err)
	}
	var page strings.Builder
	p.writeChores(&page, "results")
	wantInOrder(t, page.String(), "| compact them | 4.00 s | 3.00 ms | 2.00 s | 1.00 ms |")
	for _, text := range []string{disk, disk + disk, disk + strings.Replace(memory, "expire-sec", "other", 1)} {
		if _, err := read(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
