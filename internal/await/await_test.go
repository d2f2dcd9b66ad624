package await

import (
	"errors"
	"io"
	"slices"
	"testing"
)

// TestEach checks that no call waits for another, and that each error has its item's index. The calls here can finish
// only in reverse order.
func TestEach(t *testing.T) {
	want := []error{io.EOF, nil, errors.ErrUnsupported}
	done := []chan struct{}{make(chan struct{}), make(chan struct{}), make(chan struct{}), make(chan struct{})}
	close(done[len(want)])
	got := Each(want, func(i int, err error) error {
		<-done[i+1]
		close(done[i])
		return err
	})
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
