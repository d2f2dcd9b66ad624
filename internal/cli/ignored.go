package cli

import (
	"slices"

	"github.com/spf13/pflag"
)

// No flag is silently ignored. If a command can never honor a flag, it fails. If a flag has no effect only because of
// other flags, the command just warns, since scripts often pass the same flags to different runs.
// TestEveryFlagHasAnEffect checks this for every command.

// Flags implements setting.Flags.
type Flags struct{ *pflag.FlagSet }

// Text returns the value of a flag, or "" if the command has no such flag.
func (v Flags) Text(name string) string {
	if f := v.Lookup(name); f != nil {
		return f.Value.String()
	}
	return ""
}

// warnIgnored warns about each flag that the user set but that has no effect. If the command makes several runs, it
// warns only if the flag has no effect on any of them.
func (a *App) warnIgnored() {
	if a.Cmd == nil || (Flags{a.Cmd.Flags()}).Text("print-config") == "true" {
		return
	}
	a.Cmd.Flags().VisitAll(func(f *pflag.Flag) {
		sets := []*pflag.FlagSet{a.Cmd.Flags()}
		if len(a.RunFlags) > 0 && a.RunFlags[0].Lookup(f.Name) != nil {
			sets = slices.Clone(a.RunFlags)
		}
		sets = slices.DeleteFunc(sets, func(fs *pflag.FlagSet) bool { return !fs.Changed(f.Name) })
		for _, rule := range Of(f).Ignored {
			if len(sets) > 0 && !slices.ContainsFunc(sets,
				func(fs *pflag.FlagSet) bool { return !rule.When(Flags{fs}) }) {
				a.Ignore(f.Name, rule.Why)
			}
		}
	})
}

// Ignore tells the user, once, that a flag has no effect.
func (a *App) Ignore(flag, why string) {
	if !slices.Contains(a.ignored, flag) {
		a.ignored = append(a.ignored, flag)
		a.Warnf("--%s is ignored: %s", flag, why)
	}
}
