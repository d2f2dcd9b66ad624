package wire

import (
	"bytes"
	"math"
	"sync"
	"testing"
)

// classFor must pick the smallest class that fits. A smaller class could not hold the data, and a larger one wastes
// memory that the log holds for minutes. The test tries every length up to 1 MiB and every class boundary.
func TestClassArithmetic(t *testing.T) {
	largest := classSize(classCount - 1)
	if classSize(0) != 128 || largest != 24<<20 {
		t.Fatalf("classes from %d to %d bytes", classSize(0), largest)
	}
	for c := 1; c < classCount; c++ {
		if small, big := classSize(c-1), classSize(c); big <= small || big*2 > small*3 {
			t.Errorf("class %d has %d bytes, the one below %d", c, big, small)
		}
	}
	check := func(n int) {
		c := classFor(n)
		switch {
		case n > largest:
			if c != -1 {
				t.Errorf("%d bytes: class %d", n, c)
			}
		case c < 0 || c >= classCount || classSize(c) < n:
			t.Fatalf("%d bytes do not fit class %d", n, c)
		case c > 0 && classSize(c-1) >= n:
			t.Errorf("%d bytes fit class %d, got %d", n, c-1, c)
		case n > 128 && (classSize(c)-n)*3 > classSize(c):
			t.Errorf("%d bytes waste more than a third of %d", n, classSize(c))
		}
	}
	for n := range 1 << 20 {
		check(n)
	}
	for c := range classCount {
		for d := -2; d <= 2; d++ {
			check(classSize(c) + d)
		}
	}
	check(math.MaxInt / 2)
	check(math.MaxInt)
}

// Get must return an empty buffer that has the requested capacity and shares no memory with other buffers.
func TestGet(t *testing.T) {
	for _, n := range []int{0, 1, 127, 128, 129, 192, 193, 4096, 4097, 1 << 20, 24 << 20, 24<<20 + 1} {
		a, b := Get(n), Get(n)
		if a.Len() != 0 || a.Cap() < n {
			t.Errorf("Get(%d): length %d, capacity %d", n, a.Len(), a.Cap())
		}
		if x, y := a.Extend(max(1, n)), b.Extend(max(1, n)); len(x) != max(1, n) || &x[0] == &y[0] {
			t.Errorf("Get(%d): two buffers share their memory", n)
		}
		a.Release()
		b.Release()
		if c := Get(n); c.Len() != 0 {
			t.Errorf("Get(%d) again: length %d", n, c.Len())
		} else {
			c.Release()
		}
	}
	p := []byte("content")
	b := GetCopy(p)
	defer b.Release()
	p[0] = 'x'
	if string(b.Bytes()) != "content" || b.Len() != 7 {
		t.Errorf("copy holds %q", b.Bytes())
	}
}

// Outstanding must count exactly the unreleased buffers. The leak checks in other tests depend on it.
func TestOutstanding(t *testing.T) {
	before := Outstanding()
	var held []*Buffer
	for n := range 40 {
		held = append(held, Get(n*n*n))
	}
	held[0].Append(make([]byte, 1<<20)) // growing a buffer must not change the count
	if got := Outstanding() - before; got != 40 {
		t.Errorf("%d outstanding, 40 are held", got)
	}
	for _, b := range held {
		if b.Retain() != b {
			t.Fatal("Retain returns another buffer")
		}
		b.Release()
	}
	if got := Outstanding() - before; got != 40 {
		t.Errorf("%d outstanding after retaining and releasing 40", got)
	}
	for _, b := range held {
		b.Release()
	}
	if got := Outstanding() - before; got != 0 {
		t.Errorf("%d outstanding, none is held", got)
	}
}

// Using a released buffer must panic. A double release would put the buffer in its pool twice, and two owners would
// then overwrite each other's bytes.
func TestDoubleRelease(t *testing.T) {
	b := Get(24<<20 + 1) // too large to be pooled, so the misused buffer cannot affect other tests
	b.Release()
	mustPanic(t, "retain after release", func() { b.Retain() })
	b = Get(24<<20 + 1)
	b.Release()
	mustPanic(t, "second release", b.Release)
	(*Buffer)(nil).Release()
}

// A buffer must keep its content when it moves to a larger array, and arrays of the wrong size must not end up in the
// pools.
func TestGrowth(t *testing.T) {
	b := Get(0)
	var want []byte
	moves, last := 0, b.Cap()
	for i := 0; len(want) < 30<<20; i++ {
		piece := bytes.Repeat([]byte{byte(i), byte(i >> 8), 7}, 1+i%700)
		want = append(want, piece...)
		switch i % 3 {
		case 0:
			b.Append(piece)
		case 1:
			copy(b.Extend(len(piece)), piece)
		case 2:
			b.Grow(len(piece))
			b.SetBytes(append(b.Bytes(), piece...))
		}
		if b.Cap() != last {
			moves, last = moves+1, b.Cap()
		}
	}
	if !bytes.Equal(b.Bytes(), want) {
		t.Error("content changed while growing")
	}
	if moves > 45 {
		t.Errorf("moved %d times on the way to 30 MiB", moves)
	}
	b.Release()

	b = GetCopy([]byte("twice "))
	b.Append(make([]byte, b.Cap()-b.Len()))
	want = bytes.Repeat(b.Bytes(), 2)
	b.Append(b.Bytes()) // append the buffer to itself, which forces it to grow
	if !bytes.Equal(b.Bytes(), want) {
		t.Error("appending the content to itself changed it")
	}
	b.Release()

	b = Get(0)
	b.SetBytes(append(b.Bytes(), make([]byte, 1000)...)) // append allocates an array that belongs to no class
	b.Release()
	for n := 0; n <= 1<<20; n = n*5/4 + 1 {
		b := Get(n)
		if b.class < 0 || b.Cap() != classSize(int(b.class)) {
			t.Errorf("Get(%d) gave an array of %d bytes of class %d", n, b.Cap(), b.class)
		}
		b.Release()
	}
}

// Concurrent calls to Release must free the buffer exactly once, after the last reference. An early free shows up as
// changed bytes or as a data race.
func TestSharedRelease(t *testing.T) {
	before := Outstanding()
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for j := range 200 {
				b := Get(256)
				content := bytes.Repeat([]byte{byte(i), byte(j)}, 100)
				b.Append(content)
				var readers sync.WaitGroup
				for range 3 {
					b.Retain()
					readers.Go(func() {
						if !bytes.Equal(b.Bytes(), content) {
							t.Error("content changed under a reference")
						}
						b.Release()
					})
				}
				b.Release()
				readers.Wait()
			}
		})
	}
	wg.Wait()
	if got := Outstanding() - before; got != 0 {
		t.Errorf("%d outstanding", got)
	}
}

// Kinds, statuses and ballots must print correctly, because logs and errors rely on their names.
func TestNames(t *testing.T) {
	seen := map[string]bool{}
	for k := range Kind(255) {
		s := k.String()
		if seen[s] {
			t.Errorf("two kinds are called %s", s)
		}
		seen[s] = true
		if k.known() != (k.IsPeer() || k.IsClient() || k.IsRecord()) || k.known() == (s[len(s)-1] == ')') {
			t.Errorf("kind %d: known %v, peer %v, client %v, record %v, name %s", k, k.known(), k.IsPeer(),
				k.IsClient(), k.IsRecord(), s)
		}
	}
	if s := Kind(200).String(); s != "Kind(200)" {
		t.Error(s)
	}
	if s := StatusUnknown.String() + Status(99).String(); s != "unknownStatus(99)" {
		t.Error(s)
	}
	b := NewBallot(7, 3)
	if s := b.String() + Ballot(0).String(); s != "7.3-" || b.Counter() != 7 || b.Node() != 3 || NewBallot(7, 4) < b ||
		NewBallot(8, 1) < b {
		t.Errorf("ballot %s", s)
	}
	if id := NewSessionID(5, 2); id != 5<<16|2 {
		t.Errorf("session %d", id)
	}
}
