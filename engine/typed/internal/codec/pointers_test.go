package codec

import (
	"bytes"
	"container/list"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
)

func save[T any](t *testing.T, v *T) (*Codec, []byte, error) {
	t.Helper()
	c, err := For(reflect.TypeFor[T](), State)
	if err != nil {
		t.Fatal(err)
	}
	p, err := c.Append(nil, reflect.ValueOf(v).Elem())
	return c, p, err
}

// restored returns the state that a snapshot of v loads as, which must have the same snapshot.
func restored[T any](t *testing.T, v *T) *T {
	t.Helper()
	got := new(T)
	c, p, err := save(t, v)
	if err == nil {
		err = c.Decode(p, reflect.ValueOf(got).Elem(), RefuseUnknown)
	}
	if _, again, _ := save(t, got); err != nil || !bytes.Equal(p, again) {
		t.Fatalf("saved %.200q, and then %.200q: %v", p, again, err)
	}
	return got
}

type link struct {
	N          int
	Prev, Next *link
	Owner      *graph
}

type graph struct {
	ByID   map[int]*link
	Head   *link
	Values []link
	Count  *int
	Total  int
}

func chain(length int) *graph {
	g := &graph{ByID: map[int]*link{}}
	for i := range length {
		g.Head = &link{N: i, Next: g.Head, Owner: g}
		if i > 0 {
			g.Head.Next.Prev = g.Head
		}
		g.ByID[i%10] = g.Head
	}
	return g
}

// A replica diverges after a restore if two pointers to one value come back as two values.
func TestSharedPointers(t *testing.T) {
	g := restored(t, chain(2*depthMax))
	if g.Head != g.ByID[9] || g.Head.Next.Prev != g.Head || g.Head.Owner != g {
		t.Error("a pointer is no longer shared")
	}
	c, p, _ := save(t, chain(4))
	for i := range p { // damage must not cause a panic
		for b := range tagPointer + 1 {
			changed := bytes.Clone(p)
			changed[i] = b
			_ = c.Check(changed)
		}
	}
}

// What cannot be restored as it is must fail when it is saved, with its place.
func TestUnsavableValues(t *testing.T) {
	for want, edit := range map[string]func(*graph){
		"codec.graph.Head and codec.graph.Values": func(g *graph) { g.Head = &g.Values[1] },
		"codec.graph.Count and codec.graph.ByID":  func(g *graph) { g.Count = &g.Head.N },
		"codec.graph.Count and codec.graph share": func(g *graph) { g.Count = &g.Total },
	} {
		g := chain(2)
		g.Values = make([]link, 2)
		edit(g)
		if _, _, err := save(t, g); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	type loop []loop
	l := make(loop, 2)
	l[0] = l
	l[1] = l
	c, _, err := save(t, &l)
	if err == nil {
		t.Error("a slice that contains itself is saved")
	}
	if c.Check(append(bytes.Repeat([]byte{tagList, 1}, depthMax+1), tagZero)) == nil {
		t.Error("the decoder's depth has no limit")
	}
	if _, _, err := save(t, &map[float64]int{math.NaN(): 1, math.NaN(): 2}); err == nil {
		t.Error("keys without an order are saved")
	}
}

// The types of ordinary programs must come back with their values.
func TestOrdinaryTypes(t *testing.T) {
	type day time.Time
	type meta struct{ Created *time.Time }
	type folder struct{ Children []folder }
	type state struct {
		meta
		*folder
		Day     day
		Int     big.Int
		Ratio   *big.Rat
		Pattern *regexp.Regexp
		Prices  map[float64]**int
		cache   *list.List `typed:"derived"`
	}
	at := time.Unix(7, 8).UTC()
	want := &state{meta{&at}, &folder{[]folder{{}, {[]folder{{}}}}}, day(at), *big.NewInt(-5), big.NewRat(1, 3),
		regexp.MustCompile("a+"), map[float64]**int{0.5: new(new(3))}, list.New()}
	got := restored(t, want)
	want.cache = nil
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	restored(t, want.Int.Sub(&want.Int, &want.Int))
}
