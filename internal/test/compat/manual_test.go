package compat

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	selector = regexp.MustCompile(`\w+\.\w+`)
	quoted   = regexp.MustCompile("`[\\w.\\[\\]]+`|\"\\w+\":")
	word     = regexp.MustCompile(`\w+`)
)

// shownInManual returns the promises of a new release. A Go name is one if it was one before, or if a user's page or an
// example names it. A newly promised type brings all its members. A JSON field is one if a page names it.
func shownInManual(t *testing.T, before, goLines, others []string) []string {
	var manual strings.Builder
	isShown := func(file string) bool {
		return !strings.Contains(file, "/internals/") && slices.Contains([]string{".md", ".yaml", ".go"}, path.Ext(file))
	}
	for _, file := range files(t, isShown, "README.md", "docs", "examples") {
		manual.WriteString(read(t, file))
	}
	named := setOf(selector.FindAllString(manual.String(), -1))
	members := setOf(word.FindAllString(strings.Join(quoted.FindAllString(manual.String(), -1), " "), -1))
	promised := map[string]bool{}
	for _, line := range before {
		promised[strings.Fields(line)[1]] = true
	}

	var shown []string
	for _, line := range goLines {
		name := strings.Fields(line)[1]
		owner, member := strings.TrimSuffix(name, path.Ext(name)), path.Ext(name)
		_, typeName, isMember := strings.Cut(owner, ".")
		isNew := named[path.Base(name)]
		if isMember && promised[owner] {
			isNew = named[typeName+member]
		} else if isMember {
			isNew = named[path.Base(owner)]
		}
		if promised[name] || isNew {
			shown = append(shown, line)
		}
	}
	for _, line := range others {
		if words := strings.Fields(line); words[0] != "json" || members[words[2]] {
			shown = append(shown, line)
		}
	}
	slices.Sort(shown)
	return slices.Compact(shown)
}

func setOf(list []string) map[string]bool {
	set := map[string]bool{}
	for _, s := range list {
		set[s] = true
	}
	return set
}
