package storage

import (
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestRealFilesAreSynced covers what the simulator replaces: the operating system's files, and the code that connects a
// node to them. No other test would notice a missing fsync there, because the page cache outlives a process. So the
// kernel reports each sync, and the test compares the data directory with what those syncs have covered.
func TestRealFilesAreSynced(t *testing.T) {
	if os.Getenv("TEST_WATCH_SYNCS") == "" { // a process cannot stop the reports, so use a new one
		t.Parallel()
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), "TEST_WATCH_SYNCS=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		} else if strings.Contains(string(out), "--- SKIP") {
			t.Skipf("%s", out)
		}
		return
	}
	synced := watchSyncs(t)
	for name, machine := range map[string]func(wire.GroupID) engine.StateMachine{
		"memory": fake.NewTally,
		"store":  func(g wire.GroupID) engine.StateMachine { return &namesStore{StateMachine: fake.NewTally(g)} },
	} {
		open := func(t *testing.T, dir string, bootstrap bool, members map[wire.NodeID]string) *engine.Node {
			n, err := engine.Open(engine.Config{Node: 1, Cluster: 7, Members: members, Listener: testcluster.Listen(t),
				Dir:       dir,
				Bootstrap: bootstrap, NewStateMachine: machine, SegmentBytes: 1 << 20, Logger: testcluster.Logger(t)})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { n.Close() })
			return n
		}
		// This node reaches no peer at first, so it writes nothing after Open that could make up for a missing sync. Once
		// it has a connection, it saves its start count, which must be durable before the peer sees it.
		t.Run(name+"/start", func(t *testing.T) {
			root := t.TempDir()
			dir := filepath.Join(root, "new", "data")
			second := newClosedPort(t)
			members := map[wire.NodeID]string{1: "127.0.0.1:0", 2: second.addr, 3: newClosedPort(t).addr}
			for _, bootstrap := range []bool{true, false} {
				n := open(t, dir, bootstrap, members)
				if lost := synced.lost(root); lost != nil {
					t.Errorf("bootstrap %v: a power loss could take %q", bootstrap, lost)
				}
				if !bootstrap {
					second.awaitHandshake(t)
					if lost := synced.lost(root); lost != nil {
						t.Errorf("after the handshake, a power loss could take %q", lost)
					}
				}
				n.Close()
				// The process may as well have been killed between a rename and its sync.
				for _, sub := range []string{".", "wal", "snap", "state/1"} {
					synced.forget(filepath.Join(dir, sub))
				}
				os.WriteFile(filepath.Join(dir, "snap", "renamed"), nil, 0o600)
			}
		})
		t.Run(name+"/run", func(t *testing.T) {
			dir := t.TempDir()
			settle := func() {
				t.Helper()
				var lost []string
				defer func() { t.Logf("not durable: %q", lost) }()
				testcluster.Eventually(t, "all files are durable", func() bool { lost = synced.lost(dir); return lost == nil })
			}
			for _, bootstrap := range []bool{true, false} { // the second start restores the snapshot
				n := open(t, dir, bootstrap, map[wire.NodeID]string{1: "127.0.0.1:0"})
				if _, err := n.Group(1).Do(t.Context(), []byte("a")); err != nil {
					t.Fatal(err)
				}
				settle()
				if _, err := n.Group(1).Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
				settle()
				n.Close()
			}
		})
	}
}

// closedPort is a port that refuses connections. Its socket is bound, so no other test can take the port.
type closedPort struct {
	socket *os.File
	addr   string
}

func newClosedPort(t *testing.T) closedPort {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	socket := os.NewFile(uintptr(fd), "socket")
	t.Cleanup(func() { socket.Close() })
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	bound, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return closedPort{socket, fmt.Sprint("127.0.0.1:", bound.(*unix.SockaddrInet4).Port)}
}

// awaitHandshake opens the port, and returns once a node has begun to send its identity. It sends no answer.
func (p closedPort) awaitHandshake(t *testing.T) {
	if err := unix.Listen(int(p.socket.Fd()), 8); err != nil {
		t.Fatal(err)
	}
	ln, err := net.FileListener(p.socket)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	deadline := time.Now().Add(time.Minute)
	ln.(*net.TCPListener).SetDeadline(deadline)
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(deadline)
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

// namesStore is a DiskStateMachine that creates empty files and leaves it to the engine to sync their names. It keeps
// no commit, so every start rebuilds it.
type namesStore struct {
	engine.StateMachine
	dir string
}

func (s *namesStore) Open(dir string) (string, error) {
	s.dir = dir
	return "", os.WriteFile(filepath.Join(dir, "opened"), nil, 0o600)
}

func (s *namesStore) Restore(src io.Reader) error {
	if err := os.WriteFile(filepath.Join(s.dir, "restored"), nil, 0o600); err != nil {
		return err
	}
	return s.StateMachine.Restore(src)
}

func (*namesStore) Commit(mark string) (string, error) { return mark, nil }
func (*namesStore) Close() error                       { return nil }

// syncedFiles holds, by inode, the facts that each file's last sync has made durable.
type syncedFiles struct {
	mu    sync.Mutex
	facts map[uint64]map[string]bool
}

// disposable matches the names of the files that a node can start without.
var disposable = regexp.MustCompile(`\.tmp$|^(lock|home|log-length|spare-.*)$`)

func inode(path string) uint64 {
	var st unix.Stat_t
	_ = unix.Stat(path, &st) // 0 for a file that was just removed
	return st.Ino
}

// factsOf returns the entries of a directory, or the checksum of a file that is not empty.
func factsOf(path string) map[string]bool {
	facts := map[string]bool{}
	entries, _ := os.ReadDir(path)
	for _, e := range entries {
		if !disposable.MatchString(e.Name()) {
			facts[fmt.Sprint("entry ", e.Name(), " ", inode(path+"/"+e.Name()))] = true
		}
	}
	if p, _ := os.ReadFile(path); len(p) > 0 {
		facts[fmt.Sprint("content ", crc32.ChecksumIEEE(p))] = true
	}
	return facts
}

// lost returns the facts under root that no sync has covered.
func (s *syncedFiles) lost(root string) (lost []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error {
		for fact := range factsOf(path) {
			if !disposable.MatchString(filepath.Base(path)) && !s.facts[inode(path)][fact] {
				lost = append(lost, path+": "+fact)
			}
		}
		return nil
	})
	return lost
}

func (s *syncedFiles) forget(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.facts, inode(path))
}

// watchSyncs records every later fsync and fdatasync of this process, just before it runs; see seccomp_unotify(2).
func watchSyncs(t *testing.T) *syncedFiles {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	reports, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_TSYNC|unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		t.Skipf("this kernel cannot report system calls, which needs Linux 5.7: %v", errno)
	}
	ioctl := func(request uintptr, arg unsafe.Pointer) syscall.Errno {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, reports, request, uintptr(arg))
		return errno
	}
	s := &syncedFiles{facts: map[uint64]map[string]bool{}}
	go func() {
		for {
			var call struct { // seccomp_notif
				id   uint64
				_    [3]uint64
				args [6]uint64
			}
			if ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) != 0 {
				continue // interrupted by a signal
			}
			path := fmt.Sprint("/proc/self/fd/", call.args[0])
			s.mu.Lock()
			s.facts[inode(path)] = factsOf(path)
			s.mu.Unlock()
			reply := struct { // seccomp_notif_resp
				id, _    uint64
				_, flags uint32
			}{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			for ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&reply)) == unix.EINTR {
			}
		}
	}()
	return s
}
