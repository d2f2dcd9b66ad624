package main

import (
	"fmt"
	"strings"
)

func tableCommand(args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("%w: table needs a record", errUsage)
	}
	var records []*record
	for _, path := range args {
		r, err := readRecord(path)
		if err != nil {
			return err
		}
		records = append(records, r)
	}
	fmt.Print(tables(records))
	return nil
}

// tables renders the records as Markdown. It adds begin and end markers so that a generator can replace the section
// later.
func tables(records []*record) string {
	var out strings.Builder
	out.WriteString("<!-- peers:begin -->\n")
	for _, r := range records {
		out.WriteString(r.Markdown())
	}
	out.WriteString("<!-- peers:end -->\n")
	return out.String()
}
