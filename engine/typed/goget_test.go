package typed

import (
	"archive/zip"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// checkGoGet runs the README's "go get" line in a new module, and checks that the module then has everything that source
// imports. A line that names too little leaves go.sum incomplete, which a build inside this repository cannot show.
func checkGoGet(t *testing.T, readme []byte, source string) {
	line := regexp.MustCompile("`(go get [^`]+)`").FindSubmatch(readme)
	if line == nil {
		t.Fatal("the README has no go get line")
	}
	start, err := os.ReadFile("../../docs/start.md")
	check(t, err)
	if !strings.Contains(string(start), string(line[1])+"\n") {
		t.Errorf("docs/start.md lacks the README's line %q", line[1])
	}

	// The dependencies come from the module cache, and from the usual proxy only if the cache lacks one.
	goEnv := func(name string) string { return strings.TrimSpace(testutil.Run(t, ".", "go", "env", name)) }
	proxies := []string{"file://" + checkoutProxy(t), "file://" + goEnv("GOMODCACHE") + "/cache/download", goEnv("GOPROXY")}
	env := append(os.Environ(),
		"GOPROXY="+strings.Join(proxies, ","),
		"GOMODCACHE="+t.TempDir(), // the made-up version must stay out of the real cache
		"GOFLAGS=-modcacherw -buildvcs=false",
		"GONOPROXY=none",
		"GOSUMDB=off",
		"GOWORK=off",
	)
	dir := t.TempDir()
	run := func(line string) {
		args := strings.Fields(line)
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = dir
		cmd.Env = env
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	run("go mod init example.com/service")
	run(string(line[1]))
	check(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(source), 0o600))
	run("go list -deps .") // resolves imports as a build does, without compiling the engine a second time
}

// checkoutProxy returns a directory for GOPROXY that serves the sources of this checkout as the module's only version.
func checkoutProxy(t *testing.T) string {
	const module, version = "github.com/paxbench/paxbench", "v0.999.0"
	checkout := os.DirFS("../..")
	proxy := t.TempDir()
	dir := filepath.Join(proxy, module, "@v")
	check(t, os.MkdirAll(dir, 0o700))
	goMod, err := fs.ReadFile(checkout, "go.mod")
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "list"), []byte(version+"\n"), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, version+".info"), []byte(`{"Version":"`+version+`"}`), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, version+".mod"), goMod, 0o600))

	file, err := os.Create(filepath.Join(dir, version+".zip"))
	check(t, err)
	archive := zip.NewWriter(file)
	check(t, fs.WalkDir(checkout, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		if d.IsDir() {
			_, err := fs.Stat(checkout, path+"/go.mod")
			if nested := err == nil; nested || d.Name()[0] == '.' || d.Name() == "testdata" {
				return fs.SkipDir
			}
			return nil
		}
		if path != "go.mod" && filepath.Ext(path) != ".go" {
			return nil
		}
		text, err := fs.ReadFile(checkout, path)
		if err != nil {
			return err
		}
		w, err := archive.CreateHeader(&zip.FileHeader{Name: module + "@" + version + "/" + path})
		if err != nil {
			return err
		}
		_, err = w.Write(text)
		return err
	}))
	check(t, archive.Close())
	check(t, file.Close())
	return proxy
}
