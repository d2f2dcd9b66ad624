//go:build compose

package deploy_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// prelude precedes every script. It restores what a recipe has exported, gives 'docker build' the local base images and no
// network, and falls back to Compose 1 where Docker has no plugin.
const prelude = `set -e
[ ! -e exported ] || . ./exported
docker() {
  case $1 in
  build) command docker build -q --network none --build-arg BUILD_IMAGE=$NAME:go --build-arg BASE_IMAGE=$NAME:base "${@:2}" ;;
  compose) command $COMPOSE "${@:2}" ;;
  *) command docker "$@" ;;
  esac
}
`

// operator runs commands in a copy of the repository. Its projects, images and loopback address are its own, so that it
// cannot touch a cluster that already runs on this machine.
type operator struct {
	t          *testing.T
	dir        string
	name, host string
	env        []string

	scheme    string // of the HTTP API
	transport *http.Transport
}

// local adapts the manual's names and addresses.
func (o *operator) local(text string) string {
	return strings.NewReplacer("127.0.0.1", o.host, "image=paxbench", "image="+o.name, "new=paxbench", "new="+o.name,
		"name: paxbench\n", "", // Compose 1 refuses this key, so deploy/.env names the project
	).Replace(text)
}

func (o *operator) run(script string) string {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", prelude+script)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = o.dir, o.env, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	o.t.Logf("$ %s\n%s", strings.TrimSpace(script), out[max(len(out)-1500, 0):])
	if err != nil {
		o.t.Fatal(err)
	}
	return string(out)
}

// block is codeBlock with the operator's names and addresses.
func (o *operator) block(page, heading, language string) string {
	o.t.Helper()
	return o.local(codeBlock(o.t, page, heading, language))
}

// follow runs a recipe of deploy.md twice, because an operator who is interrupted runs it again.
func (o *operator) follow(heading, variables string) {
	o.t.Helper()
	for range 2 {
		o.run(variables + o.block("deploy.md", heading, "sh"))
	}
}

// configure writes compose.yaml with the changes in diff, in which each run of removed lines precedes its replacement.
func (o *operator) configure(diff string) {
	o.t.Helper()
	raw, err := os.ReadFile("compose.yaml")
	if err != nil {
		o.t.Fatal(err)
	}
	text, from, to := o.local(string(raw)), "", ""
	for line := range strings.Lines(diff + " \n") {
		if line[0] != '+' && to != "" {
			if strings.Count(text, from) != 1 {
				o.t.Fatalf("compose.yaml must have %q once", from)
			}
			text, from, to = strings.Replace(text, from, to, 1), "", ""
		}
		switch line[0] {
		case '-':
			from += line[1:]
		case '+':
			to += line[1:]
		}
	}
	if err := os.WriteFile(filepath.Join(o.dir, "deploy/compose.yaml"), []byte(text), 0o644); err != nil {
		o.t.Fatal(err)
	}
}

// expect waits until the cluster is healthy. It then checks how many nodes run the old image, and that all have the
// manual's limits, and have neither crashed nor run out of memory.
func (o *operator) expect(old int) {
	o.t.Helper()
	o.run(o.local(`until paxbench status --cluster-id 7 --targets 127.0.0.1:7001 >status.txt; do sleep 1; done; cat status.txt`))
	out := o.run(`docker inspect $(docker compose -f deploy/compose.yaml ps -q) -f '{{.Config.Image}} ` +
		`{{.State.Status}} {{.RestartCount}} {{.State.OOMKilled}} {{.HostConfig.NanoCpus}} {{.HostConfig.Memory}}'`)
	if strings.Count(out, ":old ") != old || strings.Count(out, " running 0 false 1000000000 1073741824\n") != 3 {
		o.t.Fatalf("want three nodes within their limits, %d of them old", old)
	}
	limited := 0
	for n := 1; n <= 3; n++ {
		metrics, _ := o.request("GET", fmt.Sprintf("http://%s:%d/metrics", o.host, 7100+n))
		if belowOneGB.MatchString(metrics) {
			limited++
		}
	}
	if limited < 3 {
		o.t.Fatalf("only %d nodes know their memory limit", limited)
	}
}

var belowOneGB = regexp.MustCompile(`go_gc_gomemlimit_bytes [\d.]+e\+08`)

// turnOnTLS follows the recipe, and gives later commands and requests the certificate that it exports.
func (o *operator) turnOnTLS() {
	o.t.Helper()
	o.run("umask 077\n" + o.block("deploy.md", "### Turn on TLS", "sh") + "declare -p PAXBENCH_TLS >exported")
	dir := filepath.Join(o.dir, "certs")
	pair, err := tls.LoadX509KeyPair(dir+"/client-write.crt", dir+"/client-write.key")
	if err != nil {
		o.t.Fatal(err)
	}
	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM([]byte(o.run("cat certs/ca.crt")))
	o.transport.TLSClientConfig = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: authority}
	o.scheme = "https"
}

// expectTLS checks that a command without a certificate is refused.
func (o *operator) expectTLS() {
	o.t.Helper()
	o.run(o.local(`unset PAXBENCH_TLS; ! paxbench members --cluster-id 7 --targets 127.0.0.1:7001`))
}

func (o *operator) request(method, url string) (body string, ok bool) {
	r, _ := http.NewRequest(method, url, nil)
	client := http.Client{Timeout: 15 * time.Second, Transport: o.transport}
	response, err := client.Do(r)
	if err != nil {
		return "", false
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err == nil && response.StatusCode/100 == 2
}

// write puts new keys through the HTTP API of each node in turn, until the test ends. The function that it returns waits
// until every node has acknowledged another write, and returns all acknowledged keys.
func (o *operator) write() (acknowledged func() []string) {
	var mu sync.Mutex
	var keys []string
	written := make(chan int)
	go func() {
		for i := 0; o.t.Context().Err() == nil; i++ {
			key := fmt.Sprintf("steady-%07d", i)
			if _, ok := o.request("PUT", fmt.Sprintf("%s://%s:%d/v1/kv/%s", o.scheme, o.host, 8001+i%3, key)); ok {
				mu.Lock()
				keys = append(keys, key)
				mu.Unlock()
				select {
				case written <- i % 3:
				default:
				}
			}
			time.Sleep(10 * time.Millisecond)
		}
	}()
	return func() []string {
		for nodes, timeout := map[int]bool{}, time.After(2*time.Minute); len(nodes) < 3; {
			select {
			case n := <-written:
				nodes[n] = true
			case <-timeout:
				o.t.Fatalf("only %d nodes acknowledge writes", len(nodes))
			}
		}
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(keys)
	}
}

// audit checks that the cluster has the keys.
func (o *operator) audit(keys []string) {
	o.t.Helper()
	o.run(o.local(`paxbench kv scan steady- --cluster-id 7 --targets 127.0.0.1:7001 >keys.txt`))
	stored, err := os.ReadFile(filepath.Join(o.dir, "keys.txt"))
	for _, key := range keys {
		if !strings.Contains(string(stored), key) {
			o.t.Fatalf("the acknowledged key %s is lost: %v", key, err)
		}
	}
	o.t.Logf("all %d acknowledged keys are there", len(keys))
}

// TestCompose builds the image, and executes the manual's recipes for Compose on a real Docker engine, under a steady
// writer. No recipe may fail, fail to be repeated, or lose an acknowledged write.
func TestCompose(t *testing.T) {
	pid, bin := os.Getpid(), t.TempDir()
	o := &operator{t: t, dir: t.TempDir(), name: fmt.Sprint("paxbench-test", pid),
		host: fmt.Sprintf("127.%d.%d.%d", 1+pid>>14&0x7f, pid>>7&0x7f, 1+pid&0x7f)}
	compose := "docker compose"
	if exec.Command("docker", "compose", "version").Run() != nil {
		compose = "docker-compose"
	}
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	testutil.Run(t, root, "docker", "version")
	testutil.Run(t, root, "go", "build", "-o", bin, "./cmd/paxbench")
	o.env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "NAME="+o.name, "COMPOSE="+compose, "ROOT="+root,
		"TMPDIR="+t.TempDir(), "OLD="+testutil.BuildRelease(t, testutil.Last))
	t.Cleanup(func() {
		o.run(`docker ps -a --format '{{.Names}}' | grep "^$NAME[-_]" | xargs -r docker rm -f
docker volume ls -q | grep "^$NAME[-_]" | xargs -r docker volume rm
docker network ls --format '{{.Name}}' | grep "^$NAME[-_]" | xargs -r docker network rm
docker images "$NAME" --format "$NAME:{{.Tag}}" | xargs -r docker rmi >/dev/null`)
	})

	o.run(`git init -q; (cd "$ROOT"; git ls-files -z -co --exclude-standard | tar -c --null --ignore-failed-read -T -) | tar -x`)
	o.configure("")
	o.run(`git add -A; git -c user.name=test -c user.email=test@example.com commit -qm test
bash deploy/testdata/images.sh $NAME "$OLD"
paxbench cert --dir certs >/dev/null; paxbench cert --dir deploy/certs >/dev/null; rm deploy/certs/*.crt`)

	t.Run("TLS and disk", func(t *testing.T) {
		o := o.project(t, "disk")
		o.turnOnTLS()
		o.followManual()
		o.expectTLS()
		o.run(`docker cp $(docker compose -f deploy/compose.yaml ps -q n1):/data/state - | tar -t | grep kv.db`)

		o.run(o.local(`docker compose -f deploy/compose.yaml down --volumes; docker compose -f deploy/compose.yaml up -d
until paxbench status --cluster-id 7 --targets 127.0.0.1:7001 2>&1 | grep 'no cluster yet'; do sleep 1; done`))
		o.follow("### Start", "")
		o.expect(0)
	})
	t.Run("plain and memory", func(t *testing.T) {
		o := o.project(t, "memory")
		saved := o.followManual()

		o.run(o.block("deploy.md", "### Turn on TLS", "sh") + "echo NODE_PLAIN_TOO=true >>deploy/.env")
		o.follow("### Restart the nodes", "")
		o.run(`echo 'export PAXBENCH_TLS=certs/client-admin' >exported; sed -i /NODE_PLAIN_TOO/d deploy/.env`)
		o.follow("### Restart the nodes", "")
		o.expect(0)
		o.expectTLS()
		o.audit(saved)
	})
}

// project returns the operator of a new cluster with the old image and the given store, which lasts until t ends.
func (o operator) project(t *testing.T, store string) *operator {
	o.t = t
	o.scheme = "http"
	o.transport = &http.Transport{}
	o.configure("")
	o.run("store=" + store + `; rm -f exported *.backup
printf '%s\n' COMPOSE_PROJECT_NAME=$NAME-$store NODE_STORE=$store NODE_IMAGE=$NAME:old NODE_FILES=4096 >deploy/.env`)
	o.run(o.block("deploy.md", "### Choose a cluster ID", "sh"))
	t.Cleanup(func() {
		if t.Failed() {
			o.run(`docker compose -f deploy/compose.yaml logs --tail 3 || true`)
		}
		o.run(`docker compose -f deploy/compose.yaml down --remove-orphans`)
	})
	return &o
}

// followManual takes a cluster from its start to a restore, and returns the keys that it must then have.
func (o *operator) followManual() (saved []string) {
	o.run(o.block("deploy.md", "### Limit CPU and memory", "sh"))
	o.configure("-    - serve\n+    - serve\n+    - --start=auto\n") // the old image does not wait for init
	o.follow("### Start", "")
	o.expect(3)
	acknowledged := o.write()
	acknowledged()

	o.run(`echo NODE_IMAGE=$NAME:broken >>deploy/.env`)
	o.follow("### Restart the nodes", "only=n2\n")
	o.run(o.local(`sed -i /:broken/d deploy/.env; ! paxbench status --may-stop 1 --cluster-id 7 --targets 127.0.0.1:7001`))
	o.follow("### Restart the nodes", "")
	o.expect(3)

	o.follow("### Upgrade", "")
	o.run(`docker build --target build -f deploy/Dockerfile -t $NAME:build .
docker run --rm --network none $NAME:build sh -c '[ -e go.mod ] && [ ! -e certs ] && [ ! -e deploy/certs/ca.key ]'
docker run --rm --network none $NAME:$(git rev-parse --short HEAD) version | grep -F " $(git rev-parse HEAD) (modified) go"`)
	o.follow("### Restart the nodes", "only='n1 n2'\n")
	o.expect(1)
	acknowledged()
	o.follow("### Roll back", "")
	o.follow("### Restart the nodes", "")
	o.expect(3)
	o.audit(acknowledged())
	o.run(o.block("deploy.md", "### Upgrade", "sh"))
	o.run(`docker compose -f deploy/compose.yaml stop n3`) // as after an interrupted restart
	o.follow("### Restart the nodes", "")
	o.expect(0)
	o.audit(acknowledged())

	o.run(o.local(`paxbench load --cluster-id 7 --targets 127.0.0.1:7001 --duration 5s -q >load.txt || [ $? = 6 ]; head -20 load.txt`))
	o.expect(0)

	o.configure(o.block("deploy.md", "### Replace a node", "diff"))
	if o.scheme == "https" {
		o.follow("### Turn on TLS", "")
	}
	o.follow("### Replace a node", "")
	o.expect(0)
	if out := o.run(o.local(`paxbench members --cluster-id 7 --targets 127.0.0.1:7001`)); !strings.Contains(out, "node 4 ") ||
		strings.Contains(out, "node 2 ") {
		o.t.Fatal("node 4 has not replaced node 2")
	}
	saved = acknowledged()
	o.audit(saved)

	o.follow("### Back up and restore", "")
	o.run(o.local(`paxbench kv put colour red --cluster-id 7 --targets 127.0.0.1:7001`))
	o.run(`docker compose -f deploy/compose.yaml logs >logs.txt; ! grep -E 'unreachable.*n[56]:7001' logs.txt`)
	o.configure("") // the recipe asks for the original IDs
	for range 2 {
		o.run(o.block("backup.md", "### With Compose", "sh"))
		o.expect(0)
	}
	acknowledged()
	o.audit(saved)
	o.run(o.local(`paxbench kv get colour --cluster-id 7 --targets 127.0.0.1:7001 | grep green`))
	return saved
}
