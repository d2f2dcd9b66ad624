package kv

import (
	"testing"
	"testing/synctest"
	"time"
)

// The feeds of closed watches must make room for a new watch before it gives up.
func TestClosedWatchesMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fs feeds
		for i := range feedsMax {
			fs.open([]byte{byte(i >> 8), byte(i)}, 1)
		}
		time.Sleep(5 * time.Second)
		if fs.open([]byte("new"), 1) == nil {
			t.Error("the watch was refused")
		}
	})
}
