package load

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// SpecError reports an invalid setting. It holds the flag name, the given value, and a description of the valid values.
type SpecError struct {
	Flag  string // the flag name without dashes, or "" if the caller adds the name
	Given string
	Want  string
}

func (e *SpecError) Error() string {
	if e.Flag == "" {
		return fmt.Sprintf("%q: %s", e.Given, e.Want)
	}
	return fmt.Sprintf("--%s %q: %s", e.Flag, e.Given, e.Want)
}

func wrong(flag string, given any, want string, args ...any) error {
	return &SpecError{Flag: flag, Given: fmt.Sprint(given), Want: fmt.Sprintf(want, args...)}
}

// Arrival selects how an open loop spaces its operations.
type Arrival uint8

const (
	Uniform Arrival = iota // operation i is due at start + i/rate
	Poisson                // gaps are exponentially distributed, as with many independent users
)

// API selects which interface of the client library the load uses.
type API uint8

const (
	APIBlock API = iota // the generator fills blocks and gets one completion per block
	APICall             // one asynchronous call and completion per command; the library builds the blocks
)

// SM selects the state machine that the commands are generated for.
type SM uint8

const (
	KV   SM = iota // puts on Config.Keys keys, and gets if Config.Reads is set
	Null           // commands are only counted, which measures the cost of replication alone
)

// ReadMode selects how reads are served.
type ReadMode uint8

const (
	ReadQuorum ReadMode = iota // read-index: a quorum confirms the leader, and nothing is written
	ReadLog                    // the read goes through the log as a command
	ReadLease                  // the leader answers locally while it holds a lease
	ReadStale                  // any replica answers from its applied state
)

var (
	arrivalNames = []string{"uniform", "poisson"}
	apiNames     = []string{"block", "call"}
	smNames      = []string{"kv", "null"}
	readNames    = []string{"quorum", "log", "lease", "stale"}
)

func name(names []string, i int) string {
	if i < len(names) {
		return names[i]
	}
	return strconv.Itoa(i)
}

func choose[T ~uint8](flag, s string, names []string) (T, error) {
	if i := slices.Index(names, s); i >= 0 {
		return T(i), nil
	}
	return 0, wrong(flag, s, "want one of %s", strings.Join(names, ", "))
}

// ParseArrival parses the value of --arrival.
func ParseArrival(s string) (Arrival, error) { return choose[Arrival]("arrival", s, arrivalNames) }

// ParseAPI parses the value of --api.
func ParseAPI(s string) (API, error) { return choose[API]("api", s, apiNames) }

// ParseSM parses the value of --sm.
func ParseSM(s string) (SM, error) { return choose[SM]("sm", s, smNames) }

// Query returns the wire query mode for m. It is not meaningful for ReadLog, which does not use queries.
func (m ReadMode) Query() wire.QueryMode {
	switch m {
	case ReadLease:
		return wire.QueryLease
	case ReadStale:
		return wire.QueryStale
	}
	return wire.QueryLinearizable
}

// ParseReadMode parses the value of --read-mode.
func ParseReadMode(s string) (ReadMode, error) { return choose[ReadMode]("read-mode", s, readNames) }

func (a Arrival) String() string  { return name(arrivalNames, int(a)) }
func (a API) String() string      { return name(apiNames, int(a)) }
func (s SM) String() string       { return name(smNames, int(s)) }
func (m ReadMode) String() string { return name(readNames, int(m)) }

// ParseBytes parses a byte count such as 16, 512B, 64KiB or 1.5MiB. KiB, MiB, GiB, K, M and G are powers of 1024; kB,
// MB and GB are powers of 1000. Units are case-insensitive. flag is the flag name to use in errors, and may be empty if
// the caller adds the name.
func ParseBytes(flag, s string) (int64, error) {
	n, err := units.ParseBytes(s)
	if err != nil {
		return 0, wrong(flag, s, "%v", err)
	}
	return n, nil
}

// FormatBytes formats n using the largest binary unit that divides it evenly, so that ParseBytes returns exactly n.
func FormatBytes(n int64) string { return units.ExactBytes(n) }

// valueBytesMax is the maximum size of a value. It leaves enough space for the key and framing within the command size
// limit of package wire.
const valueBytesMax = 1<<20 - 256

const sizesForm = "want a size (16), a range (uniform:1..1024) or a list (list:16,64,1KiB; a size listed twice is picked twice as often)"

// Sizes is a distribution of value sizes in bytes. The zero value is a fixed size of 16 bytes.
type Sizes struct {
	list   []int // the sizes to pick from with equal probability, or nil for a range
	lo, hi int   // the inclusive range of sizes, if there is no list
}

// FixedSize returns the distribution in which every value has n bytes.
func FixedSize(n int) Sizes { return Sizes{lo: n, hi: n} }

// ParseSizes parses the value of --value-size.
func ParseSizes(s string) (Sizes, error) {
	one := func(t string) (int, error) {
		n, err := ParseBytes("value-size", t)
		if err != nil {
			return 0, wrong("value-size", s, sizesForm)
		}
		if n < 1 || n > valueBytesMax {
			return 0, wrong("value-size", s, "a value has 1 to %d bytes", valueBytesMax)
		}
		return int(n), nil
	}
	if spec, ok := strings.CutPrefix(s, "uniform:"); ok {
		a, b, ok := strings.Cut(spec, "..")
		if !ok {
			return Sizes{}, wrong("value-size", s, sizesForm)
		}
		lo, errLo := one(a)
		hi, errHi := one(b)
		if err := cmp.Or(errLo, errHi); err != nil {
			return Sizes{}, err
		}
		if hi < lo {
			return Sizes{}, wrong("value-size", s, "the range ends before it starts: want uniform:%d..%d", hi, lo)
		}
		return Sizes{lo: lo, hi: hi}, nil
	}
	if spec, ok := strings.CutPrefix(s, "list:"); ok {
		var z Sizes
		for t := range strings.SplitSeq(spec, ",") {
			n, err := one(t)
			if err != nil {
				return Sizes{}, err
			}
			z.list = append(z.list, n)
		}
		return z, nil
	}
	n, err := one(s)
	return FixedSize(n), err
}

// At deterministically maps the hash h to a size from the distribution.
func (z Sizes) At(h uint64) int {
	if z.list != nil {
		return z.list[reduce(h, uint64(len(z.list)))]
	}
	lo, hi := z.bounds()
	if lo == hi {
		return lo
	}
	return lo + int(reduce(h, uint64(hi-lo+1)))
}

func (z Sizes) bounds() (lo, hi int) {
	switch {
	case z.list != nil:
		return slices.Min(z.list), slices.Max(z.list)
	case z.hi == 0:
		return 16, 16
	}
	return z.lo, z.hi
}

// Fixed returns the size in bytes if all values have the same size, and 0 otherwise.
func (z Sizes) Fixed() int {
	if z.list != nil || z.lo != z.hi {
		return 0
	}
	return z.Max()
}

// Max returns the largest size in bytes.
func (z Sizes) Max() int {
	_, most := z.bounds()
	return most
}

// Min returns the smallest size.
func (z Sizes) Min() int {
	least, _ := z.bounds()
	return least
}

// Mean returns the mean size in bytes.
func (z Sizes) Mean() float64 {
	if z.list != nil {
		sum := 0
		for _, n := range z.list {
			sum += n
		}
		return float64(sum) / float64(len(z.list))
	}
	lo, hi := z.bounds()
	return float64(lo+hi) / 2
}

// MarshalText implements encoding.TextMarshaler, so that a Config can be sent to another process.
func (z Sizes) MarshalText() ([]byte, error) { return []byte(z.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler using ParseSizes.
func (z *Sizes) UnmarshalText(text []byte) (err error) {
	*z, err = ParseSizes(string(text))
	return err
}

// String returns z in the syntax that ParseSizes accepts.
func (z Sizes) String() string {
	if z.list != nil {
		return "list:" + units.List(z.list, ",", strconv.Itoa)
	}
	lo, hi := z.bounds()
	if lo == hi {
		return strconv.Itoa(lo)
	}
	return fmt.Sprintf("uniform:%d..%d", lo, hi)
}
