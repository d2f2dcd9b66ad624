//go:build vm && linux

package vm

import (
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// program is the path of this tree's paxbench command.
var program string

func TestMain(m *testing.M) {
	port := flag.String("agent", "", "be the guest's agent on this serial port, and run no tests")
	flag.Parse()
	if *port != "" {
		log.Fatal(serveAgent(*port))
	}
	testutil.MainWithBinary(m, &program)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// guestConfig describes a guest.
type guestConfig struct {
	programs string // from programImage
	systemd  bool
	disks    []*disk // /dev/vdb and the following ones
}

// A guest is a running virtual machine. Changes to its root file system end with it.
type guest struct {
	t     *testing.T
	qemu  *child.Process
	agent *rpc.Client
}

// boot starts a guest and waits for its agent. If the test fails, it logs the guest's console.
func boot(t *testing.T, c guestConfig) *guest {
	t.Helper()
	kernel, root := systemImage(t)
	console := filepath.Join(t.TempDir(), "console")
	mode := "bare"
	if c.systemd {
		mode = "systemd"
	}
	// The kernel's checks of its timers and its ciphers only cost time on an emulated CPU.
	commandLine := "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 " +
		"mitigations=off no_timer_check tsc=reliable cryptomgr.notests PATH=/usr/local/bin:/usr/sbin:/usr/bin " +
		`init=/bin/sh -- -ec "mount -t devtmpfs dev /dev; modprobe virtio_blk; ` +
		`mount -rt ext4 /dev/vda /usr/local/bin; exec /usr/local/bin/init ` + mode + `"`
	// In QEMU 7.2, CMPXCHG16B can load EFLAGS with an operand of the previous instruction. The kernel's allocator uses it,
	// and then crashes after an interrupt at the wrong moment, so the CPU does not offer it.
	const cpu = "Nehalem,+rdrand,-cx16"
	cmd := exec.Command("qemu-system-x86_64", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot",
		"-accel", "tcg", "-cpu", cpu, "-smp", "1", "-m", "2G", "-icount", "shift=0", "-rtc", "clock=vm",
		"-kernel", kernel, "-append", commandLine,
		"-serial", "file:"+console, "-chardev", "stdio,id=agent,signal=off", "-serial", "chardev:agent",
		"-drive", "if=none,id=root,format=raw,snapshot=on,file="+root, "-device", "nvme,drive=root,serial=root",
		"-drive", "if=none,id=programs,format=raw,readonly=on,file="+c.programs, "-device", "virtio-blk,drive=programs")
	for i, d := range c.disks {
		cmd.Args = append(cmd.Args,
			"-drive", fmt.Sprintf("if=none,id=disk%d,format=raw,file=nbd:%s", i, d.attach(t)),
			"-device", fmt.Sprintf("virtio-blk,drive=disk%d,logical_block_size=%d,physical_block_size=%[2]d", i, d.sectorSize))
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	qemu, err := child.StartPiped(cmd, child.Tree)
	check(t, err)
	g := &guest{t: t, qemu: qemu}
	t.Cleanup(func() {
		g.kill()
		qemu.Out().Close()
		if t.Failed() {
			text, _ := os.ReadFile(console)
			t.Logf("the guest's console:\n%s%s", text, &stderr)
		}
	})
	if _, err := io.ReadFull(qemu.Out(), make([]byte, len(greeting))); err != nil {
		t.Fatalf("the guest ended before its agent started: %v", err)
	}
	g.agent = rpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{qemu.Out(), qemu.In()})
	return g
}

// kill ends the guest without a shutdown.
func (g *guest) kill() {
	g.qemu.Signal(syscall.SIGKILL)
	g.qemu.Wait()
}

// call calls a method of Agent, and fails the test if that fails.
func call[Reply any](g *guest, method string, request any) Reply {
	g.t.Helper()
	var reply Reply
	if err := g.agent.Call("Agent."+method, request, &reply); err != nil {
		g.t.Fatalf("%s in the guest: %v", method, err)
	}
	return reply
}

// try runs a shell script in the guest as root.
func (g *guest) try(script string) Outcome {
	g.t.Helper()
	return call[Outcome](g, "Shell", script)
}

// run is like try, but returns the output, and fails the test if the script fails.
func (g *guest) run(script string) string {
	g.t.Helper()
	o := g.try(script)
	if o.Code != 0 {
		g.t.Fatalf("%s\nexited with %d:\n%s", script, o.Code, o.Output)
	}
	return o.Output
}

// put returns nil if the write was acknowledged. Any goroutine may call it.
func (g *guest) put(w Write) error {
	var status int
	if err := g.agent.Call("Agent.Put", w, &status); err != nil {
		return err
	}
	if status != http.StatusOK {
		return fmt.Errorf("PUT %s: status %d", w.Key, status)
	}
	return nil
}

// in returns the same guest for a subtest.
func (g *guest) in(t *testing.T) *guest { return &guest{t: t, qemu: g.qemu, agent: g.agent} }
