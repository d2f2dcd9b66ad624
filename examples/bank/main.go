// Command bank puts a state machine under the benchmark's load, faults and audit:
//
//	go build -o bank ./examples/bank
//	paxbench run --node-binary ./bank --rate 5000 --fault kill:leader@5s+3s
//
// Copy compare.yml to .github/workflows to compare every pull request with its base.
package main

import (
	"encoding/binary"
	"io"
	"math/rand/v2"

	"github.com/paxbench/paxbench/bench/custom"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// newBank returns 256 accounts with an overdraft limit. A command has three bytes: from, to and amount.
func newBank(wire.GroupID) engine.StateMachine {
	var balances [256]int64
	return engine.Simple{
		Do: func(cmd []byte) []byte {
			if len(cmd) != 3 || balances[cmd[0]]-int64(cmd[2]) < -1000 {
				return []byte("refused")
			}
			balances[cmd[0]] -= int64(cmd[2])
			balances[cmd[1]] += int64(cmd[2])
			return binary.AppendVarint(nil, balances[cmd[0]])
		},
		Save: func(w io.Writer) error { return binary.Write(w, binary.LittleEndian, balances[:]) },
		Load: func(r io.Reader) error { return binary.Read(r, binary.LittleEndian, balances[:]) },
	}
}

// transfer appends a random command.
func transfer(dst []byte, r *rand.Rand) []byte {
	return append(dst, byte(r.IntN(256)), byte(r.IntN(256)), byte(r.IntN(100)))
}

func main() { custom.Main(newBank, transfer) }
