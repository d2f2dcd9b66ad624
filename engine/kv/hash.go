package kv

import (
	"hash/crc32"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// chain is a running hash of everything applied. Each value depends on the previous value, the slot, the blocks and
// their results.
//
// It mixes two CRCs with different polynomials. Both run in hardware at about 10 GB/s, so hashing a 16-byte command
// takes a few nanoseconds. The hash detects accidental divergence between replicas, but does not resist deliberate
// collisions.
type chain uint64

func (c *chain) add(s wire.Slot, p []byte) {
	h := uint64(crc32.Checksum(p, wire.Castagnoli))<<32 | uint64(crc32.ChecksumIEEE(p))
	x := mix(uint64(*c) ^ h)
	*c = chain(mix(x + uint64(s)*0x9E3779B97F4A7C15 + uint64(len(p))))
}

// addRun hashes a batch and its results into c.
func (c *chain) addRun(s wire.Slot, b wire.Batch, out *engine.Replies) {
	c.add(s, b.Payload())
	for i := range b.BlockCount() {
		results, _ := out.Block(i)
		c.add(s, results)
	}
}

// mix is the SplitMix64 finalizer (Steele, Lea and Flood, 2014), a bijection in which every output bit depends on every
// input bit.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xBF58476D1CE4E5B9
	x = (x ^ x>>27) * 0x94D049BB133111EB
	return x ^ x>>31
}
