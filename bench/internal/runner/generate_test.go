package runner

import (
	"bytes"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/load"
)

// TestTimeoutReachesParent checks that the parent can tell a generator's timeout from its other errors.
func TestTimeoutReachesParent(t *testing.T) {
	plain := errors.New("no session")
	for failure, want := range map[error]bool{plain: false, Timeout{plain}: true} {
		open := func(context.Context, json.RawMessage, load.Config) (Generator, error) { return nil, failure }
		var out bytes.Buffer
		if err := Generate(t.Context(), strings.NewReader(`{"Do": "open", "Load": {}}`), &out, open); err != nil {
			t.Fatal(err)
		}
		_, err := (&generator{messages: gob.NewDecoder(&out)}).receive(nil)
		if err == nil || err.Error() != plain.Error() || errors.As(err, new(Timeout)) != want {
			t.Errorf("%#v arrives as %#v", failure, err)
		}
	}
}
