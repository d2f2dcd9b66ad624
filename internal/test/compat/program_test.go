package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// This file lists what the program offers. It reads the reference pages where other tests tie them to the code.

var (
	flagList   = regexp.MustCompile("^\\| `-[^`]*`|^As in .*")
	flagName   = regexp.MustCompile("[` ](--?[a-z][\\w-]*)")
	metricRow  = regexp.MustCompile("(?m)^\\| `(paxbench_\\w+)` \\| (\\w+) ")
	openAPIKey = regexp.MustCompile(`(?m)^  (/\S+):$|^    (get|put|post|delete):$`)
	handler    = regexp.MustCompile(`HandleFunc\("([^"]+)"`)
)

func commandsAndMetrics(t *testing.T) (lines []string) {
	_, page, _ := strings.Cut(read(t, root+"/docs/reference/commands.md"), "\n## Settings\n")
	for _, section := range strings.Split(page, "\n## ")[1:] {
		command, rows, _ := strings.Cut(section, "\n")
		lines = append(lines, "command "+command)
		for row := range strings.Lines(rows) {
			for _, m := range flagName.FindAllStringSubmatch(flagList.FindString(row), -1) {
				lines = append(lines, "flag "+command+" "+m[1])
			}
		}
	}
	for _, m := range metricRow.FindAllStringSubmatch(read(t, root+"/docs/reference/metrics.md"), -1) {
		lines = append(lines, "metric "+m[1]+" "+m[2])
	}
	return lines
}

func routes(t *testing.T) (lines []string) {
	var path string
	for _, m := range openAPIKey.FindAllStringSubmatch(read(t, root+"/docs/reference/openapi.yaml"), -1) {
		if m[1] != "" {
			path = m[1]
		} else {
			lines = append(lines, "route "+strings.ToUpper(m[2])+" "+path)
		}
	}
	for _, file := range sources(t) {
		for _, m := range handler.FindAllStringSubmatch(read(t, file), -1) {
			lines = append(lines, "route "+m[1])
		}
	}
	return lines
}

// jsonFields returns a line such as "json Entry key" for each tagged field of a named struct. It leaves out the package,
// so that a type may move.
func jsonFields(t *testing.T) (lines []string) {
	for _, name := range sources(t) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok {
				lines = append(lines, taggedFields(spec)...)
			}
		}
	}
	return lines
}

func taggedFields(spec *ast.TypeSpec) (lines []string) {
	for node := range ast.Preorder(spec) {
		if field, ok := node.(*ast.Field); ok && field.Tag != nil {
			if member := jsonName(reflect.StructTag(strings.Trim(field.Tag.Value, "`"))); member != "" {
				lines = append(lines, "json "+spec.Name.Name+" "+member)
			}
		}
	}
	return lines
}

// jsonName returns the name that a tag gives to its field, or "" if there is none.
func jsonName(tag reflect.StructTag) string {
	name, _, _ := strings.Cut(tag.Get("json"), ",")
	return strings.TrimPrefix(name, "-")
}

// sources returns the product's Go files, without tests.
func sources(t *testing.T) []string {
	return files(t, func(path string) bool {
		return strings.HasSuffix(path, ".go") && !strings.Contains(path, "test") && !strings.Contains(path, "/peers/")
	}, "wire", "engine", "bench", "cmd", "internal")
}

// files returns the wanted files under the given parts of the repository.
func files(t *testing.T, wanted func(path string) bool, parts ...string) (paths []string) {
	for _, part := range parts {
		err := filepath.WalkDir(filepath.Join(root, part), func(path string, _ fs.DirEntry, err error) error {
			if wanted(path) {
				paths = append(paths, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return paths
}
