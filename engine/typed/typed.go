// Package typed makes a state machine from a state type and functions on your own types.
//
//	type shop struct{ Stock map[string]int }
//
//	var app = typed.New[shop](ErrSoldOut)
//	var reserve = typed.NewCommand(app, "reserve", func(s *shop, _ typed.Env, item string) (int, error) { ... })
//
//	node, err := engine.Open(engine.Config{NewStateMachine: app.NewStateMachine, ...})
//	left, err := reserve.Do(ctx, node.Group(1), "tea")
//
// The state is in memory, the functions run one at a time, and commands must be deterministic.
//
// Types may consist of booleans, integers, floats, strings, time.Time, slices, arrays, maps, pointers, structs with exported
// fields, and types that encode themselves, such as big.Int. A declaration panics for any other type, so the program fails
// when it starts.
//
// The cluster records the commands and types of each version. To add a command or a field, raise
// engine.Config.StateMachineVersion. A node refuses a build whose declarations would lose data.
// docs/embed/typed.md and docs/embed/typed-versions.md have the details.
package typed

import (
	"fmt"
	"reflect"
	"time"

	"github.com/paxbench/paxbench/engine/typed/internal/codec"
	"go.uber.org/atomic"
)

// Env is what a function may depend on besides the state and its argument. A query gets the Env of the last command or
// migration.
type Env struct {
	Now     time.Time // the replicated time, in UTC; see api.Clocked
	Version int       // the version in force; see engine.Config.StateMachineVersion
}

// An App declares a state machine with the state S. It holds no state, so all groups, nodes and clients of a program can share
// it. Declare everything before the first node opens.
type App[S any] struct {
	state             *codec.Codec
	valueOf           func(*S) reflect.Value // tests replace it, to generate types at run time
	sentinels         sentinels
	commands, queries map[string]*handler[S]
	migrations        map[int]func(*S, Env)
	rebuild, clone    func(*S)
	started           atomic.Bool
}

// New returns an App without commands. Its state starts as the zero value of S, except that S and its fields are never nil
// maps.
//
// errors.Is finds the given errors in what Do and Read return, if it found them in the function's error. They are identified
// by their text.
func New[S any](errs ...error) *App[S] {
	return &App[S]{
		state: codecFor[S]("the state", codec.State), valueOf: valueOf[S], sentinels: newSentinels(errs),
		commands: map[string]*handler[S]{}, queries: map[string]*handler[S]{}, migrations: map[int]func(*S, Env){},
	}
}

// Migrate declares a function that converts the state when the given version comes into force, and returns a. If the version
// rises by several, their functions run in order. They also run on the empty state of a new group.
//
// Nodes first try the function on copies of the state, so it must change nothing else. They refuse it if the copies
// then differ.
func (a *App[S]) Migrate(version int, migrate func(state *S, env Env)) *App[S] {
	if version < 1 {
		panic(fmt.Sprintf("typed: migration to version %d: need at least 1", version))
	}
	a.declare(fmt.Sprint("the migration to version ", version), a.migrations[version] != nil)
	a.migrations[version] = migrate
	return a
}

// Rebuild declares the function that fills the derived fields of a state, and returns a. A field with the tag
// `typed:"derived"`, such as an index, may be unexported and of any type. It is neither saved nor compared.
//
// The function runs on the empty state, after a snapshot is loaded, and after a migration. It finds the derived fields
// empty, and must change nothing else. It also runs on copies of the state, concurrently with commands.
func (a *App[S]) Rebuild(rebuild func(state *S)) *App[S] {
	a.declare("Rebuild", a.rebuild != nil)
	a.rebuild = rebuild
	return a
}

func (a *App[S]) declare(what string, exists bool) {
	if exists {
		panic("typed: " + what + " is declared twice")
	}
	if a.started.Load() {
		panic("typed: " + what + " is declared after a node has opened, which may have replayed its log without it")
	}
}

func codecFor[T any](what string, use codec.Use) *codec.Codec {
	c, err := codec.For(reflect.TypeFor[T](), use)
	if err != nil {
		panic(fmt.Sprintf("typed: %s: %v", what, err))
	}
	return c
}

func valueOf[T any](p *T) reflect.Value { return reflect.ValueOf(p).Elem() }
