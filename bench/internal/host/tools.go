package host

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"

	"github.com/paxbench/paxbench/internal/child"
)

// RemoveIfKilled removes dir and its contents if this process ends before it calls dismiss. It then also removes
// parent, if that is empty. parent may be "".
func RemoveIfKilled(dir, parent string) (dismiss func(), err error) {
	g, err := child.StartGuard(removeScript(quote(dir)) + "; rmdir -- " + quote(parent))
	if err != nil {
		return nil, err
	}
	return g.Dismiss, nil
}

// quote makes s one word for the shell.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// removeScript returns shell code that removes the given words. It retries, because dying processes may add files.
func removeScript(words string) string {
	return "for _ in 1 2 3 4 5; do rm -rf -- " + words + " 2>/dev/null && break; sleep 1; done"
}

// packages names the package that has each tool.
var packages = map[string]string{
	"ip": "iproute2", "nft": "nftables", "mkfs.ext4": "e2fsprogs", "fsfreeze": "util-linux", "cp": "coreutils",
}

func findTool(name string) (string, error) {
	path, err := exec.LookPath(name)
	for i := 0; err != nil && i < len(child.SystemDirs); i++ {
		path, err = exec.LookPath(child.SystemDirs[i] + "/" + name)
	}
	if err != nil {
		return "", fmt.Errorf("the program %s is missing; install the package %s", name, packages[name])
	}
	return path, nil
}

// runTool runs a system tool with the given input. Its error includes the tool's output.
func runTool(input, name string, args ...string) error {
	path, err := findTool(name)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	cmd := exec.Command(path, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &out
	p, err := child.Start(cmd, child.Single)
	if err != nil {
		return err
	}
	if err := p.Wait(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out.Bytes()))
	}
	return nil
}
