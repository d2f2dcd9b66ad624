package compare

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/paxbench/paxbench/bench/result"
)

// CheckCopies returns an error if a side holds a run twice, or has no run of its own. The statistics would take the
// copies for independent measurements. note is set if the sides share only some runs.
func CheckCopies(paths [2]string, sets [2][]*result.Result) (note string, err error) {
	for side, runs := range sets {
		for i, r := range runs {
			if holds(runs[:i], r) {
				return "", fmt.Errorf("%s: the run with seed %d is there twice, which would count as two measurements; "+
					"remove the copy, or record more runs with --rounds", paths[side], r.Seed)
			}
		}
	}
	shared := 0
	for _, r := range sets[1] {
		if holds(sets[0], r) {
			shared++
		}
	}
	switch shared {
	case 0:
		return "", nil
	case len(sets[0]), len(sets[1]):
		return "", fmt.Errorf("%s and %s hold the same runs, so no difference could show; record each side on its own",
			paths[0], paths[1])
	}
	return fmt.Sprintf("%d runs are on both sides, which makes the sides look more alike than they may be", shared), nil
}

func holds(runs []*result.Result, r *result.Result) bool {
	return slices.ContainsFunc(runs, func(o *result.Result) bool { return reflect.DeepEqual(o, r) })
}
