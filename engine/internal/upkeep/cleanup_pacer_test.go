package upkeep

import (
	"bytes"
	"testing"
	"time"
)

// backlog is a store in virtual time.
type backlog struct {
	roundTrip, keyTime time.Duration
	left               int
	arriving           int // keys that writers add before each step

	now, work time.Duration // work is the time that the last step took to execute
	created   uint32
	commands  int
}

func (b *backlog) propose(cmd []byte) ([]byte, error) {
	b.commands++
	b.now += b.roundTrip
	h, _, _ := CutHeader(cmd[1:])
	b.left += b.arriving
	b.created += uint32(b.arriving)
	keys := min(h.Keys, b.left)
	b.left -= keys
	b.work = time.Duration(keys) * b.keyTime
	b.now += b.work
	return Trailer{keys, b.created}.Append([]byte{statusOK, 0, byte(min(b.left, 1))}), nil
}

// drain takes steps until no key is left, and calls each after every one.
func (b *backlog) drain(t *testing.T, each func()) {
	t.Helper()
	p := Pacer{Now: func() time.Duration { return b.now }}
	for b.left > 0 {
		result, err := p.Step([]byte{1, 0}, nil, b.propose)
		if err != nil || !bytes.Equal(result, []byte{statusOK, 0, byte(min(b.left, 1))}) || b.commands > 1e5 {
			t.Fatalf("%+v: %v, %v", b, result, err)
		}
		each()
	}
}

// Steps that are too long stall other commands, and short ones waste round trips.
func TestStepsFollowTheRoundTrip(t *testing.T) {
	for _, roundTrip := range []time.Duration{time.Millisecond, 5 * time.Millisecond, 50 * time.Millisecond} {
		for _, keyTime := range []time.Duration{time.Microsecond, 10 * time.Microsecond, 30 * time.Microsecond} {
			for _, keys := range []int{10, 3000, 250_000} {
				b := backlog{roundTrip: roundTrip, keyTime: keyTime, left: keys}
				b.drain(t, func() {
					if b.commands > 3 && b.work > max(roundTrip, workMin) {
						t.Fatalf("a step is too long: %+v", b)
					}
				})
				largest := time.Duration(keys/KeysMax+1)*roundTrip + time.Duration(keys)*keyTime
				if b.now > largest*5/2+3*roundTrip { // the first steps only find the size
					t.Errorf("%d keys take %v in the largest steps, and here: %+v", keys, largest, b)
				}
			}
		}
	}
}

// A cleanup fills the queues by itself, for example while the store flushes. Larger steps would then make that worse.
func TestStepsIgnoreABurstOfLoad(t *testing.T) {
	b := backlog{roundTrip: time.Millisecond, keyTime: 10 * time.Microsecond, left: 60_000}
	b.drain(t, func() {
		if b.commands == 100 {
			b.roundTrip = 20 * time.Millisecond
		}
		if b.commands > 200 && b.commands < 300 && b.work > 2*workMin {
			t.Fatalf("a step is too long: %+v", b)
		}
	})
	if b.commands < 300 {
		t.Fatalf("the cleanup ended before the test: %+v", b)
	}
}

// A cleanup must end whenever the largest steps would end it, also if the count of records wraps around.
func TestStepsOutrunWriters(t *testing.T) {
	for _, arriving := range []int{100, 2000, KeysMax - 50} {
		b := backlog{roundTrip: time.Millisecond, keyTime: 30 * time.Microsecond, left: 20_000, arriving: arriving,
			created: 1<<32 - 5000}
		b.drain(t, func() {})
	}
}

// A burst of slow commits must not be taken for a long round trip, after which the steps would cause the next burst.
func TestStepsIgnoreBursts(t *testing.T) {
	b := backlog{roundTrip: time.Millisecond, keyTime: 10 * time.Microsecond, left: 100_000}
	b.drain(t, func() {
		b.roundTrip = time.Millisecond
		if b.commands%100 > 82 {
			b.roundTrip = 30 * time.Millisecond
		}
		if b.work > 2*workMin {
			t.Fatalf("a step is too long: %+v", b)
		}
	})
}
