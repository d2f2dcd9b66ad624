package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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

// TestSettingsThatNoRunCovers pins settings whose loss would show only on a real Kubernetes cluster or systemd host, or
// would silently switch the store of an existing deployment.
func TestSettingsThatNoRunCovers(t *testing.T) {
	for file, settings := range map[string][]string{
		"kubernetes.yaml":         {"nodeTaintsPolicy: Honor", "fsGroupChangePolicy: OnRootMismatch", "memory: 1Gi"},
		"kubernetes-restore.yaml": {"nodeTaintsPolicy: Honor", "fsGroupChangePolicy: OnRootMismatch"},
		"paxbench.service":        {"RequiresMountsFor=/var/lib/private/paxbench"},
		"compose.yaml":            {"PAXBENCH_STORE: ${NODE_STORE:-memory}"},
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		active := regexp.MustCompile(`(?m)#.*$`).ReplaceAllString(string(text), "")
		for _, s := range settings {
			if !strings.Contains(active, s) {
				t.Errorf("%s lacks %q", file, s)
			}
		}
		if s := regexp.MustCompile(`(?i)store\W+disk`).FindString(active); s != "" {
			t.Errorf("%s switches the store: %s", file, s)
		}
	}
}
