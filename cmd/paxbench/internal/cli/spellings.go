package cli

import (
	"errors"
	"fmt"
	"math/big"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/input"
	"github.com/spf13/pflag"
)

// pflag's own types accept Go syntax and return strconv's errors. This file wraps them, so that they accept what people
// type (yes, 95%, 1e6, ~/bench) and explain what they reject. The environment and the configuration file set the same
// flags, so they accept the same spellings.

// shareFlags lists the float flags that are a fraction of something, and may therefore be given as a percentage.
var shareFlags = []string{"reads", "value-ratio", "usual", "overload"}

// pathFlags maps the name of each string flag that holds a path to the kind of path: "file" or "dir".
var pathFlags = map[string]string{
	"config": "file", "output": "file", "history": "file", "tls": "file", "binary-a": "file", "binary-b": "file",
	"node-binary": "file", "readme": "file", "family": "file",
	"data-dir": "dir", "dir": "dir", "profile": "dir", "from": "dir", "to": "dir", "record": "dir", "plots": "dir",
}

// AdaptFlags wraps the flags of pflag's own types. It must be called for every flag set, and may be called repeatedly.
func AdaptFlags(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch f.Value.(type) {
		case lenientValue, PathValue:
			return
		}
		switch f.Value.Type() {
		case "bool":
			f.Value = lenientValue{f.Value, setBool}
		case "int", "int64", "uint", "uint32", "uint64":
			f.Value = lenientValue{f.Value, setInteger}
		case "duration":
			f.Value = lenientValue{f.Value, setDuration}
		case "float64":
			if slices.Contains(shareFlags, f.Name) {
				f.Value = lenientValue{f.Value, setShare}
			} else {
				f.Value = lenientValue{f.Value, setFloat}
			}
		case "string", "stringArray":
			if kind := pathFlags[f.Name]; kind != "" {
				f.Value = PathValue{f.Value, kind}
			}
		}
	})
}

// A lenientValue is a flag value whose text is translated by set before pflag parses it.
type lenientValue struct {
	pflag.Value
	set func(v pflag.Value, text string) error
}

func (l lenientValue) Set(text string) error { return l.set(l.Value, strings.TrimSpace(text)) }

var boolWords = map[string]bool{
	"true": true, "t": true, "yes": true, "y": true, "on": true, "1": true,
	"false": false, "f": false, "no": false, "n": false, "off": false, "0": false,
}

func setBool(v pflag.Value, text string) error {
	b, ok := boolWords[strings.ToLower(text)]
	if !ok {
		return errors.New("it must be true or false (or yes, no, on, off)")
	}
	return v.Set(strconv.FormatBool(b))
}

// scientific matches numbers such as 1e6, 2.5e3 and 3.0. It does not match 1.000, which means one thousand in many
// countries.
var scientific = regexp.MustCompile(`^[+-]?\d{1,20}((\.\d{1,20})?[eE]\+?\d{1,2}|\.00?)$`)

func setInteger(v pflag.Value, text string) error {
	text = input.Decimal(text)
	if scientific.MatchString(text) {
		// A big.Rat is exact, whereas a float64 would round a large seed.
		if r, ok := new(big.Rat).SetString(text); ok && r.IsInt() {
			text = r.Num().String()
		}
	}
	switch err := v.Set(text); {
	case err == nil:
		return nil
	case errors.Is(err, strconv.ErrRange):
		return errors.New("the number is out of range")
	case strings.HasPrefix(v.Type(), "uint") && strings.HasPrefix(text, "-"):
		return errors.New("it must be a whole number that is not negative")
	}
	return errors.New("it must be a whole number, as in 3, 1_000 or 1e6")
}

func setFloat(v pflag.Value, text string) error {
	if v.Set(text) != nil {
		return errors.New("it must be a number, as in 2.5, 1_000 or 1e6")
	}
	return nil
}

func setShare(v pflag.Value, text string) error {
	if v.Set(FromPercent(text)) != nil {
		return errors.New("it must be a number or a percentage, as in 0.95 or 95%")
	}
	return nil
}

// FromPercent rewrites a percentage such as 95% as a plain number, and returns other text unchanged. It appends an
// exponent instead of dividing, so that 0.7% is exactly the same float64 as 0.007.
func FromPercent(text string) string {
	if number, ok := strings.CutSuffix(text, "%"); ok {
		return strings.TrimSpace(number) + "e-2"
	}
	return text
}

var (
	spaceBeforeUnit = regexp.MustCompile(`(\d) +(\pL)`)
	wholeDays       = regexp.MustCompile(`^(\d{1,5})d$`)
)

func setDuration(v pflag.Value, text string) error {
	text = spaceBeforeUnit.ReplaceAllString(text, "$1$2")
	if m := wholeDays.FindStringSubmatch(text); m != nil {
		days, _ := strconv.Atoi(m[1]) // cannot fail: at most five digits
		text = (time.Duration(days) * 24 * time.Hour).String()
	}
	if v.Set(text) != nil {
		return errors.New("it must be a duration with a unit, as in 10ms or 2s")
	}
	return nil
}

// A PathValue is a flag value that expands a leading "~". A shell does not do that in --flag=~/x, in quotes or in a
// configuration file.
type PathValue struct {
	pflag.Value
	Kind string // "file" or "dir"
}

func (p PathValue) Set(text string) error {
	path, err := ExpandHome(text)
	if err != nil {
		return err
	}
	return p.Value.Set(path)
}

// ExpandHome replaces a leading "~" path element with the home directory. It rejects "~user/...", which would otherwise
// create a directory with that literal name.
func ExpandHome(path string) (string, error) {
	switch first, _, hasSlash := strings.Cut(path, "/"); {
	case first == "~":
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("cannot expand ~: %w; give the full path", err)
		}
		return home + path[1:], nil
	case hasSlash && strings.HasPrefix(first, "~"):
		return "", fmt.Errorf("only ~/ is expanded, not %s/; give the full path, or ./%s for a literal name",
			first, path)
	}
	return path, nil
}
