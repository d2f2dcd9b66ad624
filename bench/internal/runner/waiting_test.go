package runner

import (
	"bytes"
	"context"
	"encoding/gob"
	"testing"
	"testing/synctest"
	"time"
)

// slowFill is a generator whose answer takes a second.
type slowFill struct {
	Generator
	tally Tally
}

func (g *slowFill) Tally() *Tally { return &g.tally }

func (g *slowFill) Answer(context.Context, []byte) ([]byte, error) {
	g.tally.Restart(4000)
	g.tally.Done.Add(1000)
	time.Sleep(time.Second)
	return nil, nil
}

// A generator must report its progress, but only to a parent that asked: an older one would take it for the answer.
func TestGeneratorCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, asked := range []bool{true, false} {
			var sent bytes.Buffer
			g := &slowFill{}
			if _, err := (&job{order: order{Count: asked}}).answer(t.Context(), g, gob.NewEncoder(&sent)); err != nil {
				t.Fatal(err)
			}
			var m message
			if err := gob.NewDecoder(&sent).Decode(&m); (err == nil) != asked || asked && *m.Count != (count{1000, 4000}) {
				t.Errorf("asked %v: %+v, %v", asked, m.Count, err)
			}
			if got := g.tally.describe("the fill"); got != "the fill: 1,000 of 4,000 keys (25%)" {
				t.Error(got)
			}
		}
	})
}
