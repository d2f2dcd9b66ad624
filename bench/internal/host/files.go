package host

import (
	"archive/tar"
	"bufio"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// This file reads, writes and installs files through an agent.

type fileRequest struct {
	Path string
	Data []byte
	Tail int64
}

var opWrite = define("write", func(a *agent, q fileRequest, _ *stream) (none, error) {
	return none{}, a.local.WriteFile(context.Background(), q.Path, q.Data)
})

func (r *remote) WriteFile(ctx context.Context, path string, data []byte) error {
	return opWrite.do(ctx, r, fileRequest{Path: path, Data: data})
}

var opRead = define("read", func(a *agent, q fileRequest, s *stream) (none, error) {
	f, err := a.local.Open(context.Background(), q.Path, q.Tail)
	if err == nil {
		s.serveFrom(f)
	}
	return none{}, err
})

func (r *remote) Open(ctx context.Context, path string, tail int64) (io.ReadCloser, error) {
	_, s, err := opRead.open(ctx, r, fileRequest{Path: path, Tail: tail})
	if err != nil {
		return nil, err
	}
	return s, nil
}

var opSize = define("size", func(a *agent, dir string, _ *stream) (int64, error) {
	return a.local.Size(context.Background(), dir)
})

func (r *remote) Size(ctx context.Context, dir string) (int64, error) {
	return opSize.call(ctx, r, dir)
}

// fetch copies a file to this machine. A missing file is not an error.
func (r *remote) fetch(ctx context.Context, path, local string) error {
	src, err := r.Open(ctx, path, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer src.Close()
	return createFrom(local, 0o644, src)
}

func createFrom(path string, mode fs.FileMode, src io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, src)
	return errors.Join(err, f.Close())
}

// installDir is the subdirectory of the run's directory that holds the agent and everything installed.
const installDir = "bin"

// opUnpack reads a tar archive from the stream into a directory, and then replies a second time.
var opUnpack = define("unpack", func(_ *agent, dir string, s *stream) (none, error) {
	s.then = func() {
		err := unpack(dir, tar.NewReader(s))
		_, _ = io.Copy(io.Discard, s)
		s.reply(none{}, err)
	}
	return none{}, nil
})

func unpack(dir string, archive *tar.Reader) error {
	for {
		h, err := archive.Next()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
		case h.Typeflag == tar.TypeDir:
			err = os.MkdirAll(filepath.Join(dir, h.Name), 0o700)
		default:
			err = createFrom(filepath.Join(dir, h.Name), h.FileInfo().Mode().Perm(), archive)
		}
		if err != nil {
			return err
		}
	}
}

func (r *remote) Install(ctx context.Context, local string) (string, error) {
	if r.machine == "" {
		if local == SelfBinary && r.binary != SelfBinary {
			return os.Executable() // to the agent, SelfBinary is another program
		}
		return local, nil
	}
	r.installing.Lock()
	defer r.installing.Unlock()
	source := identify(local)
	if path, ok := r.installed[source]; ok {
		return path, nil
	}
	if err := checkMachine(local, r.machine); err != nil && !errors.Is(err, errNotELF) {
		return "", fmt.Errorf("%s: %w", r.title(), err)
	}
	dir, name := filepath.Join(r.dir, installDir, strconv.Itoa(len(r.installed))), filepath.Base(local)
	if local == SelfBinary {
		name = filepath.Base(source)
	}
	_, s, err := opUnpack.open(ctx, r, dir)
	if err != nil {
		return "", err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	buffer := bufio.NewWriterSize(s, 256<<10)
	archive := tar.NewWriter(buffer)
	if err = pack(archive, local, name, nil); err == nil {
		if err = errors.Join(archive.Close(), buffer.Flush(), s.CloseWrite()); err == nil {
			err = s.outcome(nil)
		}
	}
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	} else if err != nil {
		return "", fmt.Errorf("copy %s to %s: %w", local, r.title(), err)
	}
	r.installed[source] = filepath.Join(dir, name)
	return r.installed[source], nil
}

// identify returns the same string for all paths that lead to one file.
func identify(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	return path
}

// pack adds path to the archive under the given name. It follows symbolic links, and skips those within a directory
// that dangle or lead to one of its parents.
func pack(archive *tar.Writer, path, name string, parents []fs.FileInfo) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && parents != nil:
		return nil
	case err != nil:
		return err
	case info.Mode().IsRegular():
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if err = archive.WriteHeader(&tar.Header{Name: name, Size: info.Size(), Mode: int64(info.Mode().Perm())}); err == nil {
			_, err = io.Copy(archive, f)
		}
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is neither a file nor a directory", path)
	case slices.ContainsFunc(parents, func(p fs.FileInfo) bool { return os.SameFile(p, info) }):
		return nil
	}
	entries, err := os.ReadDir(path)
	if err == nil {
		err = archive.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeDir})
	}
	for i := 0; err == nil && i < len(entries); i++ {
		entry := entries[i].Name()
		err = pack(archive, filepath.Join(path, entry), filepath.Join(name, entry), append(parents, info))
	}
	return err
}

// machines lists the programs that each kind of machine can run, by the output of uname -m.
var machines = map[string][]elf.Machine{
	"x86_64": {elf.EM_X86_64, elf.EM_386}, "i686": {elf.EM_386}, "aarch64": {elf.EM_AARCH64, elf.EM_ARM},
	"armv6l": {elf.EM_ARM}, "armv7l": {elf.EM_ARM}, "riscv64": {elf.EM_RISCV}, "ppc64le": {elf.EM_PPC64},
	"s390x": {elf.EM_S390}, "loongarch64": {elf.EM_LOONGARCH},
}

var errNotELF = errors.New("not a Linux program")

// checkMachine returns an error if the program at path cannot run on the given kind of machine.
func checkMachine(path, machine string) error {
	if _, err := os.Stat(path); err != nil {
		return err
	}
	f, err := elf.Open(path)
	if err != nil {
		return fmt.Errorf("%s is %w", identify(path), errNotELF)
	}
	defer f.Close()
	if runs, known := machines[machine]; known && !slices.Contains(runs, f.Machine) {
		return fmt.Errorf("its architecture is %s, but %s was built for %s; start the run on a machine of the hosts' "+
			"architecture", machine, identify(path), f.Machine.String()[len("EM_"):])
	}
	return nil
}
