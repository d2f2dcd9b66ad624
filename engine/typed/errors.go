package typed

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/typed/internal/codec"
	"github.com/paxbench/paxbench/wire"
)

// After these errors, the function has not run.
var (
	ErrUndefined = errors.New("the state machine has no such command or query in the version that is in force")
	ErrArgument  = errors.New("the argument does not fit the type that the state machine declares")
)

// awaitVersion is the remedy for a call that is ahead of the cluster.
const awaitVersion = "wait until Group.StateMachineVersion returns the version that adds it, which needs the new build " +
	"on every node"

var (
	errReply = errors.New("the reply is not from a typed state machine")
	errLost  = errors.New("it contains itself, or a part has failed to encode itself")
)

// Error is an error that a command's or a query's function has returned. It has the original's text, but not its type.
type Error struct {
	text    string
	matches []error
}

func (e *Error) Error() string { return e.text }

// Unwrap returns the errors given to New that the original matched.
func (e *Error) Unwrap() []error { return e.matches }

// sentinels holds the errors given to New, ordered by their text.
type sentinels []error

func newSentinels(errs []error) sentinels {
	s := slices.SortedFunc(slices.Values(errs), func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	for i := 1; i < len(s); i++ {
		if s[i].Error() == s[i-1].Error() {
			panic(fmt.Sprintf("typed: the error %q is declared twice", s[i]))
		}
	}
	return s
}

// appendError appends the texts of err and of each sentinel that it matches.
func (s sentinels) appendError(dst []byte, err error) []byte {
	dst = codec.AppendBytes(dst, err.Error())
	for _, sentinel := range s {
		if errors.Is(err, sentinel) {
			dst = codec.AppendBytes(dst, sentinel.Error())
		}
	}
	return dst
}

// decodeError returns nil if p is malformed.
func (s sentinels) decodeError(p []byte) *Error {
	d := wire.FieldDecoder{Rest: p}
	e := &Error{text: string(d.Bytes())}
	for len(d.Rest) > 0 {
		text := d.Bytes()
		if i := slices.IndexFunc(s, func(err error) bool { return err.Error() == string(text) }); i >= 0 {
			e.matches = append(e.matches, s[i])
		}
	}
	if d.Bad {
		return nil
	}
	return e
}
