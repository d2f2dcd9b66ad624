package codec

import (
	"bytes"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"
)

type stamped struct {
	time.Time // its MarshalBinary must not hide Note
	Note      string
}

type everything struct {
	Bool    bool
	Int     int64
	Uint    uint64
	Floats  []float64
	Zeros   [1]struct{ F float32 }
	Text    string
	Bytes   [][]byte
	Lists   [][]int
	Maps    []map[string]int
	Keys    map[struct{ A, B int8 }]struct{}
	Times   []time.Time
	Stamped struct{ S stamped }
	Addrs   map[netip.Addr]bool
}

func sample() everything {
	minus := math.Copysign(0, -1)
	return everything{true, math.MinInt64, math.MaxUint64, []float64{0, minus, math.NaN(), math.Inf(-1), 0.1},
		[1]struct{ F float32 }{{float32(minus)}}, "\xff\x00", [][]byte{nil, {}, {0}}, [][]int{nil, {}, {0}},
		[]map[string]int{nil, {}, {"": 0, "\xfe": 1, "\xff": 2, "a": 3}}, map[struct{ A, B int8 }]struct{}{{}: {}, {1, 0}: {}, {0, 1}: {}},
		[]time.Time{{}, time.Unix(0, 0).UTC(), time.Unix(1<<40, 5).UTC()},
		struct{ S stamped }{stamped{time.Unix(7, 0).UTC(), "note"}}, map[netip.Addr]bool{netip.IPv6Loopback(): true}}
}

func encode[T any](t testing.TB, v T) []byte {
	t.Helper()
	c, err := For(reflect.TypeFor[T](), Message)
	if err != nil {
		t.Fatal(err)
	}
	p, err := c.Append(nil, reflect.ValueOf(&v).Elem())
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func decode[T any](p []byte, unknown Unknown) (v T, err error) {
	c, err := For(reflect.TypeFor[T](), Message)
	if err == nil {
		err = c.Decode(p, reflect.ValueOf(&v).Elem(), unknown)
	}
	return v, err
}

// A restored replica diverges if a value changes in any way that a program can see, as these do in JSON or gob.
func TestRoundTrip(t *testing.T) {
	p := encode(t, sample())
	for range 20 {
		if !bytes.Equal(p, encode(t, sample())) {
			t.Fatal("the encoding is not deterministic")
		}
	}
	got, err := decode[everything](p, RefuseUnknown)
	clear(p)
	if err != nil || fmt.Sprintf("%#v", got) != fmt.Sprintf("%#v", sample()) || got.Stamped != sample().Stamped {
		t.Errorf("got %#v, %v", got, err)
	}
	if at := time.Unix(7, 0); !bytes.Equal(encode(t, at), encode(t, at.In(time.FixedZone("X", 61)))) {
		t.Error("the encoding of a time depends on its zone")
	}
	pointers := []*int{nil, new(0), new(1)}
	if got, err := decode[[]*int](encode(t, pointers), RefuseUnknown); !reflect.DeepEqual(got, pointers) {
		t.Errorf("got %v, %v", got, err)
	}
}

// A type that would lose a part of a state must be refused, with the place of the mistake.
func TestRefusedTypes(t *testing.T) {
	for want, v := range map[string]any{
		"[].hidden is not exported": map[int]struct{ hidden int }{0: {hidden: 1}},
		"give sync.Mutex":           []sync.Mutex{},
		".E (error) cannot":         struct{ E error }{},
		"(func()) cannot":           []func(){},
		"(chan int) cannot":         [1]chan int{},
		"(uintptr) cannot":          uintptr(0),
		"[key] (*int)":              map[*int]int{},
		"[key] (time.Time)":         map[time.Time]int{},
	} {
		if _, err := For(reflect.TypeOf(v), State); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%T: %v", v, err)
		}
	}
}

// Data of another build's type must never be dropped or converted silently.
func TestOtherTypes(t *testing.T) {
	type fewer struct{ Uint uint64 }
	if got, err := decode[fewer](encode(t, sample()), SkipUnknown); err != nil || got.Uint != math.MaxUint64 {
		t.Errorf("skipping fields: %v, %v", got, err)
	}
	if _, err := decode[fewer](encode(t, everything{Uint: 1}), RefuseUnknown); err != nil {
		t.Errorf("unknown fields that are zero: %v", err)
	}
	errOf := func(_ any, err error) error { return err }
	for i, err := range []error{
		errOf(decode[fewer](encode(t, sample()), RefuseUnknown)),
		errOf(decode[int8](encode(t, 128), SkipUnknown)),
		errOf(decode[uint8](encode(t, uint(256)), SkipUnknown)),
		errOf(decode[uint](encode(t, 1), SkipUnknown)),
		errOf(decode[float32](encode(t, 0.1), SkipUnknown)),
		errOf(decode[[1]int](encode(t, []int{1, 2}), SkipUnknown)),
		errOf(decode[int](append(encode(t, 1), 0), SkipUnknown)),
		errOf(decode[int](nil, SkipUnknown)),
	} {
		if err == nil {
			t.Errorf("case %d is accepted", i)
		}
	}
}

// A malformed command stays in the log, so a panic would stop every node for good.
func TestMalformed(t *testing.T) {
	p := encode(t, sample())
	for i := range p {
		if _, err := decode[everything](p[:i], SkipUnknown); err == nil {
			t.Errorf("the first %d bytes are accepted", i)
		}
		for _, b := range []byte{0, 1, tagList, tagMap, tagStruct, 0x7f, 0xff} {
			changed := bytes.Clone(p)
			changed[i] = b
			_, _ = decode[everything](changed, SkipUnknown)
		}
	}
}
