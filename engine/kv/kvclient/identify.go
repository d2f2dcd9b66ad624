package kvclient

import (
	"context"
	"errors"
	"sync"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

var errOtherMachine = errors.New("kvclient: this cluster runs another state machine than the key-value store, and no " +
	"command was sent to it: check the addresses and the cluster ID")

// checkStore returns an error unless the cluster runs the key-value store. Another state machine would execute our
// commands as its own, and need not have a name. It may answer or reject any query, so only well-formed answers, together
// with the rejection of a malformed query, show the store.
func checkStore(ctx context.Context, c *client.Client) error {
	var (
		digest, value, malformed struct {
			answer []byte
			err    error
		}
		asking sync.WaitGroup // so that the queries share a round trip
	)
	asking.Go(func() { digest.answer, digest.err = c.Query(ctx, kv.AppendQueryDigest(nil), wire.QueryStale) })
	asking.Go(func() { value.answer, value.err = c.Query(ctx, kv.AppendQueryGet(nil, nil), wire.QueryStale) })
	_, malformed.err = c.Query(ctx, append(kv.AppendQueryDigest(nil), 0), wire.QueryStale)
	asking.Wait()
	for _, err := range []error{digest.err, value.err, malformed.err} {
		if err != nil && !errors.Is(err, client.ErrInvalid) {
			return err
		}
	}
	_, badDigest := kv.DecodeDigest(digest.answer)
	_, badValue := kv.DecodeGetAnswer(value.answer)
	if badDigest != nil || badValue != nil || malformed.err == nil {
		return errOtherMachine
	}
	return nil
}
