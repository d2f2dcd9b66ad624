package diskkv

import (
	"bufio"
	"bytes"
	"container/heap"
	"io"
	"os"
	"slices"

	"github.com/paxbench/paxbench/internal/fileutil"
)

// sorter sorts more byte strings than fit in memory. It spills sorted runs to a file, and then merges them.
type sorter struct {
	limit int // bytes of memory

	data   []byte   // the strings that are not spilled, each after its length as a u32
	starts []uint32 // their offsets in data

	file *os.File // nil until the first spill
	size int64    // the bytes of all complete runs
	runs []*io.SectionReader
}

const lengthBytes = 4

// add adds a copy of p, and reports whether the memory is full.
func (s *sorter) add(p []byte) (full bool) {
	s.starts = append(s.starts, uint32(len(s.data)))
	s.data = append(le.AppendUint32(s.data, uint32(len(p))), p...)
	return len(s.data)+lengthBytes*len(s.starts) >= s.limit
}

func (s *sorter) at(start uint32) []byte {
	return s.data[start+lengthBytes:][:le.Uint32(s.data[start:])]
}

func (s *sorter) sort() {
	slices.SortFunc(s.starts, func(a, b uint32) int { return bytes.Compare(s.at(a), s.at(b)) })
}

func (s *sorter) clear() {
	s.data = s.data[:0]
	s.starts = s.starts[:0]
}

// drain yields the strings in memory in order, and removes them.
func (s *sorter) drain(yield func([]byte) bool) {
	defer s.clear()
	s.sort()
	for _, start := range s.starts {
		if !yield(s.at(start)) {
			return
		}
	}
}

// spill moves the strings in memory to a file in dir, which has no name so that a crash frees it. After an error they are
// still in memory.
func (s *sorter) spill(dir string) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp(dir, "sort-"); err != nil {
			return err
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return err
		}
	}
	s.sort()
	w := bufio.NewWriterSize(io.NewOffsetWriter(s.file, s.size), appendBytes)
	for _, start := range s.starts {
		_, _ = w.Write(s.data[start:][:lengthBytes+len(s.at(start))]) // Flush returns the error
	}
	if err := w.Flush(); err != nil {
		return err
	}
	s.runs = append(s.runs, io.NewSectionReader(s.file, s.size, int64(len(s.data))))
	s.size += int64(len(s.data))
	s.clear()
	return nil
}

// merge yields the spilled strings in order. It takes over the memory, which must hold no strings.
func (s *sorter) merge(yield func([]byte) bool) error {
	s.data = nil
	s.starts = nil
	var runs runHeap
	for _, section := range s.runs {
		r := &run{in: bufio.NewReaderSize(section, s.limit/len(s.runs))}
		if err := r.next(s.limit); err != nil {
			return err
		}
		heap.Push(&runs, r)
	}
	for len(runs) > 0 && yield(runs[0].head) {
		switch err := runs[0].next(s.limit); err {
		case nil:
			heap.Fix(&runs, 0)
		case io.EOF:
			heap.Pop(&runs)
		default:
			return err
		}
	}
	return nil
}

func (s *sorter) close() {
	if s.file != nil {
		fileutil.CloseInSteps(s.file)
	}
}

// run reads a sorted run.
type run struct {
	in     *bufio.Reader
	length [lengthBytes]byte
	head   []byte
}

// next reads the next string into head. limit keeps a damaged length from causing a huge allocation.
func (r *run) next(limit int) error {
	if _, err := io.ReadFull(r.in, r.length[:]); err != nil {
		return err
	}
	n := int(min(le.Uint32(r.length[:]), uint32(limit)))
	r.head = slices.Grow(r.head[:0], n)[:n]
	_, err := io.ReadFull(r.in, r.head)
	return err
}

// runHeap implements heap.Interface.
type runHeap []*run

func (h runHeap) Len() int           { return len(h) }
func (h runHeap) Less(i, j int) bool { return bytes.Compare(h[i].head, h[j].head) < 0 }
func (h runHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *runHeap) Push(r any)        { *h = append(*h, r.(*run)) }

func (h *runHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
