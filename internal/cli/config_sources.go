package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/userfile"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
)

// Every setting of a command is a flag. Environment variables (PAXBENCH_ plus the flag's name in capitals) and the
// configuration file (with the flag's name as the key) set the same flags, so all three sources share their names,
// parsers and validation. Flags override the environment, which overrides the file, which overrides the defaults.

const EnvPrefix = "PAXBENCH_"

func EnvName(flag string) string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// sources maps a flag's name to the source of its value: "flag", "environment", "file" or "default".
type sources map[string]string

// resolve sets the flags that were not given on the command line from the environment and the configuration file.
func resolve(cmd *cobra.Command, environ []string, configFile string) (sources, error) {
	flags, from := cmd.Flags(), sources{}
	flags.Visit(func(f *pflag.Flag) { from[f.Name] = "flag" })
	if err := refuseSecrets(flags); err != nil {
		return nil, err
	}
	if err := fromEnv(flags, environ, from); err != nil {
		return nil, err
	}
	if configFile != "" {
		if err := fromFile(cmd, configFile, from); err != nil {
			return nil, err
		}
	}
	return from, nil
}

// refuseSecrets rejects a secret on the command line, which the machine's other users can read for as long as the command
// runs. It must be called before the other sources are applied.
func refuseSecrets(flags *pflag.FlagSet) error {
	f := flags.Lookup("system-option")
	if f == nil || !f.Changed {
		return nil
	}
	for _, option := range Of(f).texts {
		if name, hidden := strings.CutSuffix(option, "="+setting.Redacted); hidden {
			return Usagef("--system-option %s: other users can see a secret on the command line; give it as "+
				"%[1]s-file=FILE", name)
		}
	}
	return nil
}

func fromEnv(flags *pflag.FlagSet, environ []string, from sources) error {
	values := map[string]string{}
	for _, entry := range environ {
		if name, value, ok := strings.Cut(entry, "="); ok && strings.HasPrefix(name, EnvPrefix) {
			values[name] = value
		}
	}
	var failed error
	flags.VisitAll(func(f *pflag.Flag) {
		value, ok := values[EnvName(f.Name)]
		if !ok || Of(f).FlagOnly || from[f.Name] != "" || failed != nil {
			return
		}
		if err := setAll(f, Of(f).Split(value)); err != nil {
			failed = Usagef("environment variable %s: %v", EnvName(f.Name), err)
		}
		from[f.Name] = "environment"
	})
	return failed
}

func setAll(f *pflag.Flag, values []string) error {
	for _, value := range values {
		if err := f.Value.Set(value); err != nil {
			return err
		}
	}
	f.Changed = true
	return nil
}

// checkEnv looks for PAXBENCH_ variables that no command reads. It only warns, because users often do not control their whole
// environment. A variable for a flag of kv is an error, because a write must not run without its condition.
func (a *App) checkEnv(cmd *cobra.Command) error {
	known := knownVariables(cmd.Root())
	isKV := cmd.HasParent() && cmd.Parent().Name() == "kv"
	for _, entry := range slices.Sorted(slices.Values(a.Environ)) {
		name, _, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, EnvPrefix) || slices.Contains(known, name) || serviceVariable.MatchString(entry) {
			continue
		}
		flag := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, EnvPrefix)), "_", "-")
		if isKV && cmd.Flags().Lookup(flag) != nil {
			return Usagef("environment variable %s must be unset: give --%s on the command line", name, flag)
		}
		a.Warnf("environment variable %s is ignored: no such setting%s", name, DidYouMean(name, known))
	}
	return nil
}

// knownVariables returns the variables that any command reads.
func knownVariables(root *cobra.Command) []string {
	known := []string{EnvName("config"), userfile.LimitVariable}
	for _, cmd := range Commands(root) {
		for _, name := range SettingNames(cmd.Flags()) {
			known = append(known, EnvName(name))
		}
	}
	return known
}

// serviceVariable matches the variables that Kubernetes sets for each service in the namespace, and Docker for each linked
// container, if that name starts with "paxbench". A plain _PORT or _NAME could also be a mistyped setting, so there the
// value must be a URL or a container's path.
var serviceVariable = regexp.MustCompile(`^[^=]+_(` +
	`(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_[0-9]+_(TCP|UDP|SCTP)(_\w+)?|ENV_\w+)=|PORT=(tcp|udp|sctp)://|NAME=/)`)

// readsRunConfig lists the commands that accept the output of "run --print-config".
var readsRunConfig = []string{"compare", "failover", "groups", "metastability", "scenario", "search", "sweep"}

// fromFile applies the settings in a YAML file. An unknown key is an error that names its line.
func fromFile(cmd *cobra.Command, path string, from sources) error {
	flags := cmd.Flags()
	var run *pflag.FlagSet // nil unless cmd accepts the settings of run
	if slices.Contains(readsRunConfig, cmd.Name()) {
		runCmd, _, _ := cmd.Root().Find([]string{"run"})
		run = runCmd.Flags()
	}
	return eachPair(path, func(key, line string, value *yaml.Node) error {
		if isDefault(flags, key, line) || run != nil && isDefault(run, key, line) {
			return nil
		}
		if run != nil && from[key] == "" {
			if err := checkRunOutput(cmd, key, value.Value); err != nil {
				return err
			}
		}
		return fromPair(flags, key, value, from)
	})
}

// eachPair calls visit for each setting in a YAML file. It adds the file and the line to an error.
func eachPair(path string, visit func(key, line string, value *yaml.Node) error) error {
	text, err := readConfig(path)
	if err != nil {
		return Usagef("configuration file: %v", err)
	}
	lines := strings.Split(text, "\n")
	pairs, err := parseYAML(text)
	if err != nil {
		if at := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, "\u00a0") }); at >= 0 {
			return Usagef("configuration file %s: line %d has a no-break space, perhaps pasted from a web page; "+
				"replace it with an ordinary space\n%v", path, at+1, err)
		}
		return Usagef("configuration file %s: %v", path, err)
	}
	for pair := range slices.Chunk(pairs, 2) {
		key, value := pair[0], pair[1]
		if err := visit(key.Value, lines[min(key.Line, len(lines))-1], value); err != nil {
			return Usagef("configuration file %s, line %d: %v", path, key.Line, err)
		}
	}
	return nil
}

// checkRunOutput rejects an output setting in a configuration file that suits run but not the given experiment.
func checkRunOutput(cmd *cobra.Command, key, value string) error {
	switch command := cmd.Name(); {
	case key == "format" && value == "go":
		return fmt.Errorf("format: run has the format %s, but %s does not; remove the line, or override it with "+
			"--format (%s)",
			value, command, strings.Join(Lookup(cmd.Flags(), key).Choices, ", "))
	case key == "output" && command == "sweep" && strings.HasSuffix(strings.ToLower(value), ".json"):
		return fmt.Errorf("output: %.80q looks like the record file of a run, but sweep writes to a directory; "+
			"remove the line, or override it with --output DIRECTORY", value)
	}
	return nil
}

// isDefault reports whether line is one that printConfig wrote for a setting left at its default. Such a setting must
// not count as given, because commands choose better values for unset settings and reject some explicit ones. If this
// build has a different default, the line does count as given.
//
// For the commands in readsRunConfig, fromFile also applies this test with the flags of the run command, whose flags
// and defaults differ from theirs.
func isDefault(flags *pflag.FlagSet, key, line string) bool {
	f := flags.Lookup(key)
	return f != nil && !f.Changed && strings.HasPrefix(line, configLine(key, Of(f), "default"))
}

func fromPair(flags *pflag.FlagSet, key string, value *yaml.Node, from sources) error {
	f := flags.Lookup(key)
	if f == nil || Of(f).FlagOnly {
		return fmt.Errorf("unknown setting %.80q%s", key, DidYouMean(key, SettingNames(flags)))
	}
	values, err := valuesOf(value)
	v := Of(f)
	if errors.Is(err, errMapping) && v.Kind == "pairs" {
		return fmt.Errorf("%s: write each pair with '=' instead of ':', as in '- 1-2=20ms'", key)
	}
	if err != nil {
		return fmt.Errorf("%s: %v", key, err)
	}
	switch {
	case len(values) > 1 && v.Join != nil:
		values = []string{v.Join(values)}
	case len(values) > 1 && v.List:
		values = []string{strings.Join(values, ",")}
	case len(values) == 0 && (v.List || v.Join != nil):
		return fmt.Errorf("%s: the list is empty; add an element, or remove the line", key)
	case len(values) != 1 && !v.Repeated():
		return fmt.Errorf("%s: it must be one value", key)
	}
	switch from[f.Name] {
	case "flag", "environment":
		return nil
	case "file":
		return fmt.Errorf("%s: set twice", key)
	}
	from[f.Name] = "file"
	if err := setAll(f, values); err != nil {
		return fmt.Errorf("%s: %v", key, err)
	}
	return nil
}

// errMapping reports that the value of a setting contains a YAML mapping.
var errMapping = errors.New("it must be a value or a list of values")

// valuesOf returns a YAML scalar or list as raw text, so that a flag parses it exactly as it would on the command line.
func valuesOf(n *yaml.Node) ([]string, error) {
	switch {
	case n.Kind == yaml.MappingNode:
		return nil, errMapping
	case n.Kind == yaml.SequenceNode:
		values := []string{}
		for _, item := range n.Content {
			one, err := valuesOf(item)
			if err != nil {
				return nil, err
			}
			values = append(values, one...)
		}
		return values, nil
	case n.Style == 0 && (n.Value == "" || n.Value == "~"): // "null" is the name of a state machine
		return nil, fmt.Errorf("the value is missing; give one, or remove the line")
	case n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		return []string{strings.TrimSpace(n.Value)}, nil
	}
	return []string{n.Value}, nil
}

// HideFlags hides settings that the command chooses itself. The flags still exist, so that a user who passes one gets
// an error that says what to use instead.
func HideFlags(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		flags.Lookup(name).Hidden = true
	}
}

func SettingNames(flags *pflag.FlagSet) []string {
	var names []string
	flags.VisitAll(func(f *pflag.Flag) {
		if !Of(f).FlagOnly && !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}

// printConfig writes the effective settings as a configuration file. A comment on each line gives the source of the
// value.
func printConfig(w io.Writer, flags *pflag.FlagSet, from sources) error {
	for _, name := range SettingNames(flags) {
		if _, err := fmt.Fprintln(w, configLine(name, Lookup(flags, name), cmp.Or(from[name], "default"))); err != nil {
			return err
		}
	}
	return nil
}

// configLine formats one setting as a line of a configuration file.
func configLine(key string, v *Value, origin string) string {
	value := quoteYAML(v.String())
	if v.Repeated() {
		quoted := v.Texts()
		for i := range quoted {
			quoted[i] = quoteYAML(quoted[i])
		}
		value = "[" + strings.Join(quoted, ", ") + "]"
	}
	return fmt.Sprintf("%s: %s # %s", key, value, origin)
}

// quoteYAML quotes value if YAML might otherwise read it back as different text.
func quoteYAML(value string) string {
	switch {
	case plainYAML.MatchString(value) && !strings.EqualFold(value, "null"):
		return value
	case strings.IndexFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }) >= 0:
		return strconv.Quote(value) // YAML's double-quoted strings use the same escapes as Go
	}
	return "'" + strings.ReplaceAll(value, "'", "''") + "'"
}

// plainYAML matches values that need no quotes in YAML.
var plainYAML = regexp.MustCompile(`^[A-Za-z0-9./][A-Za-z0-9./_+-]*$`)
