package main

import (
	"regexp"
	"slices"
	"strings"
)

const (
	messageLines = 25 // lines kept from the start of one message
	messagesMax  = 12 // messages kept
	tailLines    = 20 // lines kept from the end of the log
)

// messageStart matches the first line of a message from t.Error, t.Fatal or t.Log, and of a crash.
var messageStart = regexp.MustCompile(`^( {4,}\S+\.go:\d+: |panic: |fatal error: |WARNING: DATA RACE)`)

// output collects what a test prints, and separates its messages from its log so that a failure can show the
// assertions first. The log is everything else, including what the test writes to t.Output.
type output struct {
	messages []string // the most recent ones
	lines    int      // lines in the message that is being read, or 0 between messages
	crashed  bool     // a panic has begun, so all further lines belong to it
	tail     []string
}

func (o *output) add(line string) {
	switch {
	case !o.crashed && messageStart.MatchString(line):
		if o.messages = append(o.messages, line); len(o.messages) > messagesMax {
			o.messages = slices.Delete(o.messages, 1, 2) // the first message often explains the others
		}
		o.lines, o.crashed = 1, line[0] != ' '
	case o.crashed || o.lines > 0 && strings.HasPrefix(line, "        "):
		if o.lines++; o.lines <= messageLines {
			o.messages[len(o.messages)-1] += line
			return
		}
		fallthrough
	default:
		if !o.crashed && !strings.HasPrefix(line, "        ") {
			o.lines = 0
		}
		if o.tail = append(o.tail, line); len(o.tail) > tailLines {
			o.tail = o.tail[1:]
		}
	}
}

// text returns the messages, followed by the end of the log.
func (o *output) text() string {
	messages, tail := strings.Join(o.messages, ""), strings.Join(o.tail, "")
	if messages != "" && len(o.tail) > 1 {
		return messages + "  end of the log ('go test' shows all of it):\n" + tail
	}
	return messages + tail
}
