package experiment

import (
	"regexp"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// remarks collects sentences about combinations, so that a page has each only once.
type remarks []remark

type remark struct {
	key, text string
	about     []string // the names of the combinations; the text is the first one's
	varies    bool     // others have the text with different numbers
}

// quantity matches a number with its unit of time or size, or the numbers of a list of nodes.
var quantity = regexp.MustCompile(`\b[0-9]+(([.,]|, node )[0-9]+)*( ?([nµm]?s|[KMG]?i?B)\b)?`)

func (all *remarks) add(name, text string) { all.addUnder(text, name, text) }

// addSimilar is like add, but sentences that differ only in their numbers count as one.
func (all *remarks) addSimilar(name, text string) {
	all.addUnder(quantity.ReplaceAllString(text, "#"), name, text)
}

func (all *remarks) addUnder(key, name, text string) {
	i := slices.IndexFunc(*all, func(r remark) bool { return r.key == key })
	if i < 0 {
		i = len(*all)
		*all = append(*all, remark{key: key, text: text})
	}
	r := &(*all)[i]
	r.about = append(r.about, name)
	r.varies = r.varies || text != r.text
}

// say adds a line with the given label for each remark. combinations lists every combination on the page.
func (all remarks) say(p *render.Page, label string, combinations []Summary) {
	for _, r := range all {
		names := distinct(r.about)
		switch who := shortNames(names, combinations); {
		case who == "":
			p.Say(label, "%s", r.text)
		case !r.varies:
			p.Say(label, "%s: %s", who, r.text)
		case len(names) == 1:
			p.Say(label, "%s: %s (and %d more like it)", who, r.text, len(r.about)-1)
		case len(r.about) > len(names):
			p.Say(label, "%s: %s (numbers from %s, and %d more like it)", who, r.text, names[0], len(r.about)-1)
		default:
			p.Say(label, "%s: %s (numbers from %s)", who, r.text, names[0])
		}
	}
}

// shortNames lists the named combinations. A setting such as nodes=3 stands for all combinations that have it.
func shortNames(names []string, all []Summary) string {
	if len(names) == 1 {
		return names[0]
	}
	if len(names) == len(all) {
		return "all combinations"
	}
	var named []Summary
	elsewhere := map[Setting]bool{}
	for _, s := range all {
		if slices.Contains(names, s.Name()) {
			named = append(named, s)
			continue
		}
		for _, setting := range s.Settings {
			elsewhere[setting] = true
		}
	}
	var short []string
	for _, s := range named {
		if i := slices.IndexFunc(s.Settings, func(v Setting) bool { return !elsewhere[v] }); i >= 0 {
			s.Settings = s.Settings[i : i+1]
		}
		short = append(short, s.Name())
	}
	return strings.Join(distinct(short), ", ")
}

// distinct returns the different texts in the order of their first appearance.
func distinct(texts []string) (all []string) {
	seen := map[string]bool{}
	for _, text := range texts {
		if !seen[text] {
			seen[text] = true
			all = append(all, text)
		}
	}
	return all
}
