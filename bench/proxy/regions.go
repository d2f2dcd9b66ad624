package proxy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Regions gives pairs of nodes round-trip times of their own, as in "1-2=20ms/1-3=80ms". Commas may replace the slashes.
type Regions string

// pairs returns the round trip of each pair, whose lower node comes first.
func (r Regions) pairs() (map[[2]int]time.Duration, error) {
	all := map[[2]int]time.Duration{}
	for entry := range strings.FieldsFuncSeq(string(r), func(c rune) bool { return c == '/' || c == ',' }) {
		nodes, length, _ := strings.Cut(strings.TrimSpace(entry), "=")
		first, second, _ := strings.Cut(nodes, "-")
		a, _ := strconv.Atoi(first)
		b, _ := strconv.Atoi(second)
		rtt, err := time.ParseDuration(length)
		if err != nil || rtt < 0 || rtt > 10*time.Second || min(a, b) < 1 || a == b {
			return nil, fmt.Errorf("%q: want two nodes and a round trip of up to 10s, as in 1-2=20ms", entry)
		}
		pair := [2]int{min(a, b), max(a, b)}
		if _, twice := all[pair]; twice {
			return nil, fmt.Errorf("%q: the pair is listed twice, but a round trip is the same in both directions", entry)
		}
		all[pair] = rtt
	}
	return all, nil
}

// ParseRegions checks text, and returns it in a form that is the same for equal regions.
func ParseRegions(text string) (Regions, error) {
	pairs, err := Regions(text).pairs()
	var entries []string
	for pair, rtt := range pairs {
		entries = append(entries, fmt.Sprintf("%d-%d=%s", pair[0], pair[1], rtt))
	}
	slices.Sort(entries)
	return Regions(strings.Join(entries, "/")), err
}

// CheckRegions returns an error unless n.Regions is empty, or gives each pair of the nodes a round trip together with n.RTT.
func (n Network) CheckRegions(nodes int) error {
	pairs, err := n.Regions.pairs()
	for pair := range pairs {
		if pair[1] > nodes {
			return fmt.Errorf("there is no node %d in a cluster of %d", pair[1], nodes)
		}
	}
	if all := nodes * (nodes - 1) / 2; len(pairs) > 0 && len(pairs) < all && n.RTT == 0 {
		return fmt.Errorf("it lists %d of the %d pairs; list all, or give --link-rtt for the others", len(pairs), all)
	}
	return err
}

// Between returns the round-trip time between two nodes, which is 0 if they are the same.
func (n Network) Between(a, b int) time.Duration {
	pairs, _ := n.Regions.pairs()
	if rtt, ok := pairs[[2]int{min(a, b), max(a, b)}]; ok || a == b {
		return rtt
	}
	return n.RTT
}
