package admin

import (
	"errors"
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

// TestAddDomain checks that only the names in the domain's own service are completed, and that a malformed domain is
// rejected. Otherwise, an address would no longer resolve.
func TestAddDomain(t *testing.T) {
	const others = "2=a.db.ns.svc:1,3=a.:1,4=127.0.0.1:1,5=[::1]:1,6=:1,7=localhost:1,8=db1.internal:1,9=db.other:1,10=db:1"
	peers, err := ParsePeers("1=a-1.db:1," + others)
	err = errors.Join(err, AddDomain(peers, ""), AddDomain(peers, "db.ns.svc"))
	for _, bad := range []string{"db", ".db.svc", "db..svc", "db.$(POD_NAMESPACE).svc", "db.svc:7001", "db.ns svc"} {
		if AddDomain(peers, bad) == nil {
			t.Errorf("the domain %q is accepted", bad)
		}
	}
	if got := FormatPeers(peers); err != nil || got != "1=a-1.db.ns.svc:1,"+others {
		t.Errorf("%s, %v", got, err)
	}
}
