package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// newSettingsHelp returns the "settings" help topic.
func newSettingsHelp() *cobra.Command {
	return &cobra.Command{
		Use:   "settings",
		Short: "Flags, environment variables and --config files, and the values that they accept",
		Long: fmt.Sprintf(`In a command that has --config, every flag can also be set in the environment or in a YAML file.
--batch-bytes 64KiB is the same as PAXBENCH_BATCH_BYTES=64KiB, or the line 'batch-bytes: 64KiB'. Flags override the
environment, and the environment overrides the file. The kv commands take a write's options, such as
--if-version and --ttl, only as flags, and refuse such a variable.

All three accept the same values:

  switches       true or false, yes or no, on or off, 1 or 0. On the command line, write --no-probe or --no-probe=no.
  whole numbers  1000, 1_000, 1e6 or 0x10. Leading zeros are ignored, so 010 is ten.
  shares         0.95 or 95%%
  durations      500us, 10ms, 1.5s, 2m, 1h30m or 90d
  sizes          512, 64KiB, 1MiB, 512Mi or 512M (powers of 1024), and 4kB or 1MB (powers of 1000)
  paths          A leading ~/ is your home directory. Other paths are relative to the working directory.
  lists          Repeat the flag, use a YAML list, or separate the elements with commas. For --fault, --slo,
                 --vary and --system-option, commas separate elements only in the environment. --regions,
                 --clients-at, --quorum and --value-size take a YAML list too, but a repeated flag replaces them.

--print-config prints the effective settings as a file for --config. Lines that end in '# default' count as not set, as
long as you do not change their values. sweep and the other experiments can read the output of 'run --print-config'.
Remove or override its output settings first: the experiments refuse 'format: go', and sweep, which writes to a
directory, refuses an 'output' that ends in .json.

A --config file may have at most %d KiB and %d levels of nesting. YAML anchors, aliases and tags are not
supported.`, configBytesMax>>10, configDepthMax),
	}
}
