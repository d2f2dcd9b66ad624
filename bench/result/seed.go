package result

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
)

// exactMax is the largest integer that survives a program that holds JSON numbers as float64, such as jq 1.6.
const exactMax = 1 << 53

// RandomSeed returns a seed that is not 0. It survives any JSON tool, and so do the seeds that rounds derive from it.
func RandomSeed() uint64 { return 1 + rand.Uint64N(exactMax/2) }

// seedText returns the value of Result.SeedText.
func seedText(seed uint64) string {
	if seed <= exactMax {
		return ""
	}
	return strconv.FormatUint(seed, 10)
}

// UnmarshalJSON implements json.Unmarshaler. It restores a seed that another program has rounded.
func (r *Result) UnmarshalJSON(text []byte) (err error) {
	type plain Result
	in := struct {
		*plain
		Seed json.Number `json:"seed"` // rounding can take it beyond uint64
	}{plain: (*plain)(r)}
	if err := json.Unmarshal(text, &in); err != nil {
		return err
	}
	for i := range r.Faults {
		r.Faults[i].countDuring() // corrects old records, including those within an experiment's
	}
	if in.Seed == "" {
		return nil
	}
	exact, err := strconv.ParseUint(r.SeedText, 10, 64)
	if rounded, _ := in.Seed.Float64(); err == nil && float64(exact) == rounded {
		r.Seed = exact
		return nil
	}
	r.SeedText = "" // the seed was changed on purpose
	if r.Seed, err = strconv.ParseUint(in.Seed.String(), 10, 64); err != nil {
		return fmt.Errorf("seed: %w", err)
	}
	return nil
}

// SeedRounded reports whether another program has probably rounded the seed of a record without SeedText.
func (r *Result) SeedRounded() bool {
	f := float64(r.Seed)
	return r.Seed > exactMax && r.SeedText == "" &&
		(uint64(f) == r.Seed || strconv.FormatFloat(f, 'f', -1, 64) == seedText(r.Seed))
}
