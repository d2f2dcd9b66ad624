package headroom

import (
	"os"
	"syscall"
)

// Volumes holds the disks of a node's directories, which may be mounted separately.
type Volumes struct {
	Space func(dir string) (free, size int64, err error)
	disks map[uint64]*Disk // by device
}

// Of returns the disk that holds dir, so that the caller can add what is on it. Its Size is 0 if it cannot be measured.
func (v *Volumes) Of(dir string) *Disk {
	info, err := os.Stat(dir)
	if err != nil {
		return &Disk{}
	}
	device := uint64(info.Sys().(*syscall.Stat_t).Dev)
	if d := v.disks[device]; d != nil {
		return d
	}
	free, size, err := v.Space(dir)
	if err != nil || size == 0 {
		return &Disk{}
	}
	if v.disks == nil {
		v.disks = map[uint64]*Disk{}
	}
	v.disks[device] = &Disk{Size: size, Free: free}
	return v.disks[device]
}

// Fullest returns the disk with the least Margin. ok is false if none was measured.
func (v *Volumes) Fullest() (fullest Disk, ok bool) {
	for _, d := range v.disks {
		if !ok || d.Margin() < fullest.Margin() {
			fullest = *d
			ok = true
		}
	}
	return fullest, ok
}
