package userfile

import (
	"strings"
	"testing"
)

// TestText checks that a file in another encoding is either converted correctly or rejected. Misread text could become
// a wrong directory name or an unknown setting.
func TestText(t *testing.T) {
	const want = "data-dir: é\n"
	for name, raw := range map[string]string{
		"UTF-8":                   want,
		"UTF-8 with a mark":       "\xef\xbb\xbf" + want,
		"UTF-16, little endian":   "\xff\xfed\x00a\x00t\x00a\x00-\x00d\x00i\x00r\x00:\x00 \x00\xe9\x00\n\x00",
		"UTF-16, big endian":      "\xfe\xff\x00d\x00a\x00t\x00a\x00-\x00d\x00i\x00r\x00:\x00 \x00\xe9\x00\n",
		"Windows-1252":            "nodes: 3\ndata-dir: \xe9\n",
		"nothing":                 "",
		"a mark and nothing more": "\xef\xbb\xbf",
	} {
		text, err := Text([]byte(raw))
		refused := map[string]string{"Windows-1252": "line 2 is not UTF-8"}[name]
		empty := name == "nothing" || name == "a mark and nothing more"
		switch {
		case refused != "":
			if err == nil || !strings.Contains(err.Error(), refused) {
				t.Errorf("%s: %q, %v", name, text, err)
			}
		case err != nil || string(text) != want && !(empty && len(text) == 0):
			t.Errorf("%s: %q, %v", name, text, err)
		}
	}
}
