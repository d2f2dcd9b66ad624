//go:build !portable

package host

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/child"
)

// SlowDisk controls one supervisor, which serves any number of processes. It is safe for concurrent use.
type SlowDisk struct {
	supervisor *child.Process

	mu    sync.Mutex
	conn  *net.UnixConn
	delay time.Duration
}

// OpenSlowDisk starts a supervisor that delays nothing yet. It fails if the kernel refuses the filter.
func OpenSlowDisk() (*SlowDisk, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "supervisor"), os.NewFile(uintptr(pair[1]), "parent")
	defer ours.Close()
	cmd := exec.Command(child.SelfBinary)
	cmd.Args = []string{supervisorName}
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GODEBUG=asyncpreemptoff=1")
	cmd.Stdin = theirs
	cmd.Stderr = os.Stderr
	supervisor, err := child.Start(cmd, child.Single)
	theirs.Close()
	if err != nil {
		return nil, err
	}
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, err // the supervisor exits when ours is closed
	}
	d := &SlowDisk{supervisor: supervisor, conn: conn.(*net.UnixConn)}
	probed := make(chan error)
	go func() {
		runtime.LockOSThread()
		probed <- d.Attach()
	}()
	if err := <-probed; err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// Attach delays the syncs of the calling thread, and of the processes that it starts. This cannot be undone, so the
// goroutine must stay locked to its thread until it ends.
func (d *SlowDisk) Attach() error {
	listener, err := installFilter()
	if err != nil {
		return err
	}
	defer unix.Close(listener)
	d.mu.Lock()
	defer d.mu.Unlock()
	_, err = d.request(unix.UnixRights(listener))
	return err
}

// SetDelay sets the time that is added to each later sync, and returns the counts since OpenSlowDisk.
func (d *SlowDisk) SetDelay(delay time.Duration) (SyncCounts, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = delay
	return d.request(nil)
}

// request sends the delay, and a listener unless rights is nil. The caller holds d.mu.
func (d *SlowDisk) request(rights []byte) (c SyncCounts, err error) {
	_, _, err = d.conn.WriteMsgUnix(binary.NativeEndian.AppendUint64(nil, uint64(d.delay)), rights, nil)
	if err == nil {
		err = binary.Read(d.conn, binary.NativeEndian, &c)
	}
	if err != nil {
		return c, fmt.Errorf("the process that delays the syncs has exited: %w", err)
	}
	return c, nil
}

// Close ends the supervisor. The syncs of a process that is still attached then fail with ENOSYS.
func (d *SlowDisk) Close() {
	d.conn.Close()
	_ = d.supervisor.Signal(unix.SIGKILL)
	<-d.supervisor.Exited()
}
