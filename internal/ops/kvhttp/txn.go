package kvhttp

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
)

// pair is the JSON form of a key and a value in a transaction.
type pair struct {
	Key         *string     `json:"key"`
	KeyBase64   base64Bytes `json:"key_base64"`
	Value       *string     `json:"value"`
	ValueBase64 base64Bytes `json:"value_base64"`
}

// decode returns the key, and the value, which is nil if there is none.
func (p pair) decode() (key, value []byte, err error) {
	if (p.Key == nil) == (p.KeyBase64 == nil) || p.Value != nil && p.ValueBase64 != nil {
		return nil, nil, errors.New("give key or key_base64, and at most one of value and value_base64")
	}
	if key, value = p.KeyBase64, p.ValueBase64; p.Key != nil {
		key = []byte(*p.Key)
	}
	if p.Value != nil {
		value = append([]byte{}, *p.Value...)
	}
	return key, value, nil
}

type condition struct {
	pair
	Version *uint64 `json:"version"`
	Exists  *bool   `json:"exists"`
}

func (c condition) decode() (g kv.Guard, err error) {
	switch g.Key, g.Value, err = c.pair.decode(); {
	case err != nil:
	case g.Value != nil && c.Version == nil && c.Exists == nil:
		g.Kind = kv.GuardEquals
	case g.Value != nil || (c.Version == nil) == (c.Exists == nil):
		err = errors.New("a condition has one of version, value and exists")
	case c.Version != nil:
		g.Kind, g.Version = kv.GuardVersion, *c.Version
	case *c.Exists:
		g.Kind = kv.GuardPresent
	default:
		g.Kind = kv.GuardAbsent
	}
	return g, err
}

type step struct {
	pair
	Op  string  `json:"op"`
	TTL *string `json:"ttl"`
}

func (s step) decode() (op kvclient.Op, err error) {
	key, value, err := s.pair.decode()
	var ttl time.Duration
	if err == nil && s.TTL != nil {
		ttl, err = parseTTL(*s.TTL)
	}
	switch plain := value == nil && ttl == 0; {
	case err != nil:
		return op, err
	case s.Op == "put" && value != nil:
		return kvclient.OpPut(string(key), value, ttl), nil
	case s.Op == "get" && plain:
		return kvclient.OpGet(string(key)), nil
	case s.Op == "delete" && plain:
		return kvclient.OpDelete(string(key)), nil
	}
	return op, errors.New(`op must be "put" with a value and perhaps a ttl, or "get" or "delete" with only a key`)
}

// DecodeTxn decodes the JSON form of a transaction, and lists the keys that it gets. Its errors match kvclient.ErrTxn.
func DecodeTxn(p []byte) (t kvclient.Txn, gets []string, err error) {
	var j *struct {
		If         txnList[condition]
		Then, Else txnList[step]
	}
	err = unmarshal(p, &j)
	if err == nil && j == nil {
		err = errNoObject
	}
	if err != nil {
		return t, nil, fmt.Errorf("%w: %v", kvclient.ErrTxn, err)
	}
	steps := func(name string, list []step) (ops []kvclient.Op) {
		for i, s := range list {
			op, bad := s.decode()
			if ops = append(ops, op); bad != nil && err == nil {
				err = fmt.Errorf("%w: %s[%d]: %v", kvclient.ErrTxn, name, i, bad)
			} else if s.Op == "get" {
				key, _, _ := s.pair.decode()
				gets = append(gets, string(key))
			}
		}
		return ops
	}
	for i, c := range j.If {
		g, bad := c.decode()
		if t.If = append(t.If, g); bad != nil {
			return t, nil, fmt.Errorf("%w: if[%d]: %v", kvclient.ErrTxn, i, bad)
		}
	}
	t.Then, t.Else = steps("then", j.Then), steps("else", j.Else)
	return t, gets, err
}

// TxnResult is the JSON form of a transaction's outcome.
type TxnResult struct {
	Succeeded bool       `json:"succeeded"`
	Results   []OpResult `json:"results"`
}

// OpResult is the JSON form of an operation's outcome.
type OpResult struct {
	Entry
	Code string `json:"code,omitempty"` // not_found or too_large
}

// TxnResultOf returns the JSON form of r.
func TxnResultOf(r kvclient.TxnResult) TxnResult {
	j := TxnResult{r.Succeeded, []OpResult{}}
	for _, op := range r.Results {
		one := OpResult{Entry: EntryOf(op.Entry)}
		if op.Value == nil {
			one.Value = nil
		}
		if op.Err != nil {
			one.Code = refusalOf(op.Err).Code
		}
		j.Results = append(j.Results, one)
	}
	return j
}

func (h *Handler) txn(ctx context.Context, r *request) (any, error) {
	t, gets, err := DecodeTxn(r.body)
	if err != nil {
		return nil, err
	}
	client, err := h.writer(r.Header)
	if err != nil {
		return nil, err
	}
	if len(gets) > 0 {
		if err := h.reserveValues(ctx, r, gets); err != nil {
			return nil, err
		}
	}
	result, err := client.Txn(ctx, t)
	if err != nil {
		return nil, err
	}
	p := encode(TxnResultOf(result))
	r.answer.grow(max(int64(len(p))-r.work.bytes-r.answer.bytes, 0)) // it has been executed, so later ones wait instead
	return encoded(p), nil
}
