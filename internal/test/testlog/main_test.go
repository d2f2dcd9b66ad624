package main

import (
	"strings"
	"testing"
	"time"
)

// TestReport checks that progress lines appear, and that every kind of failure is shown at once and again at the end:
// a failed test, a test whose process died, and a package that does not compile.
func TestReport(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	lines, tick := make(chan string), make(chan time.Time)
	go func() {
		send := func(text string) {
			for line := range strings.Lines(text) {
				lines <- strings.TrimSuffix(line, "\n")
			}
		}
		tick <- time.Now()
		tick <- time.Now().Add(time.Minute)
		send(`go: downloading example.org/x v1.0.0
{"ImportPath":"a.org/b/m/bad","Action":"build-output","Output":"bad.go:3: undefined: x\n"}
{"ImportPath":"a.org/b/m/bad","Action":"build-fail"}
{"Action":"start","Package":"a.org/b/m/bad"}
{"Action":"output","Package":"a.org/b/m/bad","Output":"FAIL\ta.org/b/m/bad [build failed]\n"}
{"Action":"fail","Package":"a.org/b/m/bad","Elapsed":0,"FailedBuild":"a.org/b/m/bad"}
{"Action":"start","Package":"a.org/b/m/one/two"}
{"Action":"run","Package":"a.org/b/m/one/two","Test":"TestWaits"}
{"Action":"pause","Package":"a.org/b/m/one/two","Test":"TestWaits"}
{"Action":"run","Package":"a.org/b/m/one/two","Test":"TestWrong"}
{"Action":"run","Package":"a.org/b/m/one/two","Test":"TestWrong/sub"}
{"Action":"output","Package":"a.org/b/m/one/two","Test":"TestWrong/sub","Output":"=== RUN   TestWrong/sub\n"}
{"Action":"output","Package":"a.org/b/m/one/two","Test":"TestWrong/sub","Output":"    x_test.go:9: 1, want 2\n"}
{"Action":"fail","Package":"a.org/b/m/one/two","Test":"TestWrong/sub","Elapsed":0}
`)
		tick <- time.Now().Add(time.Minute)
		send(`{"Action":"fail","Package":"a.org/b/m/one/two","Test":"TestWrong","Elapsed":0}
{"Action":"cont","Package":"a.org/b/m/one/two","Test":"TestWaits"}
{"Action":"output","Package":"a.org/b/m/one/two","Test":"TestWaits","Output":"panic: oh\n"}
{"Action":"output","Package":"a.org/b/m/one/two","Output":"FAIL\ta.org/b/m/one/two\t0.1s\n"}
{"Action":"fail","Package":"a.org/b/m/one/two","Elapsed":0.1}
{"Action":"run","Package":"a.org/b/m","Test":"TestRight"}
{"Action":"output","Package":"a.org/b/m","Test":"TestRight","Output":"nobody reads this\n"}
{"Action":"pass","Package":"a.org/b/m","Test":"TestRight","Elapsed":0}
{"Action":"output","Package":"a.org/b/m","Output":"ok  \ta.org/b/m\t0.1s\n"}
{"Action":"pass","Package":"a.org/b/m","Elapsed":0.1}
`)
		close(lines)
	}()
	r.follow(lines, tick)
	want := `... 60 s, 0 packages passed; running: the compiler
go: downloading example.org/x v1.0.0
bad.go:3: undefined: x
FAIL	a.org/b/m/bad [build failed]
... 60 s, 0 packages passed; running: one/two TestWrong (60 s)

a.org/b/m/one/two TestWrong
    x_test.go:9: 1, want 2

FAIL	a.org/b/m/one/two	0.1s

a.org/b/m/one/two TestWaits
panic: oh

ok  	a.org/b/m	0.1s

==== what failed, again ====

a.org/b/m/bad
bad.go:3: undefined: x

a.org/b/m/one/two TestWrong
    x_test.go:9: 1, want 2

a.org/b/m/one/two TestWaits
panic: oh

1 packages passed, 2 failed; 1 tests passed, 2 failed
  a.org/b/m/bad 
  a.org/b/m/one/two TestWrong TestWaits
`
	if got := out.String(); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

// TestRates checks that a stress run counts each test's failures, including a crash, and that it counts neither
// subtests, skips nor the tests that were waiting for their turn at the crash.
func TestRates(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	r.stress = 1
	for step := range strings.SplitSeq("pass A,pass B,fail A/sub,fail A,pass B,pass A,skip B,pass A,"+
		"pause B,run C,fail ", ",") {
		action, test, _ := strings.Cut(step, " ")
		r.take(&event{Action: action, Package: "p", Test: test})
	}
	r.end()
	if want := "  0.0%  0/2  p B\n 25.0%  1/4  p A\n100.0%  1/1  p C\n"; !strings.Contains(out.String(), want) {
		t.Errorf("got:\n%s\nwant:\n%s", &out, want)
	}
}

// TestAssertionComesFirst checks that hundreds of log lines, before and after it, do not hide an assertion.
func TestAssertionComesFirst(t *testing.T) {
	const assertion, logLine = "    x_test.go:9: got 1\n        want 2\n", "    level=INFO msg=leading\n"
	var o output
	for line := range strings.Lines(strings.Repeat(logLine, 300) + assertion + strings.Repeat(logLine, 300)) {
		o.add(line)
	}
	if got := o.text(); !strings.HasPrefix(got, assertion) || strings.Count(got, logLine) != tailLines {
		t.Errorf("got:\n%s", got)
	}
}
