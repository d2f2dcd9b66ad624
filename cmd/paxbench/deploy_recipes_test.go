package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// codeAfter returns the first code block in the given language that follows a heading in a page of docs/.
func codeAfter(t *testing.T, page, heading, language string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../docs", page))
	_, rest, _ := strings.Cut(string(text), heading)
	_, rest, _ = strings.Cut(rest, "```"+language+"\n")
	code, _, found := strings.Cut(rest, "```")
	if !found {
		t.Fatalf("%s has no %s after %q: %v", page, language, heading, err)
	}
	return code
}

// deploy starts machine i of d on the directory c.dirs[i] and the address c.addrs[i].
func (c *memberCluster) deploy(d deployment, i wire.NodeID, replacements ...string) {
	c.t.Helper()
	env, args := d.command(c.t, int(i), c.dirs[i], slices.Concat(replacements, []string{
		"0.0.0.0:7001", c.addrs[i], "0.0.0.0:7002", "127.0.0.1:0"}, c.localHosts(d))...)
	c.servers[i] = startServerIn(c.t, append(plainEnv(os.Environ()), env...), append(args, "--ready", "json")...)
}

// localHosts returns the replacements that turn the addresses of d's machines into those of c.
func (c *memberCluster) localHosts(d deployment) (replacements []string) {
	for i, host := range d.hosts {
		replacements = append(replacements, host+":7001", c.addrs[wire.NodeID(i+1)])
	}
	return replacements
}

func (c *memberCluster) waitHealthy() {
	c.t.Helper()
	testcluster.Eventually(c.t, "status exits with 0", func() bool {
		code, _, _ := c.admin("status")
		return code == exitOK
	})
}

// TestDocumentedRestore runs the manual's restore recipe for each deployment, with stand-ins for systemctl, docker and
// kubectl. With a missing or damaged backup, a recipe must fail and leave the nodes on their old data. With a good one,
// it must keep the old data too, and the deployment's command line must start a cluster with every acknowledged write.
func TestDocumentedRestore(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	old := bootstrapThree(t, 3)
	l := old.load()
	old.audit(l, 1, 2, 3)
	code, backup, errs := old.admin("backup")
	if code != exitOK {
		t.Fatalf("exit %d\n%s", code, errs)
	}
	flipped := []byte(backup)
	name := regexp.MustCompile(`\d{10}-\d{20}`).FindStringIndex(backup)[0]
	flipped[name/512*512+512+100] ^= 1 // in the snapshot, which follows the tar header with its name
	standIns, err := os.ReadFile("testdata/supervisors.sh")
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct{ file, heading, volume string }{
		{"paxbench.service", "### With systemd", "host%d/paxbench"},
		{"compose.yaml", "### With Compose", "paxbench_n%d"},
		{"kubernetes.yaml", "### With Kubernetes", "data-paxbench-%d"},
	} {
		t.Run(x.file, func(t *testing.T) {
			d, c, work := readDeployment(t, x.file), founders(t, 3, 3), t.TempDir()
			in := func(format string, args ...any) string { return filepath.Join(work, fmt.Sprintf(format, args...)) }
			err := errors.Join(os.CopyFS(in("deploy"), os.DirFS("../../deploy")), os.Mkdir(in("running"), 0o700),
				os.Mkdir(in("pods"), 0o700))
			for n := 1; n <= 3; n++ {
				volume := in("volumes/"+x.volume, n)
				err = errors.Join(err, os.MkdirAll(volume, 0o700), os.WriteFile(volume+"/old", nil, 0o600),
					os.Symlink(volume, in("running/%d", n)))
			}
			published := []string{"127.0.0.1:7001", c.addrs[1], "127.0.0.1:7002", c.addrs[2],
				"127.0.0.1:7003", c.addrs[3]}
			local := strings.NewReplacer(slices.Concat(published, c.localHosts(d))...)
			pod, readErr := os.ReadFile(in("deploy/kubernetes-restore.yaml"))
			if err := errors.Join(err, readErr,
				os.WriteFile(in("deploy/kubernetes-restore.yaml"),
					[]byte(local.Replace(string(pod))), 0o600)); err != nil {
				t.Fatal(err)
			}
			recipe := local.Replace(codeAfter(t, "operate/backup.md", x.heading, "sh"))
			if x.file == "paxbench.service" {
				recipe = strings.NewReplacer("/var/lib/private", "volumes/host$HOST",
					"--node 1", "--node $HOST").Replace(recipe)
				recipe = "for HOST in 1 2 3; do\n" + recipe + "done"
			}
			restore := func(works bool) {
				t.Helper()
				cmd := exec.Command("bash", "-c", string(standIns)+recipe)
				cmd.Dir, cmd.Env = work, append(plainEnv(os.Environ()), "PROGRAM="+program)
				out, err := cmd.CombinedOutput()
				onOld, _ := filepath.Glob(in("running/*/old"))
				kept, _ := filepath.Glob(in("volumes/%s*/old", strings.Replace(x.volume, "%d", "?", 1)))
				if (err == nil) != works || works && len(onOld) != 0 || !works && len(onOld) != 3 || len(kept) != 3 ||
					strings.Contains(string(out), "no stand-in") {
					t.Fatalf("%v, with %d nodes on the old data, and %d copies of it\n%s",
						err, len(onOld), len(kept), out)
				}
			}
			restore(false) // there is no backup
			for _, content := range []string{"", backup[:len(backup)/2], string(flipped), backup, backup} {
				if err := os.WriteFile(in("monday.backup"), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
				restore(content == backup)
			}
			for id := range c.addrs {
				if c.dirs[id], err = os.Readlink(in("running/%d", id)); err != nil {
					t.Fatal(err)
				}
				c.deploy(d, id, published...)
			}
			c.waitHealthy()
			c.audit(l, 1, 2, 3)
		})
	}
}

// TestDocumentedReplacement replaces a node under Kubernetes as the manual says, and plays the part of kubectl. The pod
// must come back as a member with a new ID at its old address, and no acknowledged write may be lost.
func TestDocumentedReplacement(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	const heading = "**Replacing a node.**"
	d, c := readDeployment(t, "kubernetes.yaml"), founders(t, 3, 3)
	for id := range c.addrs {
		c.deploy(d, id)
	}
	c.says(exitOK, "created", "init")
	c.waitHealthy()
	l := c.load()
	l.goesOn(t)
	c.kill(2)
	local := strings.NewReplacer(append(c.localHosts(d), "127.0.0.1:7001", c.addrs[1])...)
	for line := range strings.Lines(local.Replace(codeAfter(t, "operate/deploy.md", heading, "sh"))) {
		command, _, loops := strings.Cut(line, "; do ")
		_, args, isExec := strings.Cut(command, "exec paxbench-1 -- paxbench ")
		var err error
		switch {
		case isExec:
			testcluster.Eventually(t, line, func() bool {
				code, out, errs := spawn(t, strings.Fields(args)...)
				t.Log(out, errs)
				return code == exitOK
			})
			if loops { // the loop repeats a command whose answer was lost
				if code, out, errs := spawn(t, strings.Fields(args)...); code != exitOK {
					t.Errorf("%s again: exit %d\n%s%s", args, code, out, errs)
				}
			}
		case line == "kubectl apply -f deploy/kubernetes.yaml\n":
			var entry map[string]string
			err = yaml.Unmarshal([]byte(codeAfter(t, "operate/deploy.md", heading, "yaml")), &entry)
			d.pods["paxbench-2"] = entry["paxbench-2"]
		case strings.HasPrefix(line, "kubectl delete pvc --wait=false $(kubectl get pod paxbench-2 "):
			err = os.RemoveAll(c.dirs[2])
		case line == "kubectl delete pod paxbench-2\n":
			c.deploy(d, 2)
		case !slices.Contains([]string{"(\n", "set -e\n", "tries=0\n", ")\n"}, line):
			err = errors.New("unknown command")
		}
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	if got := memberIDs(c.waitLeader()); got != "[1 3 4]" {
		t.Fatalf("the members are %s", got)
	}
	c.waitHealthy()
	for id := range c.addrs { // every pod must restart with its settings, although two of them still list node 2
		c.kill(id)
		l.goesOn(t)
		c.deploy(d, id)
		c.waitHealthy()
	}
	c.audit(l, 1, 2, 3)
}
