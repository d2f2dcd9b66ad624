package typed

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/big"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/typed/internal/codec"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

var pairCount = flag.Int("pairs", 0, "number of generated pairs of schemas (default 8, or 40 with TEST_LONG=1)")

// shape is a generated type: a leaf, or a slice, map, pointer or struct of other shapes.
type shape struct {
	name  string // as a field
	leaf  reflect.Type
	kind  reflect.Kind
	parts []*shape
}

var leafTypes = []reflect.Type{reflect.TypeFor[int64](), reflect.TypeFor[int16](), reflect.TypeFor[uint64](),
	reflect.TypeFor[float64](), reflect.TypeFor[string](), reflect.TypeFor[time.Time](), reflect.TypeFor[big.Int]()}

func (s *shape) goType() reflect.Type {
	switch s.kind {
	case reflect.Slice:
		return reflect.SliceOf(s.parts[0].goType())
	case reflect.Map:
		return reflect.MapOf(reflect.TypeFor[string](), s.parts[0].goType())
	case reflect.Pointer:
		return reflect.PointerTo(s.parts[0].goType())
	case reflect.Struct:
		var fields []reflect.StructField
		for _, part := range s.parts {
			fields = append(fields, reflect.StructField{Name: part.name, Type: part.goType()})
		}
		return reflect.StructOf(fields)
	}
	return s.leaf
}

// design is a generated service. Each command appends its argument to a list in the state, increments all counters, and
// returns its argument. No function looks at the version.
type design struct {
	rand      *rand.Rand
	serial    int
	commands  []*commandDesign
	counters  []string
	migration func(*any, Env)
}

type commandDesign struct {
	name, list string
	arg        *shape
	picky      bool   // it rejects a third of the arguments
	movedTo    string // the list that it fills in place of its own, and to which a migration moves that
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

func (d *design) newName() string {
	d.serial++
	return fmt.Sprintf("%c%d", 'A'+d.rand.IntN(26), d.serial)
}

func (d *design) newShape(depth int) *shape {
	if depth == 0 || d.rand.IntN(3) == 0 {
		return &shape{name: d.newName(), leaf: pick(d.rand, leafTypes)}
	}
	if d.rand.IntN(3) == 0 {
		return d.newStruct(depth)
	}
	kind := pick(d.rand, []reflect.Kind{reflect.Slice, reflect.Map, reflect.Pointer})
	return &shape{name: d.newName(), kind: kind, parts: []*shape{d.newShape(depth - 1)}}
}

func (d *design) newStruct(depth int) *shape {
	s := &shape{name: d.newName(), kind: reflect.Struct}
	for range 3 {
		s.parts = append(s.parts, d.newShape(depth-1))
	}
	return s
}

func (d *design) addCommand() {
	d.commands = append(d.commands, &commandDesign{name: d.newName(), list: d.newName(), arg: d.newStruct(3)})
}

// edit makes a random change, and reports whether a node must accept it if the version is raised.
func (d *design) edit() (harmless bool) {
	command := pick(d.rand, d.commands)
	s := command.arg
	for inner := s; inner.leaf == nil; inner = pick(d.rand, inner.parts) {
		if inner.kind == reflect.Struct {
			s = inner
		}
	}
	part := pick(d.rand, s.parts)
	if d.rand.IntN(3) > 0 {
		pick(d.rand, []func(){
			d.addCommand,
			func() { s.parts = append(s.parts, d.newShape(2)) },
			func() { slices.Reverse(s.parts) },
			func() { d.counters = append(d.counters, d.newName()) },
			func() { d.migration = func(*any, Env) {} },
		})()
		return true
	}
	pick(d.rand, []func(){
		func() { part.name = d.newName() },
		func() { s.parts = s.parts[1:] },
		func() { *part = shape{name: part.name, leaf: pick(d.rand, leafTypes)} },
		func() { *part = shape{name: part.name, kind: reflect.Pointer, parts: []*shape{new(*part)}} },
		func() { command.name = d.newName() },
		func() { command.list = d.newName() },
		func() { d.commands = d.commands[1:] },
		func() { d.counters[0] = d.newName() },
		func() { d.migration = func(*any, Env) { panic("a mistake") } },
	})()
	return false
}

// move makes a command use a new list.
func (d *design) move(c *commandDesign) {
	c.movedTo = d.newName()
	d.migration = func(s *any, _ Env) {
		state := (*s).(reflect.Value)
		state.FieldByName(c.movedTo).Set(state.FieldByName(c.list))
		state.FieldByName(c.list).SetZero()
	}
}

// fill gives most parts of v a value.
func (d *design) fill(v reflect.Value) {
	d.serial++
	switch p := v.Addr().Interface().(type) {
	case *time.Time:
		*p = time.Unix(int64(d.serial), 0).UTC()
		return
	case *big.Int:
		p.SetInt64(int64(d.serial))
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(d.newName())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		d.fill(v.Index(0))
	case reflect.Map:
		elem := reflect.New(v.Type().Elem()).Elem()
		d.fill(elem)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf(d.newName()), elem)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		d.fill(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			if d.rand.IntN(4) > 0 {
				d.fill(field)
			}
		}
	default:
		v.Set(reflect.ValueOf(d.serial).Convert(v.Type()))
	}
}

// leaves lists the data in v, without using the codec.
func leaves(v reflect.Value) (all []string) {
	switch {
	case v.IsZero():
	case slices.Contains(leafTypes, v.Type()):
		return []string{fmt.Sprint(v.Interface())}
	case v.Kind() == reflect.Pointer:
		return leaves(v.Elem())
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			all = append(all, leaves(field)...)
		}
	default:
		for _, elem := range v.Seq2() {
			all = append(all, leaves(elem)...)
		}
	}
	return all
}

// contents is the data of a generated state.
type contents struct {
	Leaves   []string
	Counters []int64
}

// generated is a build of a design.
type generated struct {
	program
	app   *App[any]
	names []string
	dump  *Query[struct{}, contents]
}

func (d *design) build(t *testing.T, version int) *generated {
	mustCompile := func(of reflect.Type, use codec.Use) *codec.Codec {
		c, err := codec.For(of, use)
		check(t, err)
		return c
	}
	state := &shape{kind: reflect.Struct}
	for _, c := range d.commands {
		state.parts = append(state.parts, &shape{name: c.list, kind: reflect.Slice, parts: []*shape{c.arg}})
		if c.movedTo != "" {
			state.parts = append(state.parts, &shape{name: c.movedTo, kind: reflect.Slice, parts: []*shape{c.arg}})
		}
	}
	for _, name := range d.counters {
		state.parts = append(state.parts, &shape{name: name, leaf: reflect.TypeFor[int64]()})
	}
	stateType := state.goType()
	app := &App[any]{state: mustCompile(stateType, codec.State), commands: map[string]*handler[any]{},
		queries: map[string]*handler[any]{}, migrations: map[int]func(*any, Env){}}
	app.valueOf = func(s *any) reflect.Value {
		*s = reflect.New(stateType).Elem()
		return (*s).(reflect.Value)
	}
	if d.migration != nil {
		app.Migrate(1, d.migration)
	}
	g := &generated{program: program{create: app.NewStateMachine, version: version}, app: app}
	for _, c := range d.commands {
		argType := c.arg.goType()
		arg := mustCompile(argType, codec.Message)
		app.commands[c.name] = &handler[any]{versions{last: wire.VersionMax}, codecs{arg, arg}, argType, c.body(argType)}
		g.names = append(g.names, c.name)
	}
	g.dump = NewQuery(app, "dump", func(s *any, _ Env, _ struct{}) (c contents, _ error) {
		for _, field := range (*s).(reflect.Value).Fields() {
			if field.CanInt() {
				c.Counters = append(c.Counters, field.Int())
			} else {
				c.Leaves = append(c.Leaves, leaves(field)...)
			}
		}
		slices.Sort(c.Leaves)
		return c, nil
	})
	return g
}

func (c commandDesign) body(argType reflect.Type) func(*any, *Env, codecs) runner {
	return func(s *any, _ *Env, inForce codecs) runner {
		return func(dst, encoded []byte, unknown codec.Unknown) []byte {
			arg := reflect.New(argType).Elem()
			if inForce.arg.Decode(encoded, arg, unknown) != nil {
				return append(dst, replyArgument)
			}
			if c.picky && len(encoded)%3 == 0 {
				return append(dst, replyError)
			}
			state := (*s).(reflect.Value)
			list := state.FieldByName(cmp.Or(c.movedTo, c.list))
			list.Set(reflect.Append(list, arg))
			for _, field := range state.Fields() {
				if field.CanInt() {
					field.SetInt(field.Int() + 1)
				}
			}
			dst, _ = inForce.result.Append(append(dst, replyOK), arg)
			return dst
		}
	}
}

// rollout follows what a cluster has acknowledged.
type rollout struct {
	*cluster
	design *design
	leaves []string
	calls  int64
}

// load sends calls from the clients of a build, at times while a node is cut off, has crashed or has lost its data.
func (r *rollout) load(client *generated, mayBeRefused bool) {
	victim := pick(r.design.rand, nodeIDs)
	others := slices.DeleteFunc(slices.Clone(nodeIDs), func(id wire.NodeID) bool { return id == victim })
	switch r.design.rand.IntN(15) {
	case 0:
		r.Net.Isolate(victim, true)
	case 1:
		r.crash(victim)
	case 2:
		r.wipe(victim)
	default:
		others = nodeIDs
	}
	r.call(client, others, mayBeRefused)
	r.Net.Heal()
	if r.Nodes[victim] == nil {
		check(r.t, r.deploy(r.runs[victim], victim))
	}
}

// call sends calls through random nodes, which take snapshots at random.
func (r *rollout) call(client *generated, through []wire.NodeID, mayBeRefused bool) {
	random := r.design.rand
	for range 1 + random.IntN(4) {
		name := pick(random, client.names)
		h := client.app.commands[name]
		arg := reflect.New(h.argType).Elem()
		r.design.fill(arg)
		req, err := h.arg.Append(codec.AppendBytes(nil, name), arg)
		check(r.t, err)
		g := r.group(pick(random, through))
		reply, err := g.Do(r.t.Context(), req)
		check(r.t, err)
		if reply[0] == replyOK {
			r.leaves = append(r.leaves, leaves(arg)...)
			r.calls++
		} else if !mayBeRefused {
			r.t.Fatalf("a call of %s is refused with %d", name, reply[0])
		}
		if random.IntN(5) == 0 {
			check(r.t, errOf(g.Snapshot(r.t.Context())))
		}
	}
}

// verify checks that all nodes have exactly what was acknowledged. A counter that a build lacks counts as zero.
func (r *rollout) verify(b *generated) {
	slices.Sort(r.leaves)
	var counters []int64
	for _, id := range nodeIDs {
		got, err := b.dump.Read(r.t.Context(), r.group(id), struct{}{})
		check(r.t, err)
		got.Counters = slices.DeleteFunc(got.Counters, func(n int64) bool { return n == 0 })
		if counters == nil {
			counters = append([]int64{r.calls}, got.Counters[1:]...)
		}
		if !slices.Equal(got.Leaves, r.leaves) || !slices.Equal(got.Counters, counters) {
			r.t.Fatalf("node %d has %v, want %v and %v", id, got, r.leaves, counters)
		}
	}
	if strings.Contains(r.log.String(), "differ from this node's") {
		r.t.Fatal("a node has reported a divergence")
	}
}

func newDesign(seed int) *design {
	d := &design{rand: rand.New(rand.NewPCG(uint64(seed), 0)), counters: []string{"Calls"}}
	for range 3 {
		d.addCommand()
	}
	return d
}

// tryBodies changes what a command does, and deploys that in turn, at once or by a restore. It returns the refusal.
func tryBodies(t *testing.T, d *design) error {
	old := d.build(t, 0)
	r := &rollout{cluster: newCluster(t, false, old.program), design: d}
	r.load(old, false)
	r.call(old, nodeIDs, false)
	r.verify(old)
	plan := pick(d.rand, []string{"in turn", "at once", "restore"})
	crashes := plan != "restore" && d.rand.IntN(2) == 0
	command := pick(d.rand, d.commands)
	version := 1
	switch d.rand.IntN(3) {
	case 0:
		d.move(command)
	case 1:
		d.counters = append(d.counters, d.newName())
	default:
		command.picky = true
		version = d.rand.IntN(2)
		crashes = crashes && version == 1 && plan == "in turn" // the manual says that nothing else checks a replay
	}
	edited := d.build(t, version)
	if plan == "restore" {
		r.restore()
	}
	var refusal error
	for _, id := range nodeIDs {
		if crashes && refusal == nil {
			r.crash(id)
		}
		if plan == "in turn" && refusal == nil {
			refusal = r.deploy(edited.program, id)
		}
	}
	if plan != "in turn" {
		r.Close()
		check(t, r.openAll(edited.program, nodeIDs...))
		if crashes {
			refusal = r.awaitAll()
		}
	}
	if refusal != nil {
		harmless := !command.picky && command.movedTo == ""
		if harmless || !crashes {
			t.Fatalf("a deployment (%s) is refused: %v", plan, refusal)
		}
		check(t, r.restartAll(old.program))
		r.log.reset() // the refused build has differed
		r.verify(old)
		check(t, r.restartAll(edited.program))
	}
	r.call(edited, nodeIDs, command.picky)
	r.awaitVersion(version)
	r.verify(edited)
	return refusal
}

// tryDeclarations takes a cluster through a canary, a rollback and an upgrade. It returns the canary's refusal.
func tryDeclarations(t *testing.T, d *design) error {
	old := d.build(t, 0)
	harmless := true
	for range 1 + d.rand.IntN(2) {
		harmless = d.edit() && harmless
	}
	edited := d.build(t, min(d.rand.IntN(6), 1))
	r := &rollout{cluster: newCluster(t, false, old.program), design: d}
	r.load(old, false)
	canary := pick(d.rand, nodeIDs)
	refusal := r.deploy(edited.program, canary)
	if refusal == nil {
		r.load(edited, true)
		r.load(old, false)
		time.Sleep(6 * time.Second) // the replicas compare their states
		r.verify(old)
	} else if harmless && edited.version == 1 {
		t.Fatalf("a harmless edit is refused: %v", refusal)
	}
	check(t, r.deploy(old.program, canary))
	r.load(old, false)
	r.verify(old)
	if refusal != nil {
		expectError(t, refusal, "The data is intact")
		return refusal
	}
	for _, id := range nodeIDs {
		check(t, r.deploy(edited.program, id))
		r.load(edited, true)
		r.load(old, false)
	}
	r.awaitVersion(edited.version)
	r.load(edited, false)
	r.load(old, false)
	check(t, r.deploy(edited.program, canary))
	r.verify(edited)
	return nil
}

// Either all replicas keep equal and complete data, or a node refuses the build and the old one still has the data.
func TestGeneratedPairs(t *testing.T) {
	count := *pairCount
	if count == 0 {
		count = 8
		if testutil.LongEnabled() {
			count = 40
		}
	}
	var refusals []error
	for seed := range count {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				try := tryDeclarations
				if seed%2 == 1 {
					try = tryBodies
				}
				if err := try(t, newDesign(seed)); err != nil {
					refusals = append(refusals, err)
				}
			})
		})
	}
	t.Logf("%d pairs accepted, %d refused, for example:\n%.1000v", count-len(refusals), len(refusals),
		errors.Join(refusals...))
}
