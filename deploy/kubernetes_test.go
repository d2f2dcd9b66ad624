package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/testlong"
)

// TestKubernetes decodes the manifests strictly into the Kubernetes API types. Otherwise an unknown field would go
// unnoticed until a deployment drops the field or rejects the manifest. The API types have many dependencies, which
// kubernetes.mod keeps separate from ours.
func TestKubernetes(t *testing.T) {
	testlong.Only(t)
	if out, err := exec.Command("go", "mod", "download", "-modfile=kubernetes.mod").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: the module k8s.io/api cannot be had: %v\n%s", err, out)
	}
	program := filepath.Join(t.TempDir(), "manifests")
	// Optimising Kubernetes' generated code would take most of this test's time.
	build := exec.Command("go", "build", "-modfile=kubernetes.mod", "-gcflags=k8s.io/...=-N -l -dwarf=false", "-o",
		program, "manifests.go")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := exec.Command(program, "kubernetes.yaml", "kubernetes-restore.yaml").CombinedOutput(); err != nil ||
		strings.Count(string(out), "ok: ") != 6 {
		t.Errorf("%v\n%s", err, out)
	}
	text, err := os.ReadFile("kubernetes.yaml")
	if err != nil {
		t.Fatal(err)
	}
	wrong := filepath.Join(t.TempDir(), "wrong.yaml")
	if err := os.WriteFile(wrong, []byte(strings.Replace(string(text), "podManagementPolicy", "podManagmentPolicy", 1)),
		0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(program, wrong).CombinedOutput(); err == nil ||
		!strings.Contains(string(out), "podManagmentPolicy") {
		t.Errorf("a misspelt field is not found: %v\n%s", err, out)
	}
}
