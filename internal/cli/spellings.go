package cli

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/spf13/pflag"
)

// This file parses numbers, switches, durations and paths. It accepts what people type (yes, 95%, 1e6, ~/bench), and
// explains what it rejects. The environment and the configuration file set the same flags, so they accept the same.

// parse sets a variable of a basic type.
func (v *Value) parse(text string) (err error) {
	trimmed := strings.TrimSpace(text)
	var parsed any
	switch v.Value.(type) {
	case *string:
		if parsed = text; v.IsPath() {
			parsed, err = ExpandHome(text)
		}
	case *bool:
		var ok bool
		if parsed, ok = boolWords[strings.ToLower(trimmed)]; !ok {
			err = errors.New("it must be true or false (or yes, no, on, off)")
		}
	case *time.Duration:
		parsed, err = parseDuration(trimmed)
	case *float64:
		form := "a number, as in 2.5, 1_000 or 1e6"
		if v.Kind == setting.Percent {
			trimmed, form = FromPercent(trimmed), "a number or a percentage, as in 0.95 or 95%"
		}
		if parsed, err = strconv.ParseFloat(trimmed, 64); err != nil {
			err = errors.New("it must be " + form)
		}
	default:
		if v.Kind == setting.Size {
			parsed, err = parseSize(text, v.Variable().Kind() == reflect.Int)
		} else {
			parsed, err = parseInteger(trimmed, v.Variable())
		}
	}
	if err == nil {
		v.Variable().Set(reflect.ValueOf(parsed).Convert(v.Variable().Type()))
	}
	return err
}

func parseSize(text string, small bool) (int64, error) {
	n, err := units.ParseBytes(text)
	if small && n > math.MaxInt32 {
		err = errors.New("it must be below 2GiB")
	}
	return n, err
}

// parseInteger parses a whole number that fits into variable.
func parseInteger(text string, variable reflect.Value) (n any, err error) {
	text = units.Decimal(text)
	if scientific.MatchString(text) {
		// A big.Rat is exact, whereas a float64 would round a large seed.
		if r, ok := new(big.Rat).SetString(text); ok && r.IsInt() {
			text = r.Num().String()
		}
	}
	if variable.CanUint() {
		n, err = strconv.ParseUint(text, 0, variable.Type().Bits())
	} else {
		n, err = strconv.ParseInt(text, 0, variable.Type().Bits())
	}
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, strconv.ErrRange):
		return nil, errors.New("the number is out of range")
	case variable.CanUint() && strings.HasPrefix(text, "-"):
		return nil, errors.New("it must be a whole number that is not negative")
	}
	return nil, errors.New("it must be a whole number, as in 3, 1_000 or 1e6")
}

var (
	spaceBeforeUnit = regexp.MustCompile(`(\d) +(\pL)`)
	wholeDays       = regexp.MustCompile(`^(\d{1,5})d$`)
)

func parseDuration(text string) (time.Duration, error) {
	text = spaceBeforeUnit.ReplaceAllString(text, "$1$2")
	if m := wholeDays.FindStringSubmatch(text); m != nil {
		days, _ := strconv.Atoi(m[1]) // cannot fail: at most five digits
		return time.Duration(days) * 24 * time.Hour, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		err = errors.New("it must be a duration with a unit, as in 10ms or 2s")
	}
	return d, err
}

var boolWords = map[string]bool{
	"true": true, "t": true, "yes": true, "y": true, "on": true, "1": true,
	"false": false, "f": false, "no": false, "n": false, "off": false, "0": false,
}

// scientific matches numbers such as 1e6, 2.5e3 and 3.0. It does not match 1.000, which means one thousand in many
// countries.
var scientific = regexp.MustCompile(`^[+-]?\d{1,20}((\.\d{1,20})?[eE]\+?\d{1,2}|\.00?)$`)

// FromPercent rewrites a percentage such as 95% as a plain number, and returns other text unchanged. It appends an
// exponent instead of dividing, so that 0.7% is exactly the same float64 as 0.007.
func FromPercent(text string) string {
	if number, ok := strings.CutSuffix(text, "%"); ok {
		return strings.TrimSpace(number) + "e-2"
	}
	return text
}

// ExpandHome replaces a leading "~" path element with the home directory. It rejects "~user/...", which would otherwise
// create a directory with that literal name. A shell expands nothing in --flag=~/x, in quotes or in a file.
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

// A cobraSwitch makes a flag that cobra defines, such as --help, accept the same words as our switches.
type cobraSwitch struct{ pflag.Value }

func (c cobraSwitch) Set(text string) error {
	v := Value{Setting: setting.Setting{Value: new(bool)}}
	if err := v.Set(text); err != nil {
		return err
	}
	return c.Value.Set(v.String())
}
