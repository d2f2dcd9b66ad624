package serve

import (
	"net"
	"testing"
)

// A refused connection closes only after its reply is written. Other connections can use its share before that.
func TestRefusedConnectionStopsCounting(t *testing.T) {
	b := receiveBuffers{limit: 10, growth: map[net.Conn]int64{}}
	refused, other := &net.TCPConn{}, &net.TCPConn{}
	if !b.tryKeep(refused, 6) || b.tryKeep(refused, 11) {
		t.Fatal("a growth of 6 must fit the limit of 10, and 11 must not")
	}
	if !b.tryKeep(other, 10) {
		t.Fatal("the refused connection still counts")
	}
	b.forget(refused)
	if b.total != 10 {
		t.Fatalf("the total is %d after the refused connection closed, want 10", b.total)
	}
}
