package typed

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/typed/internal/codec"
)

// schema describes the declarations of one version. Queries are left out, because the log does not hold them. Logs and
// snapshots hold this struct, so its fields must never change.
type schema struct {
	Version    int
	VersionMin int // of the build that recorded it
	Migrations []int
	Types      []codec.Type // the first is the state
	Commands   []signature
}

// signature describes a command. Its types are indexes into schema.Types.
type signature struct {
	Name             string
	Argument, Result int
}

// record is the schema in force, with the evidence for which fields of the state a later build may delete.
type record struct {
	Schema  schema
	Used    map[codec.FieldID]bool // the fields that were seen to hold data in this version
	Emptied map[codec.FieldID]bool // the fields that held data until this version's migrations
}

// usage guards a record's Used, because clones of the state are hashed and saved in the background.
type usage struct {
	mu    sync.Mutex
	saved int // the length of Used in the last snapshot
}

var (
	schemaCodec = codecFor[schema]("the schema", codec.State)
	recordCodec = codecFor[record]("the record", codec.State)
)

// describe returns the schema of a build's highest version.
func (a *App[S]) describe(b upkeep.Build) schema {
	s := schema{Version: b.Version, VersionMin: b.VersionMin, Migrations: a.migrationsBetween(0, b.Version)}
	var table codec.Table
	table.Add(a.state)
	for _, name := range slices.Sorted(maps.Keys(a.commands)) {
		if h := a.commands[name]; h.has(b.Version) {
			s.Commands = append(s.Commands, signature{name, table.Add(h.arg), table.Add(h.result)})
		}
	}
	s.Types = table.Types
	return s
}

// migrationsBetween returns the versions after from and up to to that have a migration, in ascending order.
func (a *App[S]) migrationsBetween(from, to int) []int {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a.migrations)), func(v int) bool { return v <= from || v > to })
}

// permitsDeletions reports whether any build could delete a field of the state while s is in force.
func (s *schema) permitsDeletions() bool { return len(s.Migrations) > 0 && s.VersionMin < s.Version }

// view is the part of a build's declarations that a schema has too. Every build that fits the schema has the same view.
type view struct {
	state    *codec.Codec
	traits   codec.Traits // of state
	commands map[string]codecs
	added    []string // the paths of the state's new fields
	edited   bool     // the build's own schema is another one
}

// fullView returns the view of a state that has no schema.
func (a *App[S]) fullView() view {
	v := view{state: a.state, traits: a.state.Traits(), commands: map[string]codecs{}}
	for name, h := range a.commands {
		v.commands[name] = h.codecs
	}
	return v
}

// fit returns a build's view of a schema, or an error that lists each edit which could lose data or split the replicas.
func (a *App[S]) fit(b upkeep.Build, r *record) (view, error) {
	c := comparison{build: b, record: r}
	state, changes := a.state.Restrict(r.Schema.Types, 0)
	c.state(changes)
	v := view{state: state, traits: state.Traits(), commands: map[string]codecs{}}
	v.traits.Opaque = codec.Opaque(r.Schema.Types, 0)
	v.added = changes.Added
	v.edited = !reflect.DeepEqual(a.describe(b), r.Schema)
	for _, recorded := range r.Schema.Commands {
		if h := a.commands[recorded.Name]; h != nil && h.has(r.Schema.Version) {
			v.commands[recorded.Name] = c.command(recorded, h.codecs)
			continue
		}
		c.refuse("the command %q is missing: declare it as before; to remove or rename it, add Until(%d), and delete it "+
			"once Config.StateMachineVersionMin is %[2]d", recorded.Name, c.next())
	}
	for _, name := range slices.Sorted(maps.Keys(a.commands)) {
		if _, recorded := v.commands[name]; !recorded && a.commands[name].has(r.Schema.Version) {
			c.added(fmt.Sprintf("the command %q", name))
		}
	}
	c.migrations(a.migrationsBetween(0, r.Schema.Version))
	if c.faults != nil {
		return view{}, fmt.Errorf("typed: this build does not fit the cluster's schema of version %d. The data is intact, "+
			"and the build with that schema still starts.\n%w", r.Schema.Version, errors.Join(c.faults...))
	}
	return v, nil
}

// comparison judges the differences between a build and a recorded schema.
type comparison struct {
	build upkeep.Build
	*record
	faults  []error
	deleted []string // the names of the fields that the state has lost
}

func (c *comparison) refuse(format string, args ...any) {
	c.faults = append(c.faults, fmt.Errorf(format, args...))
}

// next returns the first version that an edit can be part of.
func (c *comparison) next() int { return max(c.Schema.Version+1, c.build.Version) }

// retires reports whether the build has retired a version that the schema's build supported.
func (c *comparison) retires() bool { return c.build.VersionMin > c.Schema.VersionMin }

func (c *comparison) added(what string) {
	if c.build.Version <= c.Schema.Version {
		c.refuse("%s is new, but the version is not: raise Config.StateMachineVersion to %d", what, c.next())
	}
}

// place names a path within the state, an argument or a result.
func place(path, owner string) string {
	if path == "" {
		return owner
	}
	return "the field " + strings.TrimPrefix(path, ".") + " of " + owner
}

func (c *comparison) changes(changes codec.Changes, owner, remedy string) {
	for _, x := range changes.Removed {
		c.refuse("%s is missing: declare it as before; %s", place(x.Path, owner), remedy)
	}
	for _, x := range changes.Retyped {
		c.refuse("%s has changed from %v to %v: declare it as before; %s", place(x.Path, owner), x.From, x.To, remedy)
	}
	for _, path := range changes.Added {
		c.added(place(path, owner))
	}
}

func (c *comparison) state(changes codec.Changes) {
	var refused []codec.Removal
	added := slices.Concat(changes.Added, changes.Gained)
	retired := c.retires() && c.Schema.permitsDeletions()
	for _, x := range changes.Removed {
		c.deleted = append(c.deleted, x.ID.Name)
		if !retired || c.Used[x.ID] {
			refused = append(refused, x)
		} else if len(added) > 0 && !c.Emptied[x.ID] { // logged commands may have filled it since
			c.refuse("%s is missing and %s is new, which may be a rename: raise the version once for the deletion, and "+
				"again for the addition", place(x.Path, "the state"), strings.TrimPrefix(added[0], "."))
		}
	}
	changes.Removed = refused
	c.changes(changes, "the state", fmt.Sprintf("to remove or replace a field, move its data and set it to zero in "+
		"Migrate(%d), and delete it in the build that raises Config.StateMachineVersionMin to %[1]d", c.next()))
}

func (c *comparison) command(recorded signature, declared codecs) codecs {
	remedy := fmt.Sprintf("to change it, add a command with another name, and end this one with Until(%d)", c.next())
	arg, changes := declared.arg.Restrict(c.Schema.Types, recorded.Argument)
	c.changes(changes, fmt.Sprintf("the argument of %q", recorded.Name), remedy)
	result, changes := declared.result.Restrict(c.Schema.Types, recorded.Result)
	changes.Removed = slices.DeleteFunc(changes.Removed, func(x codec.Removal) bool {
		return slices.Contains(c.deleted, x.ID.Name) // a result often shares its type with the state
	})
	c.changes(changes, fmt.Sprintf("the result of %q", recorded.Name), remedy)
	return codecs{arg, result}
}

// migrations compares the migrations up to the schema's version. Retiring a version may merge or delete those before it.
func (c *comparison) migrations(declared []int) {
	retired := max(c.build.VersionMin, c.Schema.VersionMin)
	for _, v := range c.Schema.Migrations {
		if v > retired && !slices.Contains(declared, v) {
			c.refuse("the migration to version %d is missing: keep it until Config.StateMachineVersionMin is %[1]d", v)
		}
	}
	for _, v := range declared {
		merged := v <= retired && c.build.VersionMin != c.Schema.VersionMin
		if !merged && !slices.Contains(c.Schema.Migrations, v) {
			c.refuse("the migration to version %d is new, but that version is in force: give it version %d", v, c.next())
		}
	}
}
