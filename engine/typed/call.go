package typed

import (
	"context"
	"fmt"
	"reflect"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/typed/internal/codec"
	"github.com/paxbench/paxbench/wire"
)

// A request is the function's name after its length, and then the argument. A reply starts with one of these bytes.
const (
	replyOK        byte = iota // the result follows
	replyError                 // see sentinels.appendError
	replyUndefined             // ErrUndefined
	replyArgument              // ErrArgument
	replyLost                  // the function has run, but its result could not be encoded
)

// A Func is a declared command or query with the argument A and the result R. It is safe for concurrent use.
type Func[A, R any] struct {
	name string
	codecs
	sentinels sentinels
}

// A Command is a Func that may change the state.
type Command[A, R any] struct {
	Func[A, R]
	versions func() *versions
}

// A Query is a Func that only reads the state.
type Query[A, R any] struct{ Func[A, R] }

// A Doer executes commands, as engine.Group and client.Client do.
type Doer interface {
	Do(ctx context.Context, cmd []byte) ([]byte, error)
}

// A Reader answers queries, as engine.Group does.
type Reader interface {
	Read(ctx context.Context, req []byte) ([]byte, error)
}

// NewCommand declares a command. The log stores its name. An error does not undo what fn has changed, so check first.
func NewCommand[S, A, R any](app *App[S], name string, fn func(state *S, env Env, arg A) (R, error)) *Command[A, R] {
	f := newFunc(app, app.commands, name, fn)
	return &Command[A, R]{f, func() *versions {
		app.declare("the version of "+name, false)
		return &app.commands[name].versions
	}}
}

// NewQuery declares a query. fn must not modify the state. Its result is copied, so it may be a part of the state.
func NewQuery[S, A, R any](app *App[S], name string, fn func(state *S, env Env, arg A) (R, error)) *Query[A, R] {
	return &Query[A, R]{newFunc(app, app.queries, name, fn)}
}

func newFunc[S, A, R any](app *App[S], table map[string]*handler[S], name string, fn func(*S, Env, A) (R, error)) Func[A, R] {
	app.declare(name, table[name] != nil)
	f := Func[A, R]{name: name, sentinels: app.sentinels}
	f.arg = codecFor[A]("the argument of "+name, codec.Message)
	f.result = codecFor[R]("the result of "+name, codec.Message)
	h := &handler[S]{versions: versions{last: wire.VersionMax}, codecs: f.codecs, argType: reflect.TypeFor[A]()}
	table[name] = h
	h.bind = func(state *S, env *Env, inForce codecs) runner {
		var arg A // reflection would move a local variable to the heap in every call
		var result R
		return func(dst, encoded []byte, unknown codec.Unknown) []byte {
			defer valueOf(&arg).SetZero()
			defer valueOf(&result).SetZero()
			err := inForce.arg.Decode(encoded, valueOf(&arg), unknown)
			if err != nil {
				return append(dst, replyArgument)
			}
			if result, err = fn(state, *env, arg); err != nil {
				return f.sentinels.appendError(append(dst, replyError), err)
			}
			reply, err := inForce.result.Append(append(dst, replyOK), valueOf(&result))
			if err != nil {
				return append(dst, replyLost)
			}
			return reply
		}
	}
	return f
}

// Since declares the version that has added the command, and returns c. Until that is in force, the command fails with
// ErrUndefined, as it does in the builds that lack it. A cluster that has recorded its schema does that without Since.
func (c *Command[A, R]) Since(version int) *Command[A, R] {
	c.versions().first = version
	return c
}

// Until declares the version that has removed the command, and returns c. From that version on, the command fails with
// ErrUndefined, so a build that has retired all earlier versions can delete it.
func (c *Command[A, R]) Until(version int) *Command[A, R] {
	c.versions().last = version - 1
	return c
}

// Do executes the command exactly once. It returns the errors of g.Do and of [Func.Decode].
func (c *Command[A, R]) Do(ctx context.Context, g Doer, arg A) (R, error) {
	return c.Call(ctx, g.Do, arg)
}

// Read answers the query linearizably. It returns the errors of g.Read and of [Func.Decode].
func (q *Query[A, R]) Read(ctx context.Context, g Reader, arg A) (R, error) {
	return q.Call(ctx, g.Read, arg)
}

// Call is like Do or Read, through another method, such as Group.Propose for a command or Group.QueryStale for a query.
func (f *Func[A, R]) Call(ctx context.Context, send func(context.Context, []byte) ([]byte, error), arg A) (R, error) {
	var none R
	req, err := f.Append(make([]byte, 0, 64), arg)
	if err != nil {
		return none, err
	}
	reply, err := send(ctx, req)
	if err != nil {
		return none, err
	}
	return f.Decode(reply)
}

// Append appends the request for arg to dst. It fails only if arg contains itself, or a part fails to encode itself.
func (f *Func[A, R]) Append(dst []byte, arg A) ([]byte, error) {
	req, err := f.arg.Append(codec.AppendBytes(dst, f.name), valueOf(&arg))
	if err != nil {
		return dst, fmt.Errorf("typed: the argument of %s: %w", f.name, err)
	}
	return req, nil
}

// DecodeRequest returns the argument in a request of this function, such as a command from Group.Subscribe or from the
// file that a panic names. It returns ErrUndefined for another function's request, and ErrArgument if the argument does not fit.
func (f *Func[A, R]) DecodeRequest(req []byte) (A, error) {
	var none, arg A
	name, encoded := splitRequest(req)
	if string(name) != f.name {
		return none, fmt.Errorf("typed: the request is for %.100q, not for %q: %w", name, f.name, ErrUndefined)
	}
	if err := f.arg.Decode(encoded, valueOf(&arg), codec.RefuseUnknown); err != nil {
		return none, fmt.Errorf("typed: %s: %w: %w", f.name, ErrArgument, err)
	}
	return arg, nil
}

// Decode returns the result in a reply, or else the function's error as an [*Error], ErrUndefined or ErrArgument. If the result
// is unreadable, the error wraps engine.ErrUnknown.
func (f *Func[A, R]) Decode(reply []byte) (R, error) {
	var none, result R
	err := errReply
	switch {
	case len(reply) == 0:
	case reply[0] == replyOK:
		if err = f.result.Decode(reply[1:], valueOf(&result), codec.SkipUnknown); err == nil {
			return result, nil
		}
	case reply[0] == replyError:
		if e := f.sentinels.decodeError(reply[1:]); e != nil {
			return none, e
		}
	case reply[0] == replyUndefined:
		return none, fmt.Errorf("typed: %s: %w; if it is new, %s", f.name, ErrUndefined, awaitVersion)
	case reply[0] == replyArgument:
		return none, fmt.Errorf("typed: %s: %w; to set a new field, %s", f.name, ErrArgument, awaitVersion)
	case reply[0] == replyLost:
		err = errLost
	}
	return none, fmt.Errorf("typed: the result of %s: %w: %w", f.name, err, engine.ErrUnknown)
}
