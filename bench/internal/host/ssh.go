package host

import (
	"bufio"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/internal/child"
)

// defaultHostDir is on a disk on most systems, unlike /tmp.
const defaultHostDir = "/var/tmp"

// keepFile, if it exists in the run's directory, tells the shell to leave the nodes' files.
const keepFile = ".keep"

// openSSH connects to the hosts of the plan.
func (s *Site) openSSH(ctx context.Context) error {
	p := s.plan
	for i := range p.Nodes {
		r, err := s.destination(p.Hosts[i%len(p.Hosts)])
		if err != nil {
			return err
		}
		r.nodes = append(r.nodes, i+1)
	}
	for _, entry := range p.LoadHosts {
		r, err := s.destination(entry)
		if err != nil {
			return err
		}
		r.load = true
	}
	for _, r := range s.nodeHosts() {
		if p.Filter && len(r.nodes) > 1 {
			return fmt.Errorf("network faults need a host for each node, but nodes %d and %d share %s; list %d hosts",
				r.nodes[0], r.nodes[1], r.name, p.Nodes)
		} else if p.Filter && r.load {
			return fmt.Errorf("network faults would cut off the load on %s along with node %d; generate the load on "+
				"a host without a node", r.name, r.nodes[0])
		}
	}
	err := each(s.hosts, func(_ int, r *remote) error {
		if err := s.login(ctx, r); err != nil {
			return fmt.Errorf("host %s: %w", r.name, err)
		}
		return nil
	})
	if len(p.LoadHosts) == 0 {
		s.addSelf()
	}
	return err
}

// destination returns the host for an entry of the form DESTINATION or DESTINATION=IP, and adds it if it is new.
func (s *Site) destination(entry string) (*remote, error) {
	name, address, hasAddress := strings.Cut(entry, "=")
	if name == "" || name[0] == '-' || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' }) {
		return nil, fmt.Errorf("%q is not an ssh destination; write HOST, USER@HOST or HOST=IP", entry)
	}
	i := slices.IndexFunc(s.hosts, func(r *remote) bool { return r.name == name })
	if i < 0 {
		i = len(s.hosts)
		s.add(name)
	}
	r := s.hosts[i]
	if hasAddress {
		ip, err := netip.ParseAddr(address)
		if err != nil || ip.IsUnspecified() || ip.Zone() != "" {
			return nil, fmt.Errorf("host %s: %q is not an IP address that other hosts can dial", name, address)
		} else if r.ip.IsValid() && r.ip != ip.Unmap() {
			return nil, fmt.Errorf("host %s is listed with two addresses, %s and %s", name, r.ip, ip)
		}
		r.ip = ip.Unmap()
	}
	return r, nil
}

// shell is a POSIX shell on a host. It reads commands from the ssh connection, so the user's login shell never parses
// them. It stays as the agent's parent, and removes the run's directory when it exits.
type shell struct {
	host *remote
	out  *bufio.Reader
}

// answer starts the line with which the shell ends each command.
const answer = "paxbench-shell"

// say returns a command that answers with the given shell words.
func say(words string) string { return `echo; echo ` + answer + ` ` + words }

// ask sends one line, which must answer with say. The shell must have read all of it before anything else is sent,
// because it may read ahead.
func (sh shell) ask(ctx context.Context, line string) ([]string, error) {
	_, _ = io.WriteString(sh.host.carrier.In(), line+"\n") // if this fails, expect finds out why
	return sh.host.expect(ctx, sh.out, answer)
}

// login starts an agent on a host.
func (s *Site) login(ctx context.Context, r *remote) error {
	sh, err := s.startSSH(r)
	if err != nil {
		return err
	}
	words, err := sh.ask(ctx, say(`$(uname -sm) $(id -u) $SSH_CONNECTION`))
	if ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil || len(words) < 3 {
		return fmt.Errorf("cannot log in: %w; 'ssh %s true' must work without asking anything",
			cmp.Or(err, errors.New("uname or id is missing")), r.name)
	}
	if words[0] != "Linux" {
		return fmt.Errorf("it runs %s, and hosts must run Linux", words[0])
	}
	r.machine = words[1]
	if err := checkMachine(s.plan.Binary, r.machine); errors.Is(err, errNotELF) {
		return fmt.Errorf("%w, so the host cannot run it; start the run on a Linux machine", err)
	} else if err != nil {
		return err
	}
	if !r.ip.IsValid() && len(words) == 7 { // SSH_CONNECTION: client address and port, server address and port
		ip, _ := netip.ParseAddr(words[5])
		r.ip = ip.Unmap()
	}
	if len(r.nodes) > 0 && (!r.ip.IsValid() || r.ip.Zone() != "") {
		return fmt.Errorf("ssh does not tell which address other hosts can dial; write %s=IP", r.name)
	}
	volumes := s.plan.Volumes && len(r.nodes) > 0
	if words[2] != "0" && (volumes || s.plan.Filter && len(r.nodes) > 0) {
		if _, err := sh.ask(ctx, `exec sudo -n env "PATH=$PATH" "HOME=$HOME" sh -c `+quote(say("")+"; exec sh")); err != nil {
			return fmt.Errorf("network and disk faults need root (%w); log in as root, or allow sudo without a password", err)
		}
	}
	if err := sh.upload(ctx, s.plan.Binary, cmp.Or(s.plan.HostDir, defaultHostDir)); err != nil {
		return err
	}
	start := `"$d/` + installDir + `/paxbench" ` + AgentCommand + `; exit`
	if volumes {
		const unshare = `unshare --mount --propagation private `
		if _, err := sh.ask(ctx, unshare+`true || exit; `+say("")); err != nil {
			return fmt.Errorf("disk faults need a mount namespace (%w); install util-linux, and allow CAP_SYS_ADMIN", err)
		}
		start = unshare + start
	}
	_, _ = io.WriteString(r.carrier.In(), start+"\n")
	if err := r.connect(ctx, sh.out, s.lose); err != nil {
		return fmt.Errorf("the copy of %s does not start: %w; if a library is missing, build it with CGO_ENABLED=0",
			identify(s.plan.Binary), err)
	}
	return nil
}

// sshSwitches matches the leading options of an argument of ssh that take no value.
var sshSwitches = regexp.MustCompile(`^-[46AaCfGgKkMNnqsTtVvXxYy]+`)

// sshArgs returns the command that starts a shell on a host. The run has a connection of its own. A shared one would
// end the user's other sessions with the run, or the run with them, and port forwardings belong to those sessions.
func sshArgs(command []string, host string) []string {
	args, seen := slices.Clone(command), false
	if len(args) == 0 {
		args = []string{"ssh"}
	}
	for i, arg := range args {
		if seen = seen || filepath.Base(arg) == "ssh"; seen { // no option overrides -M, so it becomes the harmless -T
			args[i] = sshSwitches.ReplaceAllStringFunc(arg, strings.NewReplacer("M", "T").Replace)
		}
	}
	if filepath.Base(args[0]) == "ssh" { // the first value of an option wins, but a wrapper may not take options here
		args = slices.Insert(args, 1, "-o", "ControlMaster=no")
	}
	return append(args, "-T", "-o", "BatchMode=yes", "-o", "ControlMaster=no", "-o", "ControlPath=none",
		"-o", "ClearAllForwardings=yes", host, "sh")
}

func (s *Site) startSSH(r *remote) (shell, error) {
	args := sshArgs(s.plan.SSH, r.name)
	cmd := exec.Command(args[0], args[1:]...)
	r.messages = &messages{to: os.Stderr}
	cmd.Stderr = r.messages
	cmd.WaitDelay = 100 * time.Millisecond // the ssh for a jump host may keep standard error open
	// Without a terminal, even the ssh for a jump host, which ignores BatchMode, fails instead of prompting.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	p, err := child.StartPiped(cmd, child.Single) // a jump host's ControlMaster may outlive it
	if err != nil {
		return shell{}, fmt.Errorf("%w; install OpenSSH's client, or name another ssh program", err)
	}
	r.carrier = p
	return shell{r, bufio.NewReader(p.Out())}, nil
}

// upload creates the run's directory under base, as $d, and copies the agent's program into it.
func (sh shell) upload(ctx context.Context, binary, base string) error {
	r := sh.host
	f, err := os.Open(binary)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	const remedy = "choose another directory with --host-dir"
	where := quote(base)
	if base == "~" || strings.HasPrefix(base, "~/") {
		where = `"$HOME"` + quote(base[1:])
	}
	cleanup := `if [ -e "$d/` + keepFile + `" ]; then rm -rf "$d/` + keepFile + `" "$d/` + installDir + `"; else ` +
		removeScript(`"$d"`) + `; fi`
	// Another user could replace the run's programs in such a directory, and they may run as root.
	const private = `{ [ -z "$(find . -prune -perm -002 ! -perm -1000)" ] || ` +
		`! echo 'everyone may write to it, and it has no sticky bit' >&2; }`
	// The path is answered in hexadecimal, because it may contain spaces.
	words, err := sh.ask(ctx, `CDPATH= cd -- `+where+` && `+private+` && d=$(mktemp -d "$PWD/paxbench-XXXXXXXX") || exit; `+
		`trap `+quote(cleanup)+` EXIT; trap exit HUP INT PIPE TERM; cd "$d" && mkdir `+installDir+` || exit; `+
		say(`$(df -Pk "$d" | { read -r _; read -r _ _ _ free _; echo "${free:-0}"; }) $(printf %s "$d" | od -An -v -tx1)`))
	if err != nil {
		return fmt.Errorf("cannot create a directory in %s: %w; %s", base, err, remedy)
	}
	dir, err := hex.DecodeString(strings.Join(words[1:], ""))
	if err != nil || len(dir) == 0 {
		return errors.New("the program od is missing; install the package coreutils")
	}
	r.dir = filepath.Clean(string(dir))
	if free, err := strconv.ParseInt(words[0], 10, 64); err == nil && free<<10 < 2*info.Size() {
		return fmt.Errorf("%s has only %d MiB free; free some space, or %s", base, free>>10, remedy)
	}
	// If head fails, the shell must exit rather than read the rest of the program as commands.
	target := `"$d/` + installDir + `/paxbench"`
	_, err = sh.ask(ctx, fmt.Sprintf(`{ %s; head -c %d >%s && chmod 700 %[3]s || exit; %[4]s; }`,
		say(""), info.Size(), target, say(`$(test -x `+target+` || echo noexec)`)))
	if err == nil {
		sh.send(ctx, f, info.Size())
		words, err = r.expect(ctx, sh.out, answer)
	}
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w", identify(binary), base, err)
	} else if len(words) > 0 {
		return fmt.Errorf("%s is mounted with noexec; %s", base, remedy)
	}
	r.binary = filepath.Join(r.dir, installDir, "paxbench")
	r.installed[identify(binary)] = r.binary
	return nil
}

// send writes size bytes to the shell's input. If that fails or stalls, it ends the connection.
func (sh shell) send(ctx context.Context, src io.Reader, size int64) {
	end := func() { _ = sh.host.carrier.Signal(syscall.SIGKILL) }
	defer context.AfterFunc(ctx, end)()
	stalled := time.AfterFunc(startLimit, end)
	defer stalled.Stop()
	for size > 0 {
		n, err := io.CopyN(sh.host.carrier.In(), src, min(size, 256<<10))
		if err != nil {
			sh.host.carrier.In().Close()
			return
		}
		size -= n
		stalled.Reset(startLimit)
	}
}
