package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/peers/peer"
)

// loadOf returns the load that a cell describes.
func loadOf(c cell) peer.Load {
	if c.PerSecond > 0 {
		return peer.Load{Outstanding: openOutstanding, Count: 1, Size: c.Size, Rate: c.PerSecond}
	}
	return peer.Load{Outstanding: c.Outstanding / c.Block, Count: c.Block, Size: c.Size, Callers: c.Callers, Reads: readsOf[c.API]}
}

// readsOf maps a cell's API to the number of reads in every ten operations.
var readsOf = map[string]int{"read": 10, "mix": 9}

// cellOrder returns the indexes of the cells in the order in which a round runs them. An open-loop cell directly
// follows the closed-loop cell that determines its rate.
func cellOrder(cells []cell, round int) (order []int) {
	var closed []int
	for i, c := range cells {
		if c.API != "open" {
			closed = append(closed, i)
		}
	}
	for _, i := range rounds.Order(closed, round) {
		order = append(order, i)
		for j, c := range cells {
			if c.API == "open" && slices.Index(cells, c.Reference()) == i {
				order = append(order, j)
			}
		}
	}
	return order
}

// blockOf maps the number of commands in flight to the number of commands per block.
var blockOf = map[int]int{16: 4, 256: 32, 4096: 256, 16384: 512}

func openHalf(size, outstanding int) cell {
	return cell{API: "open", Size: size, Outstanding: outstanding, Block: 1}
}

func call(size, outstanding int) cell {
	return cell{API: "call", Size: size, Outstanding: outstanding, Block: 1}
}

// callers returns a cell in which n goroutines make blocking calls.
func callers(api string, size, n int) cell {
	return cell{API: api, Size: size, Outstanding: n, Block: 1, Callers: true}
}

// do returns a cell of single commands.
func do(size, n int) cell { return callers("call", size, n) }

// read returns a cell of linearizable reads, which write nothing to the log.
func read(n int) cell { return callers("read", 16, n) }

// mix returns a cell with nine linearizable reads for every write.
func mix(n int) cell { return callers("mix", 16, n) }

func block(size, outstanding int) cell {
	return cell{API: "block", Size: size, Outstanding: outstanding, Block: blockOf[outstanding]}
}

// groupsOutstanding is the number of commands in flight in a cell with many groups, for all groups together.
const groupsOutstanding = 4096

func groups(size, n int) cell {
	return cell{API: "call", Size: size, Outstanding: groupsOutstanding, Block: 1, Groups: n}
}

// connections returns a cell of n client connections with one command in flight each.
func connections(size, n int) cell {
	return cell{API: "connections", Size: size, Outstanding: n, Block: 1}
}

// matrices are the named sets of cells that --cells accepts.
var matrices = map[string][]cell{
	"quick": {
		do(16, 1), do(16, 256), call(16, 16384), openHalf(16, 16384), block(16, 256), block(16, 16384),
		block(1024, 256),
	},
	"brief": {do(16, 1), do(16, 256), call(16, 16384), block(16, 256), block(16, 16384)},
	"standard": {
		do(16, 1), do(16, 16), do(16, 256), call(16, 4096), call(16, 16384), openHalf(16, 16384),
		do(128, 1), do(128, 16), do(128, 256), call(128, 16384), do(1024, 1), do(1024, 256), call(1024, 4096),
		block(16, 256), block(16, 4096), block(16, 16384),
		block(128, 256), block(128, 16384), block(1024, 256), block(1024, 16384),
		read(1), read(16), read(256), mix(16), mix(256),
	},
	"reads": {read(1), read(16), read(256), mix(16), mix(256)},
	"heavy": {call(16, 16384), block(16, 16384), block(1024, 16384)},
	"peak":  {call(16, 4096), call(16, 16384), block(16, 16384)},
	"scale": {
		groups(16, 1), groups(16, 16), groups(16, 256), groups(16, 1024), connections(16, 100), connections(16, 1000),
	},
	"all": allCells(),
}

func allCells() []cell {
	var cells []cell
	for _, size := range []int{16, 128, 1024} {
		for _, outstanding := range []int{1, 16, 256, 4096, 16384} {
			cells = append(cells, call(size, outstanding))
			if outstanding > 1 {
				cells = append(cells, block(size, outstanding))
			}
		}
	}
	return cells
}

// parseCells parses the name of a matrix or a comma-separated list of cells. For example, "call:16:256" is single
// 16-byte commands with 256 in flight, and "block:16:16384" is blocks of such commands with 16384 commands in flight.
// "do:16:256" is like the first, but has 256 callers that block, as "read:16:256" and "mix:16:256" do.
// "rate:16:1000" is an open loop of 1,000 single commands per second. "groups:16:256" spreads single commands over 256
// groups, and "connections:16:1000" sends them over 1,000 connections.
func parseCells(text string) ([]cell, error) {
	if cells, ok := matrices[text]; ok {
		return cells, nil
	}
	var cells []cell
	for part := range strings.SplitSeq(text, ",") {
		c := cell{Block: 1}
		api, rest, _ := strings.Cut(part, ":")
		var many int
		_, err := fmt.Sscanf(rest, "%d:%d", &c.Size, &many)
		switch c.API = api; api {
		case "rate":
			c.PerSecond = float64(many)
		case "block":
			c.Outstanding, c.Block = many, blockOf[many]
		case "groups":
			c = groups(c.Size, many)
		case "do":
			c = do(c.Size, many)
		case "read", "mix":
			c = callers(api, c.Size, many)
		case "call", "open", "connections":
			c.Outstanding = many
		default:
			err = errUsage
		}
		if err != nil || c.Size < 8 || many < 1 || c.Block == 0 {
			return nil, fmt.Errorf("%w: cells %q: want quick, brief, standard, reads, heavy, peak, scale, all, "+
				"or a list of API:BYTES:OUTSTANDING such as call:16:256,block:16:16384 "+
				"(API is do, call, block, open, read or mix; block needs 16, 256, 4096 or 16384 outstanding); "+
				"groups:BYTES:GROUPS and connections:BYTES:CONNECTIONS; "+
				"curve also accepts rate:BYTES:PER_SECOND", errUsage, part)
		}
		if api == "open" && !slices.Contains(cells, c.Reference()) {
			return nil, fmt.Errorf("%w: cells: %q needs %q before it, because it runs at half of that cell's rate",
				errUsage, part, strings.Replace(part, "open", "call", 1))
		}
		cells = append(cells, c)
	}
	return cells, nil
}
