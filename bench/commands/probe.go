package commands

import (
	"fmt"
	"io"
	"os"
	"text/tabwriter"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

// probeResult is the JSON output of the probe command.
type probeResult struct {
	SchemaVersion int          `json:"schema_version"`
	Env           env.Info     `json:"env"`
	Limits        bench.Limits `json:"limits"`
	span          env.Span     // the machine's CPU usage during the probe
}

func newProbe(a *app) *cobra.Command {
	c := bench.ProbeConfig{Dir: bench.DefaultDataDir}
	format, quick, quiet := "text", false, false
	cmd := &cobra.Command{
		Use:   "probe",
		Short: "Measure this machine's disk, loopback network, memory and raw replication",
		Long: `probe measures the raw performance of this machine, which takes about 12 seconds. The "bare pipe" figure
is replication without a consensus protocol: frames go to two other processes over the engine's transport, all three
write them to a log with fdatasync, and acknowledgements come back.`,
		Args: cli.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			a.Begin()
			c.Full = !quick
			if !quiet {
				c.Log = func(format string, args ...any) { fmt.Fprintf(a.Stderr(), format+"\n", args...) }
			}
			out, err := a.probe(c)
			if err != nil {
				return runError(err)
			}
			return out.write(a.Out, format)
		},
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "data-dir", Value: &c.Dir, Kind: setting.Dir, Usage: "directory on the disk to measure"},
		{Name: "quick", Value: &quick, Usage: "take the short probe that 'paxbench run' uses (under 2 seconds)"},
		formatSetting(&format, ""),
		{Name: "quiet", Short: "q", Value: &quiet, Usage: "do not show progress"},
	})
	return cmd
}

// busyThreshold is the fraction of CPU time used by other processes above which probe warns that the machine was busy.
const busyThreshold = 0.05

func (a *app) probe(c bench.ProbeConfig) (*probeResult, error) {
	_, missing := os.Stat(c.Dir)
	if err := os.MkdirAll(c.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("--data-dir: %w", err)
	}
	if missing != nil {
		defer os.Remove(c.Dir) // fails harmlessly if another process has put files there since
	}
	a.leftovers(c.Dir)
	ctx, stop, release := a.signals()
	defer release()
	ctx, cancel := bench.UntilStopped(ctx, stop)
	defer cancel()
	info, steal, usage := env.Collect(c.Dir), env.Steal(), env.ReadUsage()
	limits, err := bench.Probe(ctx, c)
	span := env.ReadUsage().Since(usage)
	info.StealNanos, info.OthersNanos, info.ThrottledNanos = int64(env.Steal()-steal), int64(span.Others),
		int64(span.Throttled)
	return &probeResult{result.SchemaVersion, info, limits, span}, err
}

func (p *probeResult) write(w io.Writer, format string) error {
	switch format {
	case "json":
		return render.WriteJSON(w, p)
	case "text":
		t := tabwriter.NewWriter(cli.TextWriter{W: w}, 0, 0, 2, ' ', 0)
		for _, l := range p.page().Lines {
			fmt.Fprintf(t, "%s\t%s\n", l.Name, l.Text)
		}
		return t.Flush()
	}
	return writePage(w, judgedPage{p.page(), result.OK}, format, false)
}

func (p *probeResult) page() *render.Page {
	l, e, page := &p.Limits, &p.Env, &render.Page{Name: "paxbench probe"}
	row := page.Say
	if e.OS == "darwin" { // the CPU model and the memory are unknown
		row("machine", "%d cores, Darwin %s, %s", e.Cores, e.Kernel, e.Go)
	} else {
		row("machine", "%s, %d cores, %s, Linux %s, %s", e.CPU, e.Cores, result.Bytes(float64(e.MemoryBytes)),
			e.Kernel, e.Go)
	}
	if share := p.span.Share(p.span.Others); share > busyThreshold {
		row("", "the machine was busy: other processes used %.0f%% of the CPU time, so these figures are too low",
			100*share)
	}
	if e.CPUQuota > 0 && e.CPUQuota < float64(e.Cores) {
		row("", "a CPU quota allows %.3g of the %d cores", e.CPUQuota, e.Cores)
	}
	row("disk", "%s on %s (%s)", e.Disk.Type, e.Disk.Device, e.Disk.Path)
	if why := e.Disk.Forgets(l.Fsync); why != "" {
		row("", "%s", why)
	}
	row("fdatasync", "p50 %s, p99 %s, %s/s (4 KiB each, preallocated)",
		result.Duration(l.Fsync.P50), result.Duration(l.Fsync.P99), result.Count(l.FsyncsPerSecond))
	row("loopback", "round trip p50 %s, p99 %s; %s/s in one stream",
		result.Duration(l.LoopbackRTT.P50), result.Duration(l.LoopbackRTT.P99), result.Bytes(l.LoopbackBandwidth))
	row("one core", "CRC32C %s/s, copy %s/s", result.Bytes(l.CRC32C), result.Bytes(l.Copy))
	row("bare pipe", "%s commands/s; a frame is on a majority's disks after p50 %s, p99 %s",
		result.Count(l.Pipe.OpsPerSecond), result.Duration(l.Pipe.Latency.P50), result.Duration(l.Pipe.Latency.P99))
	row("", "(%d processes, fsync %s; %d frames in flight, each %s with %d commands of %d bytes)",
		l.PipeNodes, l.PipeFsync, l.Pipe.Window, result.Bytes(float64(l.Pipe.FrameBytes)), l.Pipe.Commands,
		env.ProbeLoad.CommandBytes)
	row("took", "%s", l.Took.Round(10*time.Millisecond))
	return page
}
