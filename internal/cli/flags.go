package cli

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/spf13/pflag"
)

// Add defines a flag for each setting. It skips a setting that fs already has, so a command can redefine a shared
// setting by adding its own first.
func Add(fs *pflag.FlagSet, tables ...setting.Table) {
	for _, s := range slices.Concat(tables...) {
		if fs.Lookup(s.Name) != nil {
			continue
		}
		v := &Value{Setting: s}
		if s.Default != nil {
			if err := v.Replace(fmt.Sprint(s.Default)); err != nil {
				panic(fmt.Sprintf("BUG: default of --%s: %v", s.Name, err))
			}
		}
		if f := fs.VarPF(v, s.Name, s.Short, s.Usage); v.Type() == "bool" {
			f.NoOptDefVal = "true"
		}
	}
}

// Of returns the setting and value of a flag. For a flag that cobra has added, the setting is empty.
func Of(f *pflag.Flag) *Value {
	if v, ok := f.Value.(*Value); ok {
		return v
	}
	return &Value{Setting: setting.Setting{Section: setting.General, FlagOnly: true}}
}

// Lookup returns the setting and value of the named flag, or nil if there is no such flag.
func Lookup(fs *pflag.FlagSet, name string) *Value {
	if f := fs.Lookup(name); f != nil {
		return Of(f)
	}
	return nil
}

// Value is the pflag.Value of every setting.
type Value struct {
	setting.Setting
	texts []string // what a Parser has accepted
	adds  bool     // the next value of a list is added to the current one
}

func (v *Value) parser() (p setting.Parser) {
	p, _ = v.Value.(setting.Parser)
	return p
}

// Repeated reports whether the flag takes one element each time that it is given.
func (v *Value) Repeated() bool { return v.parser().Repeated }

// IsPath reports whether the value names a file or directory.
func (v *Value) IsPath() bool { return v.Kind == setting.File || v.Kind == setting.Dir }

// Type implements pflag.Value.
func (v *Value) Type() string {
	switch {
	case v.Choices != nil:
		return strings.Join(v.Choices, "|")
	case v.IsPath() && v.Repeated():
		return "stringArray"
	case v.Kind == "" || v.Kind == setting.Percent || v.IsPath():
		return strings.ToLower(v.Variable().Type().Name())
	}
	return v.Kind
}

// String implements pflag.Value.
func (v *Value) String() string {
	switch variable := v.Variable(); {
	case v.texts != nil:
		return strings.Join(v.texts, ",")
	case v.Kind == setting.Size:
		return units.ExactBytes(variable.Int())
	case v.parser().Set == nil || variable.Kind() == reflect.String ||
		variable.Type().Implements(reflect.TypeFor[fmt.Stringer]()):
		return fmt.Sprint(variable)
	}
	return ""
}

// Texts returns one value for each time that the flag must be given to reproduce the setting.
func (v *Value) Texts() []string {
	if v.Repeated() {
		return slices.Clone(v.texts)
	}
	return []string{v.String()}
}

// Set implements pflag.Value. A repeated list keeps its earlier elements, except those that text names again.
func (v *Value) Set(text string) error {
	if empty := []string{"", "none"}; v.adds && !slices.Contains(empty, v.String()) && !slices.Contains(empty, text) {
		name := func(element string) string { return strings.TrimSpace(strings.Split(element, "=")[0]) }
		added := strings.Split(text, ",")
		kept := slices.DeleteFunc(strings.Split(v.String(), ","), func(old string) bool {
			return slices.ContainsFunc(added, func(element string) bool { return name(element) == name(old) })
		})
		text = strings.Join(append(kept, added...), ",")
	}
	v.adds = v.List
	return v.Replace(text)
}

// Override makes the next value of each list in fs replace the list, as it would for any other setting.
func Override(fs *pflag.FlagSet) { fs.VisitAll(func(f *pflag.Flag) { Of(f).adds = false }) }

// Replace is like Set, but does not add to a list.
func (v *Value) Replace(text string) (err error) {
	switch p := v.parser(); {
	case v.Choices != nil:
		if text, err = OneOf(v.Choices...)(text); err == nil {
			v.Variable().SetString(text)
		}
	case p.Set == nil:
		err = v.parse(text)
	default:
		if err = p.Set(text); err == nil && p.Repeated {
			v.texts = append(v.texts, setting.HideSecret(text)) // texts are printed and recorded
		} else if err == nil {
			v.texts = []string{text}
		}
	}
	return err
}

// Split splits the value of an environment variable, or of a record's field, into the arguments for Set.
func (v *Value) Split(text string) (elements []string) {
	if !v.Repeated() {
		return []string{text}
	}
	continues := v.parser().Continues
	for piece := range strings.SplitSeq(text, ",") {
		piece = strings.TrimSpace(piece)
		if last := len(elements) - 1; last >= 0 && continues != nil && continues(elements[last], piece) {
			elements[last] += "," + piece
		} else if piece != "" {
			elements = append(elements, piece)
		}
	}
	return elements
}

// OneOf returns a parser that accepts only the given words.
func OneOf(choices ...string) func(string) (string, error) {
	return func(text string) (string, error) {
		if !slices.Contains(choices, text) {
			return "", fmt.Errorf("choose from %s%s", strings.Join(choices, ", "), DidYouMean(text, choices))
		}
		return text, nil
	}
}

// ListOf returns a parser for a comma-separated list of different elements.
func ListOf[T comparable](most int, parse func(string) (T, error)) func(string) ([]T, error) {
	return func(text string) (all []T, err error) {
		for word := range strings.SplitSeq(text, ",") {
			one, err := parse(strings.TrimSpace(word))
			switch {
			case err != nil:
				return nil, err
			case slices.Contains(all, one):
				return nil, fmt.Errorf("%v is listed twice", one)
			case len(all) == most:
				return nil, fmt.Errorf("the list can have at most %d entries", most)
			}
			all = append(all, one)
		}
		return all, nil
	}
}

// Format returns the setting --format of a command that prints text or JSON.
func Format(to *string, usage string) setting.Setting {
	return setting.Setting{Name: "format", Value: to, Choices: []string{"text", "json"}, Default: "text",
		Section: setting.Output, Usage: "output format" + usage}
}
