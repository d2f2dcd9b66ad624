package admin

import (
	"strings"
	"testing"
)

// TestPeers checks that peer lists round-trip and that malformed ones are rejected. A misparsed list could make a node
// join the wrong cluster.
func TestPeers(t *testing.T) {
	peers, err := ParsePeers("2=127.0.0.1:7002, 1=localhost:7001")
	if err != nil || len(peers) != 2 || peers[1] != "localhost:7001" {
		t.Fatalf("%v, %v", peers, err)
	}
	if got := FormatPeers(peers); got != "1=localhost:7001,2=127.0.0.1:7002" {
		t.Errorf("printed as %s", got)
	}
	for text, want := range map[string]string{
		"":                       "no '='",
		"1":                      "no '='",
		"0=a:1":                  "from 1",
		"x=a:1":                  "from 1",
		"1=a":                    "host:port",
		"1=a:http":               "must be a number",
		"1=a:70000":              "must be a number",
		"1=a:1,1=b:2":            "twice",
		"1=127.0.0.1:7001,2=b:0": "must be a number",
	} {
		if _, err := ParsePeers(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want %q", text, err, want)
		}
	}
}
