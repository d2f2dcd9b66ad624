//go:build pages

package report

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"flag"
	"fmt"
	"html"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

//go:embed testdata/layout.js
var layoutScript string

var keep = flag.String("keep", "", "also write the pages into this directory, to look at them")

// TestLayout renders every kind of page and every published plot in Chromium, as on a laptop and on a phone. It fails
// if anything overflows, is cut off or is too small to read, or if labels collide. Pages with planted faults show that
// the check can fail.
func TestLayout(t *testing.T) {
	documents := samplePages(t)
	for _, name := range []string{"closed", "faulty", "violated", "two", "many"} {
		documents["run "+name] = pages()[name]
	}
	plots, err := filepath.Glob("../../../results/plots/*.svg")
	if err != nil || len(plots) == 0 {
		t.Fatalf("results/plots has no SVG file (error: %v)", err)
	}
	for _, file := range plots {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		documents[filepath.Base(file)] = shownAsImage(string(text))
	}
	if *keep != "" {
		for name, text := range documents {
			if err := os.WriteFile(filepath.Join(*keep, name+".html"), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	add := func(element string) string {
		return strings.Replace(documents["compare"], "</svg>", element+"</svg>", 1)
	}
	planted := map[string]string{ // by the fault that must be reported
		"overflows":    strings.Replace(documents["compare"], "<h1>", `<h1 style="width:500px">`, 1),
		"is cut off":   add(`<text x="550" y="20">planted</text>`),
		"collides":     add(`<text x="300" y="20">one</text><text x="305" y="22">two</text>`),
		"is too small": add(`<text x="300" y="9" style="font-size:12px">planted</text>`),
	}
	maps.Copy(documents, planted)
	faults := layoutFaults(t, documents, 1280, 390)
	for name := range documents {
		found, checked := faults[name]
		all := strings.Join(found[:min(len(found), 8)], "\n")
		switch _, isPlanted := planted[name]; {
		case !checked:
			t.Errorf("%s was not checked", name)
		case isPlanted && !strings.Contains(all, name):
			t.Errorf("the check misses something that %s; it found:\n%s", name, all)
		case isPlanted:
			t.Logf("planted and found: %s", found[len(found)-1])
		case len(found) > 0:
			t.Errorf("%s has %d layout faults:\n%s", name, len(found), all)
		}
	}
}

// shownAsImage returns a page that shows an SVG file the way a Markdown viewer does: at its own size, or smaller if
// that does not fit.
func shownAsImage(svg string) string {
	return `<!doctype html><meta charset="utf-8"><style>body{margin:16px}svg{max-width:100%;height:auto}</style>` + svg
}

// layoutFaults starts the browser once, and returns the faults of each document.
func layoutFaults(t *testing.T, documents map[string]string, widths ...int) (faults map[string][]string) {
	browser, err := exec.LookPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium"))
	if err != nil {
		t.Fatalf("%v; install Chromium, or set CHROMIUM to the path of Chromium or Chrome", err)
	}
	input, err := json.Marshal([]any{documents, widths}) // escapes "<", so no document can end the script
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "check.html")
	text := fmt.Sprintf(`<!doctype html><meta charset="utf-8"><pre id="faults"></pre>`+
		`<script>const [documents, widths] = %s;</script><script>%s</script>`, input, layoutScript)
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	args := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
		"--disable-background-networking", "--disable-component-update", "--hide-scrollbars",
		"--user-data-dir=" + filepath.Join(dir, "profile"), "--dump-dom"}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // Chromium does not start as root otherwise
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	var messages bytes.Buffer
	cmd := exec.CommandContext(ctx, browser, append(args, "file://"+file)...)
	cmd.Stderr, cmd.WaitDelay = &messages, 10*time.Second
	out, err := cmd.Output()
	found := regexp.MustCompile(`<pre id="faults">([^<]+)</pre>`).FindSubmatch(out)
	if err != nil || found == nil {
		t.Fatalf("%s did not finish the check (error: %v):\n%s", browser, err, &messages)
	}
	if err := json.Unmarshal([]byte(html.UnescapeString(string(found[1]))), &faults); err != nil {
		t.Fatal(err)
	}
	return faults
}
