//go:build !portable

package host

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/child"
)

// These requests are missing from package unix. The direction bits of a request differ between architectures, so they
// are taken from requests that it has.
const (
	iocRead  = unix.FS_IOC_GETFLAGS & 0xe0000000
	iocWrite = unix.FS_IOC_SETFLAGS & 0xe0000000

	ioctlFreeze   = iocRead | iocWrite | 4<<16 | 'X'<<8 | 119 // FIFREEZE
	ioctlThaw     = iocRead | iocWrite | 4<<16 | 'X'<<8 | 120 // FITHAW
	ioctlShutdown = iocRead | 4<<16 | 'X'<<8 | 125            // EXT4_IOC_SHUTDOWN
	noLogFlush    = 2                                         // EXT4_GOING_FLAGS_NOLOGFLUSH
)

// volumeMax bounds the size of a volume, and with it the time that mkfs takes.
const volumeMax = 256 << 30

// volume is an ext4 file system on a loop device.
//
// The kernel removes all of it when the agent and its children are gone: the mount is in the agent's own mount
// namespace, the device detaches on its last close, and the image has no name. Only a frozen file system would stay,
// so a guard thaws it.
type volume struct {
	dir    string // the mount point
	device *os.File

	mu sync.Mutex
	// root is the root directory of the mount, or nil if there is none. Every fault acts on this descriptor, never on
	// a path, so it cannot hit another file system.
	root   *os.File
	guard  *child.Guard // set whenever root is
	off    bool         // the file system was shut down
	ending bool         // the run is over, so a late freeze must not block its cleanup
}

func newVolume(dir string, size int64) (*volume, error) {
	if _, err := findTool("fsfreeze"); err != nil {
		return nil, err
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		return nil, errors.Join(err, fmt.Errorf("%s is not an empty directory", dir))
	}
	device, err := attachImage(dir, min(size, volumeMax)&^(1<<20-1))
	if err != nil {
		return nil, err
	}
	v := &volume{dir: dir, device: device}
	// The image reads as zeros, so neither mkfs nor the kernel (see noinit_itable) has to write any.
	err = runTool("", "mkfs.ext4", "-q", "-F", "-b", "4096", "-i", "65536", "-m", "0",
		"-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", device.Name())
	if err == nil {
		err = v.mount()
	}
	if err == nil {
		err = errors.Join(os.Mkdir(filepath.Join(dir, volumeData), 0o700), unix.Syncfs(int(v.root.Fd())))
	}
	if err != nil {
		return nil, errors.Join(err, v.close(false))
	}
	return v, nil
}

// attachImage returns a loop device that is backed by a sparse, unlinked file in dir.
func attachImage(dir string, size int64) (*os.File, error) {
	image, err := os.CreateTemp(dir, "image")
	if err != nil {
		return nil, err
	}
	defer image.Close()
	if err := errors.Join(os.Remove(image.Name()), image.Truncate(size)); err != nil {
		return nil, err
	}
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, loopError(err)
	}
	defer control.Close()
	// Direct I/O avoids caching every page twice. The kernel ignores the flag if the image does not support it.
	config := unix.LoopConfig{Fd: uint32(image.Fd())}
	config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO
	for tries := 0; ; tries++ {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, loopError(fmt.Errorf("find a free loop device: %w", err))
		}
		device, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", n), os.O_RDWR, 0)
		if err == nil {
			if err = unix.IoctlLoopConfigure(int(device.Fd()), &config); err == nil {
				return device, nil
			}
			device.Close()
		}
		// Another process may have taken the device first, or may still be releasing it.
		if !errors.Is(err, unix.EBUSY) && !errors.Is(err, unix.ENXIO) || tries == 1000 {
			return nil, loopError(fmt.Errorf("attach /dev/loop%d: %w", n, err))
		}
		time.Sleep(time.Millisecond)
	}
}

// loopError adds the cause and the remedy to a failure to get a loop device.
func loopError(err error) error {
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOTTY) {
		return fmt.Errorf("%w; disk faults need Linux 5.8 or later", err)
	}
	// A container has only the device files that existed when it started, even if it is privileged.
	return fmt.Errorf("%w; disk faults need a loop device, and none is available here: run 'modprobe loop', and start "+
		"a container with --privileged -v /dev:/dev", err)
}

func (v *volume) mount() error {
	if err := unix.Mount(v.device.Name(), v.dir, "ext4", unix.MS_NOATIME, "noinit_itable"); err != nil {
		return fmt.Errorf("mount %s on %s: %w", v.device.Name(), v.dir, err)
	}
	root, err := os.Open(v.dir)
	if err != nil {
		return err
	}
	var mounted, device unix.Stat_t
	err = errors.Join(unix.Fstat(int(root.Fd()), &mounted), unix.Fstat(int(v.device.Fd()), &device))
	if err == nil && mounted.Dev != device.Rdev {
		err = fmt.Errorf("%s is not the file system that was just mounted there", v.dir)
	}
	if err == nil {
		v.guard, err = child.StartGuard("fsfreeze -u /proc/self/fd/3", root)
	}
	if err != nil {
		return errors.Join(err, root.Close())
	}
	v.root, v.off = root, false
	return nil
}

func (v *volume) unmount() error {
	if v.root == nil {
		return nil
	}
	v.guard.Fire()
	v.root.Close()
	v.root = nil
	// The kernel may release the files of a process shortly after its exit.
	err := unix.Unmount(v.dir, unix.UMOUNT_NOFOLLOW)
	for begin := time.Now(); err == unix.EBUSY && time.Since(begin) < 5*time.Second; {
		time.Sleep(2 * time.Millisecond)
		err = unix.Unmount(v.dir, unix.UMOUNT_NOFOLLOW)
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", v.dir, err)
	}
	return nil
}

// ioctl sends a request to the file system. harmless is the error which means that there was nothing to do.
func (v *volume) ioctl(what string, request uint, arg int, harmless error) error {
	if v.root == nil {
		return fmt.Errorf("%s %s: it is not mounted", what, v.dir)
	}
	if err := unix.IoctlSetPointerInt(int(v.root.Fd()), request, arg); err != nil && err != harmless {
		return fmt.Errorf("%s %s: %w", what, v.dir, err)
	}
	return nil
}

func (v *volume) powerOff() error {
	v.mu.Lock()
	v.off = true
	err := v.ioctl("shut down", ioctlShutdown, noLogFlush, nil)
	v.mu.Unlock()
	return errors.Join(err, v.thaw())
}

func (v *volume) remount() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.root == nil {
		return fmt.Errorf("remount %s: it is not mounted", v.dir)
	}
	if err := v.unmount(); err != nil {
		return err
	}
	return v.mount()
}

func (v *volume) freeze() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.ending {
		return fmt.Errorf("freeze %s: the run is over", v.dir)
	}
	return v.ioctl("freeze", ioctlFreeze, 0, unix.EBUSY)
}

// release thaws the volume for good.
func (v *volume) release() error {
	v.mu.Lock()
	v.ending = true
	v.mu.Unlock()
	return v.thaw()
}

func (v *volume) thaw() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.root == nil {
		return nil
	}
	return v.ioctl("thaw", ioctlThaw, 0, unix.EINVAL)
}

// close removes the volume. If keepData is true, it leaves a copy of the node's files at the mount point.
func (v *volume) close(keepData bool) (err error) {
	defer v.device.Close()
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.root == nil {
		return nil
	}
	full := v.checkFull()
	if !keepData {
		// Shutting down saves writing out dirty pages that nothing will read.
		return errors.Join(full, v.ioctl("shut down", ioctlShutdown, noLogFlush, nil), v.unmount())
	}
	if v.off {
		if err = v.unmount(); err == nil {
			err = v.mount()
		}
	}
	kept := v.dir + ".kept"
	if err == nil {
		err = runTool("", "cp", "-a", "--", filepath.Join(v.dir, volumeData), kept)
	}
	if err = errors.Join(err, v.unmount()); err == nil {
		err = unix.Rename(kept, v.dir) // unlike os.Rename, it replaces an empty directory
	}
	return errors.Join(full, err)
}

// checkFull explains the errors that a node gets when its volume, or the disk beneath it, has no space left.
func (v *volume) checkFull() error {
	const low = 32 << 20
	var inner, outer unix.Statfs_t
	if unix.Fstatfs(int(v.root.Fd()), &inner) != nil || unix.Statfs(filepath.Dir(v.dir), &outer) != nil ||
		inner.Bavail*uint64(inner.Frsize) > low && outer.Bavail*uint64(outer.Frsize) > low {
		return nil
	}
	return fmt.Errorf("the volume at %s ran out of space: it has %d MiB, its share of the disk's free space at the "+
		"start; free some space, or choose another directory", v.dir, inner.Blocks*uint64(inner.Frsize)>>20)
}
