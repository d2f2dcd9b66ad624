package cli

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/spf13/pflag"
)

// CheckRanges returns an error that lists every setting that the user set to a value outside its range.
func CheckRanges(flags *pflag.FlagSet) error {
	var errs []error
	flags.VisitAll(func(f *pflag.Flag) {
		v := Of(f)
		if v.Range.High == 0 || !f.Changed || v.String() == f.DefValue {
			return // a default may be out of range, to mean "let the command choose"
		}
		if n := v.Variable().Convert(reflect.TypeFor[float64]()).Float(); !(n >= v.Range.Low && n <= v.Range.High) {
			errs = append(errs, fmt.Errorf("--%s %s: it must be %s; %s", f.Name, v, v.DescribeRange(), v.Range.Hint))
		}
	})
	if err := errors.Join(errs...); err != nil {
		return Exit(ExitUsage, err)
	}
	return nil
}

// DescribeRange returns the setting's range as text.
func (v *Value) DescribeRange() string {
	form := func(n float64) string {
		switch v.Type() {
		case setting.Size:
			return units.ExactBytes(int64(n))
		case "duration":
			return time.Duration(n).String()
		}
		return strconv.FormatFloat(n, 'f', -1, 64)
	}
	if low := v.Range.Low; low > 0 && low < 1 || low == 1 && v.Type() == "duration" {
		return "above " + form(0) + " and at most " + form(v.Range.High)
	}
	return form(v.Range.Low) + " to " + form(v.Range.High)
}
