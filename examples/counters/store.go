package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// store is an engine.DiskStateMachine. All commands between two calls to Commit share one transaction.
type store struct {
	dir                     string
	db                      *bolt.DB
	tx                      *bolt.Tx
	counts, deadlines, meta *bolt.Bucket
	now                     time.Time // the same on every replica
}

var _, _ = engine.DiskStateMachine(&store{}), engine.Clocked(&store{}) // the compiler checks the signatures

func (s *store) Open(dir string) (mark string, err error) {
	db, err := bolt.Open(dir+"/db", 0o600, &bolt.Options{InitialMmapSize: 1 << 30})
	if err != nil {
		return "", err
	}
	s.dir, s.db = dir, db
	if err = s.begin(); err == nil {
		mark = string(s.meta.Get([]byte("mark")))
	}
	return mark, err
}

func (s *store) begin() (err error) {
	s.tx, err = s.db.Begin(true)
	for name, b := range map[string]**bolt.Bucket{"counts": &s.counts, "deadlines": &s.deadlines, "meta": &s.meta} {
		if err == nil {
			*b, err = s.tx.CreateBucketIfNotExists([]byte(name))
		}
	}
	return err
}

func (s *store) Commit(mark string) (durable string, err error) {
	if err := s.meta.Put([]byte("mark"), []byte(mark)); err != nil {
		return "", err
	}
	return mark, errors.Join(s.tx.Commit(), s.begin())
}

func (s *store) Close() error                          { return errors.Join(s.tx.Rollback(), s.db.Close()) }
func (s *store) SetTime(now time.Time)                 { s.now = now }
func (s *store) Query(dst, key []byte) ([]byte, error) { return fmt.Append(dst, s.count(key)), nil }

func (s *store) Apply(_ wire.Slot, batch wire.Batch, out *engine.Replies) {
	for cmd := range batch.All() {
		result, err := s.execute(strings.SplitN(string(cmd), " ", 3))
		if err != nil {
			out.Fail(err) // the disk has failed, so stop the node
			return
		}
		out.Append(result)
	}
}

// execute runs "add TTL KEY" or "expire". The result of an invalid command is empty.
func (s *store) execute(words []string) (result []byte, err error) {
	deadline := func(ttl time.Duration) []byte {
		return binary.BigEndian.AppendUint64(nil, uint64(s.now.Add(ttl).Unix()))
	}
	if words[0] == "expire" {
		c := s.deadlines.Cursor()
		for k, _ := c.First(); k != nil && string(k) < string(deadline(0)) && err == nil; k, _ = c.Seek(k) {
			err = errors.Join(s.counts.Delete(k[8:]), c.Delete())
		}
		return nil, err
	}
	if len(words) < 3 || words[2] == "" || len(words[2]) > 1000 {
		return nil, nil
	}
	ttl, invalid := time.ParseDuration(words[1])
	if invalid != nil || ttl < 0 {
		return nil, nil
	}
	n := s.count([]byte(words[2])) + 1
	if result = strconv.AppendInt(nil, n, 10); n == 1 {
		err = s.deadlines.Put(append(deadline(ttl), words[2]...), nil)
	}
	return result, errors.Join(err, s.counts.Put([]byte(words[2]), result))
}

func (s *store) count(key []byte) int64 {
	n, _ := strconv.ParseInt(string(s.counts.Get(key)), 10, 64) // a missing counter is 0
	return n
}

// Snapshot returns a read transaction, whose WriteTo copies the database file.
func (s *store) Snapshot() (engine.Snapshot, error) {
	tx, err := s.db.Begin(false)
	return snapshot{tx}, err
}

type snapshot struct{ *bolt.Tx }

func (s snapshot) Release() { _ = s.Rollback() }

func (s *store) Restore(src io.Reader) error {
	f, err := os.Create(s.dir + "/new")
	if err != nil {
		return err
	}
	_, err = io.Copy(f, src)
	if err := errors.Join(err, f.Sync(), f.Close(), s.Close()); err != nil {
		return err
	}
	if err = os.Rename(f.Name(), s.dir+"/db"); err == nil {
		_, err = s.Open(s.dir)
	}
	return err
}
