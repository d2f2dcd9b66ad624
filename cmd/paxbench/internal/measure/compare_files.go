package measure

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/base/setting"
	"github.com/spf13/pflag"
)

// This file reads the configuration files of the sides of a comparison.

func isConfigFile(path string) bool {
	return slices.Contains([]string{".yaml", ".yml"}, strings.ToLower(filepath.Ext(path)))
}

// useConfigFiles turns the arguments "a.yaml b.yaml" into a --config for each side.
func (c *compareConfig) useConfigFiles(paths []string) error {
	if len(paths) != 2 || !isConfigFile(paths[0]) || !isConfigFile(paths[1]) {
		return cli.Usagef("compare needs two configuration files or two records, got %s; to compare one file with the "+
			"defaults, use --b '--config FILE'", strings.Join(paths, ", "))
	}
	for i, path := range paths {
		c.flags[i] = strings.TrimSpace(cli.Quoted([]string{"--config", path}) + " " + c.flags[i])
	}
	return nil
}

// sideArgs returns the flags of side i, with the settings of its --config in place of that flag. As in every command, a
// flag on the command line overrides the file.
func (a *app) sideArgs(c *compareConfig, i int) ([]string, error) {
	words, err := cli.Words(c.flags[i])
	if err != nil {
		return nil, err
	}
	var file string
	own := runSettings()
	own.Usage = func() {}
	cli.Add(own, setting.Table{{Name: "config", Value: &file, Kind: setting.File}})
	if err := own.Parse(words); err != nil {
		return nil, fmt.Errorf("%w; 'paxbench run --help' lists the flags", cli.ExplainFlagError(err))
	}
	if file == "" {
		return words, nil
	}
	run := newRun(a)
	if err := cli.ApplyFile(run, file); err != nil {
		return nil, err
	}
	shared := map[string]bool{}
	c.fs.Visit(func(f *pflag.Flag) { shared[f.Name] = true })
	args := changedArgs(run.Flags(), func(name string) bool {
		switch {
		case own.Lookup(name) == nil:
			a.Warnf("warning: %s: %s is ignored, because it does not apply to one side of a comparison", file, name)
		case shared[name]:
			a.Warnf("warning: %s: %s is ignored, because --%[2]s overrides it", file, name)
		case name == "slo" && i == 0: // objectives are checked on side B
		default:
			return !own.Changed(name)
		}
		return false
	})
	return slices.Concat(args, settingArgs(own), own.Args()), nil
}
