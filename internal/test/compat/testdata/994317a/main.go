// This program was written against release 994317a. Do not update it: it must compile and run unchanged.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/compare"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/sweep"
)

func main() {
	ctx := context.Background()
	c := bench.DefaultConfig()
	c.Cluster, c.NoProbe, c.AllowMemory = bench.InProc, true, true
	c.Load.Clients, c.Load.Keys, c.Load.Rate = 1, 100, 500
	c.Load.Warmup, c.Load.Duration = 100*time.Millisecond, 500*time.Millisecond

	r, err := bench.Run(ctx, c)
	check(err)
	check(r.Text(os.Stdout, result.TextOptions{Color: result.UseColor(os.Stdout)}))
	fmt.Println("safety:", r.Safety.Verdict)

	axis, err := sweep.ParseAxis("clients=1,2")
	check(err)
	points, err := sweep.Combine([]sweep.Axis{axis}, 1)
	check(err)
	for i := range points {
		p := &points[i]
		p.Config, p.All = c, []string{p.String()}
		p.Config.Load.Clients, err = strconv.Atoi(p.Settings[0].Value)
		check(err)
	}
	swept, err := sweep.Run(ctx, sweep.Config{Points: points, Dir: "sweep", Run: bench.Run})
	check(err)
	check(swept.Page().Text(os.Stdout))

	var sides [2][]*result.Result
	for i := range sides {
		row := swept.Rows[i]
		if row.Error != "" || row.Violated() || row.Ops == 0 {
			log.Fatalf("the sweep did not measure %s: %+v", points[i].String(), row)
		}
		sides[i], err = compare.Read(filepath.Join(swept.Dir, row.File))
		check(err)
	}
	verdict := compare.Judge(compare.Sets{A: sides[0], B: sides[1]}, compare.DefaultOptions())
	check(verdict.Page().Text(os.Stdout))
	check(verdict.JSON(os.Stdout))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
