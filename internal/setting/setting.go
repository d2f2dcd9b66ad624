// Package setting describes the settings of the command. A setting is declared once, as a row of a table. Its flag,
// environment variable, line in a configuration file, help, validation and place in a record all follow from that row.
package setting

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Setting is one row of a Table. Only Name, Value and Usage are required.
type Setting struct {
	Name  string
	Short string // one-letter name

	// Value is a pointer to the variable, or a Parser. The variable's current value is the default, unless Default is
	// set.
	Value   any
	Default any // parsed from its text, like a value that the user gave

	Kind string // one of the kinds below, or for a Parser the name of the value in the help
	List bool   // the value is a comma-separated list, and a repeated flag adds to it
	// Join turns a YAML list into the value of a setting that has several parts, but that a repeated flag replaces.
	Join    func(elements []string) string
	Choices []string // the valid values of a string
	Range   Range

	// Usage describes the setting. The part before the first "; " must stand on its own, because -h shows only that.
	Usage    string
	Section  string                      // heading in the help
	Suggest  []string                    // values or list elements for shell completion
	Complete func(typed string) []string // replaces Suggest for a value that is completed in parts

	FlagOnly bool // only the command line may give it, and not the environment or a file

	// Ignored says when the setting has no effect. A user who sets it anyway gets a warning.
	Ignored Rules

	// Record is the setting's key in the configuration of a run's record, without any "_ns". It starts with "extra." if
	// the setting has no field of its own there, and is empty if the setting is not recorded.
	Record   string
	OwnOnly  bool // it tunes our engine, so it has no effect on another system
	Local    bool // it only matters on the user's machine, so runs that differ in it count as the same
	UserOnly bool // it names a program or host, so it is never taken from a record, which may come from anyone

	Format func() string // the value under an "extra." key, if fmt would not print it as the flag takes it
	Needs  Need          // what a run must have if this setting is chosen

	NoSlices   bool // if it is chosen, compare needs full runs; for example, a slice ends before a slow link is full
	NoLockstep bool // compare's lockstep runs leave it out, because they have their own load, or would take minutes
}

// Joined returns a Setting.Join that writes prefix, and then the elements with sep between them.
func Joined(prefix, sep string) func([]string) string {
	return func(elements []string) string { return prefix + strings.Join(elements, sep) }
}

// A Need is the kind of cluster to which a setting of a run applies. The zero value is any cluster.
type Need int

// These are the kinds of cluster that a setting can need.
const (
	StartedCluster Need = iota + 1 // the run starts it
	StartedEngine                  // the run starts it, and it runs our engine
)

// Text returns the value as a record holds it.
func (s *Setting) Text() string {
	if s.Format != nil {
		return s.Format()
	}
	return fmt.Sprint(s.Variable())
}

// These kinds change how a number or string is parsed.
const (
	Size    = "size"    // bytes, with an optional unit
	Percent = "percent" // a fraction, which may be given as a percentage
	File    = "file"    // a path, in which a leading ~ is expanded
	Dir     = "dir"     // like File
)

// Variable returns the variable that holds the setting's value.
func (s *Setting) Variable() reflect.Value {
	if p, ok := s.Value.(Parser); ok {
		return reflect.ValueOf(p.To).Elem()
	}
	return reflect.ValueOf(s.Value).Elem()
}

// A Parser is the value of a setting that has its own syntax.
type Parser struct {
	To       any // pointer to the variable
	Set      func(text string) error
	Repeated bool // Set adds one element, and the flag may be given several times

	// Continues reports whether the comma between two pieces of an environment variable belongs to an element instead
	// of separating two. It is nil if elements contain no commas.
	Continues func(before, after string) bool
}

// Parsed returns a Parser that stores the result of parse in to.
func Parsed[T any](to *T, parse func(string) (T, error)) Parser {
	return Parser{To: to, Set: func(text string) error {
		v, err := parse(text)
		if err == nil {
			*to = v
		}
		return err
	}}
}

// Repeated returns a Parser that appends the result of parse to a slice.
func Repeated[T any](to *[]T, parse func(string) (T, error), continues func(before, after string) bool) Parser {
	p := Parsed(to, func(text string) ([]T, error) {
		v, err := parse(text)
		return append(*to, v), err
	})
	p.Repeated, p.Continues = true, continues
	return p
}

// A Range holds the valid values of a number, size or duration. The library packages treat zero as "use the default",
// so without this check a user who types 0 would silently get another value. The zero Range accepts everything.
type Range struct {
	Low, High float64
	Hint      string // advice that is appended to the error message
}

// Between returns the Range from low to high, inclusive.
func Between[T ~int | ~int64 | float64](low, high T, hint string) Range {
	return Range{float64(low), float64(high), hint}
}

// Flags gives a Rule access to the command line.
type Flags interface {
	Text(name string) string // the value of a flag, or "" if the command has no such flag
	Changed(name string) bool
	Arg(i int) string
}

// A Rule is a condition under which a setting has no effect.
type Rule struct {
	When func(Flags) bool
	Why  string
}

// Rules is a list of conditions, of which any one is enough.
type Rules []Rule

// When returns a single Rule.
func When(when func(Flags) bool, why string) Rules { return Rules{{when, why}} }

// If returns the Rule that holds if another flag has the given value.
func If(name, value, why string) Rules {
	return When(func(f Flags) bool { return f.Text(name) == value }, why)
}

// Unless returns the Rule that holds if another flag does not have the given value.
func Unless(name, value, why string) Rules {
	return When(func(f Flags) bool { return f.Text(name) != value }, why)
}

// A Table lists settings in the order of the help, with the most commonly used first.
type Table []Setting

// The sections of the help that several commands share.
const (
	Load     = "Load"
	Cluster  = "Cluster"
	Systems  = "Other systems and hosts"
	Checks   = "Faults and checks"
	Output   = "Output"
	Machine  = "This machine"
	Protocol = "Protocol options"
	Tuning   = "Engine tuning"
	General  = "General"
)

// Shared lists the shared sections in the order of the help. They follow a command's own sections.
var Shared = []string{Load, Cluster, Systems, Checks, Output, Machine, Protocol, Tuning, General}

// In puts the rows into a section of the help, and returns them.
func In(section string, t Table) Table {
	for i := range t {
		t[i].Section = section
	}
	return t
}

// Only returns the rows with the given space-separated names.
func (t Table) Only(names string) Table {
	return slices.DeleteFunc(slices.Clone(t), func(s Setting) bool {
		return !slices.Contains(strings.Fields(names), s.Name)
	})
}

// Chosen returns the rows whose values are neither empty nor the default. defaults is the same table for other variables.
func (t Table) Chosen(defaults Table) (chosen Table) {
	for i, s := range t {
		v := s.Variable()
		empty := v.IsZero()
		if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
			empty = v.Len() == 0
		}
		usual := s.Text() == defaults[i].Text() || s.Default != nil && s.Text() == fmt.Sprint(s.Default)
		if !empty && !usual {
			chosen = append(chosen, s)
		}
	}
	return chosen
}
