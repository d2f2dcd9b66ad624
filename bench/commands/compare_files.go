package commands

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/setting"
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
	ofServe, err := cli.ApplyFile(run, file, c.serve)
	if err != nil {
		return nil, err
	}
	ignored, err := adaptServeSettings(run.Flags(), ofServe)
	if err != nil {
		return nil, fmt.Errorf("configuration file %s: %w", file, err)
	}
	if len(ignored) > 0 {
		note := fmt.Sprintf("%s: ignored, because they apply only to serve: %s", file, strings.Join(ignored, ", "))
		a.Warnf("warning: %s", note)
		c.plan.Notes = append(c.plan.Notes, note)
	}
	shared := map[string]bool{}
	c.fs.Visit(func(f *pflag.Flag) { shared[f.Name] = true })
	args := changedArgs(run.Flags(), func(name string) bool {
		switch {
		case slices.Contains(ignored, name):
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

// adaptServeSettings takes the settings of a file that only serve has. It gives the run as many nodes as there are peers,
// and encryption for tls. It returns the keys to ignore. They include data-dir, which then belongs to a real node.
func adaptServeSettings(run *pflag.FlagSet, ofServe map[string]string) (ignored []string, err error) {
	if len(ofServe) > 0 && run.Changed("data-dir") {
		ignored = append(ignored, "data-dir")
	}
	joins, _ := strconv.ParseBool(ofServe["join"])
	listsAll := !joins && ofServe["join-via"] == "" // a joining node may list only itself
	for _, key := range slices.Sorted(maps.Keys(ofServe)) {
		switch value := ofServe[key]; {
		case key == "peers" && listsAll && !run.Changed("nodes"):
			peers, invalid := admin.ParsePeers(value)
			err = cmp.Or(invalid, run.Set("nodes", strconv.Itoa(len(peers))))
		case key == "tls" && !run.Changed("encrypt"):
			err = run.Set("encrypt", strconv.FormatBool(value != ""))
		default:
			ignored = append(ignored, key)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
	}
	return ignored, nil
}
