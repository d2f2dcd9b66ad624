package history

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// DamageError reports that a file is not an intact history.
type DamageError struct {
	Offset int64 // file offset of the damaged frame
	Why    string
}

func (e *DamageError) Error() string {
	if e.Offset == 0 {
		return fmt.Sprintf("history: not a history, or damaged from the start: %s; 'paxbench run --history FILE' records one", e.Why)
	}
	return fmt.Sprintf("history: damaged at offset %d: %s", e.Offset, e.Why)
}

// Reader reads a history file.
type Reader struct {
	Head Head

	src    io.Reader
	offset int64 // file offset of the current frame
	next   int64 // file offset of the next frame
	header [frameHeaderSize]byte
	packed []byte
	plain  []byte
	coder  *zstd.Decoder
}

// NewReader reads the head of a history from src and returns a Reader for the calls that follow.
func NewReader(src io.Reader) (*Reader, error) {
	coder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(plainMax))
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	r := &Reader{src: src, coder: coder}
	kind, _, err := r.frame()
	switch {
	case err != nil:
		return nil, err
	case kind != frameHead:
		return nil, r.damage("the first frame is not a history head")
	}
	// Decode the version alone first, because other fields may have different types in another version.
	var head struct {
		Version int `json:"version"`
	}
	if json.Unmarshal(r.plain, &head) == nil && (head.Version < 1 || head.Version > formatVersion) {
		return nil, fmt.Errorf("history: format version %d: this program reads up to %d: use the one that recorded it",
			head.Version, formatVersion)
	}
	if err := json.Unmarshal(r.plain, &r.Head); err != nil {
		return nil, r.damage("cannot decode the head: %v", err)
	}
	return r, nil
}

func (r *Reader) damage(format string, args ...any) error {
	return &DamageError{r.offset, fmt.Sprintf(format, args...)}
}

// All calls fn for each recorded call and then returns the tail. fn must not retain its argument. If fn returns an
// error, All stops and returns that error.
func (r *Reader) All(fn func(*Call) error) (Tail, error) {
	defer r.coder.Close()
	var c Call
	var seen uint64
	for {
		kind, calls, err := r.frame()
		if err != nil {
			return Tail{}, err
		}
		switch kind {
		case frameTail:
			return r.tail(seen)
		case frameCalls:
		default:
			return Tail{}, r.damage("unexpected frame of kind %d", kind)
		}
		var d coder
		rest := r.plain
		for range calls {
			if rest, err = d.next(rest, &c); err != nil {
				return Tail{}, r.damage("%v", err)
			}
			if err := fn(&c); err != nil {
				return Tail{}, err
			}
		}
		if len(rest) > 0 {
			return Tail{}, r.damage("%d extra bytes follow the frame's last call", len(rest))
		}
		seen += uint64(calls)
	}
}

func (r *Reader) tail(seen uint64) (t Tail, err error) {
	if err := json.Unmarshal(r.plain, &t); err != nil {
		return t, r.damage("cannot decode the tail: %v", err)
	}
	if t.Calls != seen {
		return t, r.damage("the tail lists %d calls, but the file holds %d", t.Calls, seen)
	}
	r.offset = r.next
	if n, _ := io.ReadFull(r.src, r.header[:1]); n > 0 {
		return t, r.damage("extra bytes follow the tail")
	}
	return t, nil
}

// frame reads the next frame into r.plain.
func (r *Reader) frame() (kind byte, calls uint32, err error) {
	r.offset = r.next
	if _, err := io.ReadFull(r.src, r.header[:]); err != nil {
		return 0, 0, r.cut(err)
	}
	h := &r.header
	size, plain := binary.LittleEndian.Uint32(h[4:]), binary.LittleEndian.Uint32(h[8:])
	calls = binary.LittleEndian.Uint32(h[12:])
	if h[0] < frameHead || h[0] > frameTail || h[1]|h[2]|h[3] != 0 || size > plainMax || plain > plainMax ||
		calls > plain {
		return 0, 0, r.damage("invalid frame header")
	}
	r.packed = append(append(r.packed[:0], h[:]...), make([]byte, size)...)
	if _, err := io.ReadFull(r.src, r.packed[frameHeaderSize:]); err != nil {
		return 0, 0, r.cut(err)
	}
	if checksum(r.packed) != binary.LittleEndian.Uint32(h[16:]) {
		return 0, 0, r.damage("checksum mismatch in a frame of %d bytes", size)
	}
	r.next += frameHeaderSize + int64(size)
	r.plain, err = r.coder.DecodeAll(r.packed[frameHeaderSize:], r.plain[:0])
	if err != nil || len(r.plain) != int(plain) {
		return 0, 0, r.damage("the frame does not decompress to %d bytes: %v", plain, err)
	}
	return h[0], calls, nil
}

func (r *Reader) cut(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return r.damage("the file is truncated: the recording or a later copy was interrupted")
	}
	return fmt.Errorf("history: %w", err)
}
