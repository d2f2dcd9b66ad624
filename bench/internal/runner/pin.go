package runner

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/await"
)

// PinMapped is described at bench.Testbed. etcd's own --memory-mlock is no substitute: it locks the whole database again
// whenever that grows, which slows the writes down.
func (r *Session) PinMapped() (end func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() { result <- r.pinUntil(ctx) }()
	return func() error {
		cancel()
		return <-result
	}
}

func (r *Session) pinUntil(ctx context.Context) error {
	p := pins{files: map[string]os.FileInfo{}}
	defer p.release()
	for await.Sleep(ctx, time.Second) == nil {
		for _, path := range r.mappedFiles() {
			if err := p.extend(path); err != nil {
				return fmt.Errorf("cannot lock %s in memory: %w", path, err)
			}
		}
	}
	return nil
}

// mappedFiles returns the files in the data directories that the nodes on this machine have mapped.
func (r *Session) mappedFiles() (paths []string) {
	local, ok := r.site.Nodes[0].Host.(*host.Local)
	if !ok {
		return nil
	}
	var dirs []string
	for _, place := range r.site.Nodes {
		dir, _ := filepath.Abs(place.Dir)
		if dir, err := filepath.EvalSymlinks(dir); err == nil {
			dirs = append(dirs, dir+"/")
		}
	}
	for _, node := range local.Nodes() {
		p, err := procfs.NewProc(node.PID())
		if err != nil {
			continue // it has just exited
		}
		mappings, _ := p.ProcMaps()
		for _, m := range mappings {
			if slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(m.Pathname, dir) }) {
				paths = append(paths, m.Pathname)
			}
		}
	}
	return paths
}

// pins holds locked mappings of files.
type pins struct {
	files    map[string]os.FileInfo // each file as it was when it was last locked
	mappings [][]byte
}

// extend locks the pages that the file has gained since the last call.
func (p *pins) extend(path string) error {
	f, err := os.Open(path)
	if os.IsNotExist(err) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	partial := int64(os.Getpagesize() - 1)
	from, to := int64(0), info.Size()&^partial
	if was := p.files[path]; os.SameFile(was, info) { // a snapshot may have replaced the file
		from = was.Size() &^ partial
	}
	if to <= from {
		return nil
	}
	mapping, err := unix.Mmap(int(f.Fd()), from, int(to-from), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	p.files[path] = info
	p.mappings = append(p.mappings, mapping)
	// Reading ahead would cache the unwritten end of the file in large pages, which make small writes expensive.
	if err := unix.Madvise(mapping, unix.MADV_RANDOM); err != nil {
		return err
	}
	return unix.Mlock(mapping)
}

func (p *pins) release() {
	for _, mapping := range p.mappings {
		_ = unix.Munmap(mapping) // it fails only for an invalid mapping
	}
}
