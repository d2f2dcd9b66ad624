package transport

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestRefusalIsLoggedOnce lets two refusals begin together and last for minutes. The rate limit must not swallow the
// second, and neither may be repeated until it has ended and come back.
func TestRefusalIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := rateLogger{log: slog.New(slog.NewTextHandler(&log, nil))}
		l.next.Store(monotonic())
		refuse := func(d time.Duration, want int) {
			t.Helper()
			for range d / time.Second {
				l.warnOnce("a", "first")
				l.warnOnce("b", "second")
				time.Sleep(time.Second)
			}
			if strings.Count(log.String(), "first") != want || strings.Count(log.String(), "second") != want {
				t.Fatalf("want each %d times:\n%s", want, &log)
			}
		}
		refuse(2*time.Second, 1)
		refuse(5*time.Minute, 1)
		time.Sleep(time.Minute)
		refuse(2*time.Second, 2)
	})
}
