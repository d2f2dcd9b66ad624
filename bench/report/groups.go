package report

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/internal/bounded"
	"github.com/paxbench/paxbench/internal/plaintext"
)

// groupsFile is the name of the record that `make groups` writes.
const groupsFile = "groups.json"

// ReadGroups reads groups.json from a directory of records. It returns nil if the file does not exist.
func ReadGroups(dir fs.FS) (*experiment.GroupsRecord, error) {
	text, err := bounded.ReadFS(dir, groupsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("report: %w", err)
	}
	r, err := experiment.Decode(text)
	groups, ok := r.(*experiment.GroupsRecord)
	if err == nil && !ok {
		err = errors.New("the file was not written by 'paxbench groups'")
	}
	if err != nil {
		return nil, fmt.Errorf("report: %s: %w", groupsFile, err)
	}
	return groups, nil
}

// groupsSection writes the section of BENCHMARKS.md on the cost of running many groups.
func groupsSection(b *strings.Builder, r *experiment.GroupsRecord, where string) {
	if r == nil || len(r.Rows) == 0 {
		return
	}
	page := r.Page()
	fmt.Fprintf(b, "## What does it cost to run many groups on the same nodes?\n\n"+
		"`serve --groups` shards the keys over several groups, each with its own log. "+
		"`make groups` recorded [these results](%s/%s).\n\n%s\n", plaintext.Path(where), groupsFile,
		page.Parts[0].Table.Markdown())
	for _, l := range page.Setup {
		fmt.Fprintf(b, "- %s: %s\n", l.Name, table.Escape(l.Text))
	}
	for _, note := range r.Notes() {
		fmt.Fprintf(b, "- %s.\n", table.Escape(note))
	}
	b.WriteString("\n")
}
