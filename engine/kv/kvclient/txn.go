package kvclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// ErrTxn is returned for a transaction that cannot be executed as it is written.
var ErrTxn = errors.New("kv: invalid transaction")

// A Txn executes Then if every condition holds, and Else otherwise, all at one moment. Each of the three has at most
// kv.MultiMax elements. With several groups, all keys must belong to the same one; see kv.GroupOf.
type Txn struct {
	If         []kv.Guard
	Then, Else []Op
}

// Op is an operation in a transaction.
type Op struct {
	key string
	cmd []byte
}

// OpGet reads a key.
func OpGet(key string) Op { return Op{key, kv.AppendGet(nil, []byte(key))} }

// OpDelete removes the value of a key.
func OpDelete(key string) Op { return Op{key, kv.AppendDelete(nil, []byte(key))} }

// OpPut sets the value of a key. A ttl of 0 means that the key does not expire.
func OpPut(key string, value []byte, ttl time.Duration) Op {
	if ttl < 0 {
		return Op{key: key} // Txn refuses it
	}
	return Op{key, appendPut(key, value, PutOptions{TTL: ttl})}
}

// TxnResult is the outcome of a transaction.
type TxnResult struct {
	Succeeded bool       // every condition held
	Results   []OpResult // one for each operation that was executed
}

// OpResult is the outcome of an operation. Version is always set, and Value after a get.
type OpResult struct {
	Entry
	// Err is ErrNotFound if a get or delete found no value. It is engine.ErrTooLarge if the answer had no space for the
	// value of a get. A transaction that is repeated with Once returns a long value only if it is unchanged.
	Err error
}

// Txn executes a transaction.
func (c *Client) Txn(ctx context.Context, t Txn) (result TxnResult, err error) {
	var keys []string
	var lists [2][][]byte
	for _, g := range t.If {
		keys = append(keys, string(g.Key))
	}
	for i, ops := range [][]Op{t.Then, t.Else} {
		for _, op := range ops {
			if op.cmd == nil {
				return result, fmt.Errorf("%w: an operation is empty, or has a negative time to live", ErrTxn)
			}
			keys, lists[i] = append(keys, op.key), append(lists[i], op.cmd)
		}
	}
	keys = append(keys, "")[:max(len(keys), 1)]
	for _, key := range keys {
		if _, err := c.groupOf(key); err != nil {
			return result, err
		}
		if a, b := kv.GroupOf([]byte(keys[0]), len(c.groups)), kv.GroupOf([]byte(key), len(c.groups)); a != b {
			return result, fmt.Errorf("%w: %.60q is in group %d and %.60q in group %d, but a transaction covers only one: "+
				"keep both in one value, or use a cluster with one group", ErrTxn, keys[0], a, key, b)
		}
	}
	cmd := kv.AppendMulti(nil, t.If, lists[0], lists[1])
	if _, ok := kv.DecodeCommand(cmd); !ok {
		return result, fmt.Errorf("%w: it may have %d conditions, and as many operations in each branch; each condition "+
			"needs a Kind: kv.GuardVersion if it has a Version, and kv.GuardEquals if it has a Value", ErrTxn, kv.MultiMax)
	}
	g, _ := c.groupOf(keys[0])
	r, err := doWrite(ctx, g, c.id, cmd)
	if err == nil && r.Status != kv.StatusGuard {
		err = statusError(r.Status)
	}
	if err != nil {
		return result, err
	}
	multi, err := kv.DecodeMultiResult(slices.Concat([]byte{byte(r.Status), 0}, r.Value))
	ops := t.Else
	if result.Succeeded = multi.Held; multi.Held {
		ops = t.Then
	}
	for i := 0; i < min(len(ops), len(multi.Results)) && err == nil; i++ {
		r, err = kv.DecodeResult(multi.Results[i])
		one := OpResult{Entry{Key: ops[i].key, Version: r.Version}, statusError(r.Status)}
		if r.Status == kv.StatusTooLarge {
			one.Err = engine.ErrTooLarge
		} else if r.Status == kv.StatusOK && ops[i].isGet() {
			one.Value = r.Value
		}
		result.Results = append(result.Results, one)
	}
	restoreValues(ctx, g, result.Results)
	return result, err
}

func (op Op) isGet() bool { return kv.Op(op.cmd[0]) == kv.OpGet }

// restoreValues fills in the values that a receipt has omitted, up to the limit of one answer.
// A key's version identifies its value.
func restoreValues(ctx context.Context, g group, results []OpResult) {
	left := wire.SessionReplyBytesMax
	for _, r := range results {
		left -= len(r.Value)
	}
	for i, r := range results {
		if !errors.Is(r.Err, engine.ErrTooLarge) {
			continue
		}
		a, _ := get(ctx, g, []byte(r.Key)) // after an error, the version is 0
		if a.Version == r.Version && len(a.Value) <= left {
			results[i].Value, results[i].Err, left = a.Value, nil, left-len(a.Value)
		}
	}
}
