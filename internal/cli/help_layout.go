package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Common names the flags or subcommands of cmd that -h describes. It also makes --help list the flags by section. A
// command that does not call it lists all of them under one heading.
func Common(cmd *cobra.Command, names string) { cmd.Annotations = map[string]string{"common": names} }

func commonOf(cmd *cobra.Command) []string { return strings.Fields(cmd.Annotations["common"]) }

// VisibleFlags returns the names of the flags of cmd that are not hidden, in the order of their definition.
func VisibleFlags(cmd *cobra.Command) (names []string) {
	cmd.Flags().SortFlags = false
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}

// Unlist leaves those of the named flags that cmd has out of its help, because another command's help explains them.
// Unlike hidden flags, they work as usual, and the reference lists them.
func Unlist(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		if cmd.Flags().Lookup(name) != nil && !slices.Contains(commonOf(cmd), name) {
			_ = cmd.Flags().SetAnnotation(name, unlisted, []string{"true"}) // cannot fail: the flag exists
		}
	}
}

const unlisted = "unlisted"

// ListedFlags returns the visible flags of cmd that its help lists.
func ListedFlags(cmd *cobra.Command) []string {
	return slices.DeleteFunc(VisibleFlags(cmd), func(name string) bool {
		return cmd.Flags().Lookup(name).Annotations[unlisted] != nil
	})
}

// A Section is a titled list of flags in the help.
type Section struct {
	Title string
	Flags []*pflag.Flag
}

// Sections sorts the visible flags of cmd into the sections of its help.
func Sections(cmd *cobra.Command) (all []Section) {
	for _, name := range VisibleFlags(cmd) {
		f, title := cmd.Flags().Lookup(name), "Flags"
		if len(commonOf(cmd)) > 0 && cmd.HasParent() {
			title = cmp.Or(Of(f).Section, title)
		}
		i := slices.IndexFunc(all, func(s Section) bool { return s.Title == title })
		if i < 0 {
			i, all = len(all), append(all, Section{Title: title})
		}
		all[i].Flags = append(all[i].Flags, f)
	}
	slices.SortStableFunc(all, func(a, b Section) int {
		return slices.Index(setting.Shared, a.Title) - slices.Index(setting.Shared, b.Title)
	})
	return all
}
