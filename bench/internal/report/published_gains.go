package report

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// gainsBlock returns the README's list of what each technique gains. Each is shown under a load for which it matters.
func (p *Published) gainsBlock() string {
	var b strings.Builder
	for _, gain := range []struct{ table, without, key, format string }{
		{"gains", "no batching", opsColumn.key, "- **Batching:** 64 callers make %s writes/s, and %s without it.\n"},
		{"gains-open", "no pipelining", p50Column.key,
			"- **Pipelining:** at 500 writes/s, the median write takes %s, and %s without it.\n"},
		{"gains-open", "no group commit", p50Column.key,
			"- **Group commit:** at that rate, the median write takes %s, and %s without it.\n"},
	} {
		fmt.Fprintf(&b, gain.format, p.medianOfRow(gain.table, "all three", gain.key),
			p.medianOfRow(gain.table, gain.without, gain.key))
	}
	return b.String()
}

// medianOfRow returns one figure of the named table as Markdown, without its interval but with any warning.
func (p *Published) medianOfRow(name, label, key string) string {
	_, rows := p.rowsOf(name)
	for i := range rows {
		row := &rows[i]
		if labelOf(row) != label {
			continue
		}
		text := intervalText.ReplaceAllString(row.Cell(key), "")
		if w := warning(row); w != "" {
			text += " (" + w + ")"
		}
		return render.EscapeMarkdown(text)
	}
	return "(not recorded)"
}
