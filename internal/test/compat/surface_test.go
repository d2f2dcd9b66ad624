//go:build compat

package compat

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// surface holds the names in one source tree that users can depend on.
type surface struct {
	api     string   // file with the exported API, in apidiff's format
	names   []string // each begins with its kind, such as "flag" or "metric"
	structs []jsonStruct

	exported []string // every exported name of the public packages, with the fields and methods

	// These describe the exported types of the public packages, by names such as "engine/kv.KV".
	aliases map[string]string   // the type that an alias stands for
	members map[string][]string // each field and method, or the underlying type if it is no struct or interface
}

// jsonStruct is a struct type that has json tags.
type jsonStruct struct {
	name   string   // package and type, or package and file if the struct is anonymous
	named  bool     // false if the struct is anonymous
	fields []string // the name and JSON type of each field
}

// inspect returns the surface of the source tree in dir.
func inspect(t *testing.T, dir, apidiff string) *surface {
	dir, err := filepath.Abs(dir)
	if err != nil {
		t.Fatal(err)
	}
	s := &surface{api: filepath.Join(t.TempDir(), "api"), aliases: map[string]string{}, members: map[string][]string{}}
	run(t, dir, apidiff, "-m", "-w", s.api, module)
	s.addSource(t, dir)
	binary := buildWithLister(t, dir)
	s.names = append(s.names, strings.Split(strings.TrimSpace(run(t, dir, binary, "list-commands")), "\n")...)
	if slices.Contains(s.names, "flag paxbench serve --http") { // The first release has no metrics.
		s.addMetrics(t, binary)
	}
	slices.Sort(s.names)
	s.names = slices.Compact(s.names)
	return s
}

// summary returns the number of names of each kind.
func (s *surface) summary() string {
	count := map[string]int{}
	for _, name := range s.names {
		count[strings.Fields(name)[0]]++
	}
	for _, st := range s.structs {
		count["json"] += len(st.fields)
	}
	return fmt.Sprintf("%d commands, %d flags, %d exit codes, %d routes, %d JSON fields, %d metrics",
		count["command"], count["flag"], count["exit"], count["route"], count["json"], count["metric"])
}

// buildWithLister builds the command with testdata/lister.go added to its package. Help texts and shell completion
// cannot replace the lister, because they omit hidden commands and flags.
func buildWithLister(t *testing.T, dir string) string {
	lister, err := filepath.Abs("testdata/lister.go")
	if err != nil {
		t.Fatal(err)
	}
	tmp := t.TempDir()
	overlay, binary := filepath.Join(tmp, "overlay.json"), filepath.Join(tmp, "paxbench")
	// The name sorts last, so the lister's init function runs after all others.
	text := fmt.Appendf(nil, `{"Replace": {%q: %q}}`, filepath.Join(dir, "cmd/paxbench/zz_lister.go"), lister)
	if err := os.WriteFile(overlay, text, 0o644); err != nil {
		t.Fatal(err)
	}
	run(t, dir, "go", "build", "-overlay", overlay, "-ldflags=-s", "-o", binary, "./cmd/paxbench")
	return binary
}

// addMetrics starts a single node and adds the types and series of the metrics that it serves.
func (s *surface) addMetrics(t *testing.T, binary string) {
	// --peers needs a real port even though a single node never dials it, so the test reserves one.
	reserved, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer reserved.Close()
	node := exec.Command(binary, "serve", "--node", "1", "--cluster-id", "7", "--peers", "1="+reserved.Addr().String(),
		"--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir", t.TempDir(), "--bootstrap", "--ready", "json")
	var log strings.Builder
	node.Stderr = &log
	stdout, err := node.StdoutPipe()
	if err == nil {
		err = node.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	stop := func() { node.Process.Kill(); node.Wait() }
	defer stop()
	var ready struct{ HTTP string }
	if err := json.NewDecoder(stdout).Decode(&ready); err != nil {
		stop()
		t.Fatalf("the node did not start: %v\n%s", err, &log)
	}
	response, err := http.Get("http://" + ready.HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	before := len(s.names)
	version := regexp.MustCompile(`version="[^"]*"`) // Its value differs between builds.
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if line := lines.Text(); strings.HasPrefix(line, "# TYPE paxbench_") {
			s.names = append(s.names, "metric "+strings.TrimPrefix(line, "# TYPE "))
		} else if strings.HasPrefix(line, "paxbench_") {
			s.names = append(s.names, "series "+version.ReplaceAllString(line[:strings.LastIndex(line, " ")],
				"version"))
		}
	}
	if len(s.names) == before {
		t.Fatalf("/metrics has no metric whose name begins with paxbench_ (%s)", response.Status)
	}
}

// addSource type-checks every package of the tree and adds its JSON fields, exit codes and HTTP routes.
func (s *surface) addSource(t *testing.T, dir string) {
	exports, fset := map[string]string{}, token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})}
	// go list prints each package after its dependencies.
	list := run(t, dir, "go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles", "./...")
	for packages := json.NewDecoder(strings.NewReader(list)); packages.More(); {
		var p struct {
			ImportPath, Dir, Export string
			GoFiles                 []string
		}
		if err := packages.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		name, ours := strings.CutPrefix(p.ImportPath, module+"/")
		if !ours || strings.HasPrefix(name, "internal/test") {
			continue
		}
		var files []*ast.File
		for _, file := range p.GoFiles {
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}}
		checked, err := config.Check(p.ImportPath, fset, files, info)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(name, "internal/") {
			s.addTypes(name, checked)
			s.addExported(name, checked)
		}
		for i, f := range files {
			s.addFile(name, p.GoFiles[i], f, info)
		}
	}
}

// addTypes adds the exported types of a public package.
func (s *surface) addTypes(path string, pkg *types.Package) {
	text := func(t types.Type) string {
		return strings.ReplaceAll(types.TypeString(unnamed(t), nil), module+"/", "")
	}
	for _, name := range pkg.Scope().Names() {
		o, ok := pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok || !o.Exported() {
			continue
		}
		owner, receiver := path+"."+name, types.Type(types.NewPointer(o.Type()))
		if o.IsAlias() {
			s.aliases[owner] = text(types.Unalias(o.Type()))
		}
		add := func(member types.Object) {
			if member.Exported() {
				s.members[owner] = append(s.members[owner], member.Name()+" "+text(member.Type()))
			}
		}
		switch u := o.Type().Underlying().(type) {
		case *types.Struct:
			for f := range u.Fields() {
				add(f)
			}
			if types.Comparable(u) {
				s.members[owner] = append(s.members[owner], "is comparable")
			}
		case *types.Interface:
			receiver = o.Type()
			// A new method would break the types that implement the interface.
			s.members[owner] = append(s.members[owner], fmt.Sprintf("has %d methods", u.NumMethods()))
		default:
			s.members[owner] = append(s.members[owner], "is "+text(u))
		}
		for m := range types.NewMethodSet(receiver).Methods() {
			add(m.Obj())
		}
	}
}

// unnamed returns t without the names of its parameters and results, which callers cannot depend on.
func unnamed(t types.Type) types.Type {
	sig, ok := t.(*types.Signature)
	if !ok {
		return t
	}
	strip := func(list *types.Tuple) *types.Tuple {
		var vars []*types.Var
		for v := range list.Variables() {
			vars = append(vars, types.NewParam(token.NoPos, nil, "", unnamed(v.Type())))
		}
		return types.NewTuple(vars...)
	}
	return types.NewSignatureType(nil, nil, nil, strip(sig.Params()), strip(sig.Results()), sig.Variadic())
}

var exitCode = regexp.MustCompile(`^[eE]xit[A-Z]`)

func (s *surface) addFile(pkg, file string, f *ast.File, info *types.Info) {
	command := strings.HasPrefix(pkg, "cmd/paxbench") || strings.HasSuffix(pkg, "/nodehttp")
	declared := map[ast.Expr]bool{}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.TypeSpec:
			declared[n.Type] = true
			s.addStruct(pkg+"."+n.Name.Name, true, info.TypeOf(n.Type))
		case *ast.StructType:
			if !declared[n] {
				s.addStruct(pkg+"/"+file, false, info.TypeOf(n))
			}
		case *ast.Ident:
			if c, ok := info.Defs[n].(*types.Const); ok && command && exitCode.MatchString(n.Name) {
				s.names = append(s.names, fmt.Sprintf("exit %s = %v", n.Name[len("exit"):], c.Val()))
			}
		case *ast.CallExpr:
			if m, ok := n.Fun.(*ast.SelectorExpr); ok && command &&
				(m.Sel.Name == "Handle" || m.Sel.Name == "HandleFunc") {
				if pattern := info.Types[n.Args[0]].Value; pattern != nil {
					s.names = append(s.names, "route "+constant.StringVal(pattern))
				}
			}
		}
		return true
	})
}

func (s *surface) addStruct(name string, named bool, typ types.Type) {
	if fields, tagged := jsonFields(typ); tagged {
		s.structs = append(s.structs, jsonStruct{name, named, fields})
	}
}

// jsonFields returns the fields that encoding/json writes for a struct, including embedded fields. It also
// reports whether any of them has a json tag.
func jsonFields(typ types.Type) (fields []string, tagged bool) {
	if p, ok := typ.Underlying().(*types.Pointer); ok {
		typ = p.Elem()
	}
	st, ok := typ.Underlying().(*types.Struct)
	for i := 0; ok && i < st.NumFields(); i++ {
		f := st.Field(i)
		tag := reflect.StructTag(st.Tag(i)).Get("json")
		name, options, _ := strings.Cut(tag, ",")
		switch {
		case tag == "-":
		case f.Embedded() && name == "":
			inner, innerTagged := jsonFields(f.Type())
			fields, tagged = append(fields, inner...), tagged || innerTagged
		case f.Exported():
			kind := jsonType(f.Type())
			if strings.Contains(options, "string") {
				kind = "string"
			}
			fields, tagged = append(fields, fmt.Sprintf("%q %s", cmp.Or(name, f.Name()), kind)), tagged || tag != ""
		}
	}
	return fields, tagged
}

// jsonType returns the JSON type that encoding/json writes for a Go type.
func jsonType(typ types.Type) string {
	for _, marshaler := range [][2]string{{"MarshalJSON", "custom"}, {"MarshalText", "string"}} {
		if method, _, _ := types.LookupFieldOrMethod(typ, true, nil, marshaler[0]); method != nil {
			return marshaler[1]
		}
	}
	switch u := typ.Underlying().(type) {
	case *types.Basic:
		if u.Info()&types.IsNumeric != 0 {
			return "number"
		}
		return u.Name()
	case *types.Pointer:
		return jsonType(u.Elem())
	case *types.Slice:
		return "[]" + jsonType(u.Elem())
	case *types.Array:
		return "[]" + jsonType(u.Elem())
	}
	return "object"
}
