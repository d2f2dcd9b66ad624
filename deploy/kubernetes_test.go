package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestKubernetes decodes the manifests strictly into the Kubernetes API types. Otherwise an unknown field would go
// unnoticed until a deployment drops the field or rejects the manifest. The API types have many dependencies, which
// kubernetes.mod keeps separate from ours.
func TestKubernetes(t *testing.T) {
	testutil.Long(t)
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
		strings.Count(string(out), "ok: ") != 7 {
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
	const (
		taints    = "nodeTaintsPolicy: Honor"
		zones     = "topologyKey: topology.kubernetes.io/zone"
		ownership = "fsGroupChangePolicy: OnRootMismatch"
	)
	for file, settings := range map[string][]string{
		"kubernetes.yaml":         {taints, zones, ownership, "memory: 1Gi", "preStop: {sleep:", "subPathExpr: $(POD_NAME).key"},
		"kubernetes-restore.yaml": {taints, zones, ownership},
		"paxbench.service":        {"RequiresMountsFor=/var/lib/private/paxbench", "SupplementaryGroups=paxbench-tls"},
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

// kubectl stands in for a cluster in which node 4 has replaced node 2. The pod $broken is unhealthy until it is deleted,
// and a deleted pod until the next sleep.
const kubectl = `
sleep() { starting=; [ $((sleeps += 1)) -lt 9 ]; }
node() { echo ${1#paxbench-} | tr 2 4; }
kubectl() {
  case "$*" in
  "get pod $broken "*) echo "$state" ;;
  "get pod "*) echo Running true ;;
  "get configmap "*) echo "node: $(node ${5//[^0-9]})" ;;
  "exec $broken "*) false ;;
  exec*--may-stop*) [[ -z $broken$starting || $(node $broken$starting) == "${!#}" ]] ;;
  "delete pod "*) [[ -z $starting && ${broken:-$3} == "$3" ]] || exit; printf %s ${3#paxbench-}; broken= starting=$3 ;;
  *) exit 64 ;;
  esac
}
`

// TestKubernetesRestartLoop runs the manual's loop. It must restart a broken pod first, instead of waiting for it, and
// must never stop a node while another is down.
func TestKubernetesRestartLoop(t *testing.T) {
	loop := codeBlock(t, "deploy.md", "**Updates.**", "sh")
	for cluster, order := range map[string]string{
		"":                                       "132",
		"broken=paxbench-2 state='Running true'": "213",
		"broken=paxbench-2 state='Running false'": "213",
		"broken=paxbench-3 state=Pending":         "321",
	} {
		out, err := exec.Command("bash", "-c", cluster+kubectl+loop).CombinedOutput()
		if err != nil || string(out) != order {
			t.Errorf("%s: deleted %s, want %s: %v", cluster, out, order, err)
		}
	}
}

// codeBlock returns the first code block in the given language that follows a heading in a page of docs/operate.
func codeBlock(t *testing.T, page, heading, language string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../docs/operate", page))
	_, rest, _ := strings.Cut(string(text), heading)
	_, rest, _ = strings.Cut(rest, "```"+language+"\n")
	code, _, found := strings.Cut(rest, "```")
	if !found {
		t.Fatalf("%s has no %s after %q: %v", page, language, heading, err)
	}
	return code
}
