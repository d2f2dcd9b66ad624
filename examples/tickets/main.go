// Command tickets is the program of docs/start.md. Three processes draw unique numbers from a replicated
// counter, which each keeps in a bbolt database. Run it with the arguments 1, 2 and 3.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// store keeps one transaction open from each commit to the next.
type store struct {
	db     *bolt.DB
	bucket *bolt.Bucket
}

var _ engine.DiskStateMachine = (*store)(nil)

func (s *store) Open(dir string) (mark string, err error) {
	if s.db, err = bolt.Open(dir+"/db", 0o600, nil); err != nil {
		return "", err
	}
	if err := s.begin(); err != nil {
		return "", err
	}
	return string(s.bucket.Get([]byte("mark"))), nil
}

func (s *store) begin() error {
	tx, err := s.db.Begin(true)
	if err == nil {
		s.bucket, err = tx.CreateBucketIfNotExists([]byte("tickets"))
	}
	return err
}

func (s *store) Apply(_ wire.Slot, batch wire.Batch, out *engine.Replies) {
	for range batch.All() {
		ticket, err := s.bucket.NextSequence()
		if err != nil {
			out.Fail(err)
			return
		}
		out.Append(fmt.Append(nil, ticket))
	}
}

func (s *store) Commit(mark string) (durable string, err error) {
	if err := s.bucket.Put([]byte("mark"), []byte(mark)); err != nil {
		return "", err
	}
	return mark, errors.Join(s.bucket.Tx().Commit(), s.begin())
}

func (s *store) Query(dst, _ []byte) ([]byte, error) {
	return fmt.Append(dst, s.bucket.Sequence()), nil
}
func (s *store) Snapshot() (engine.Snapshot, error) { return snapshot(s.bucket.Sequence()), nil }
func (s *store) Close() error                       { return errors.Join(s.bucket.Tx().Rollback(), s.db.Close()) }

func (s *store) Restore(src io.Reader) error {
	var last uint64
	_, err := fmt.Fscan(src, &last)
	return errors.Join(err, s.bucket.SetSequence(last))
}

type snapshot uint64

func (s snapshot) Release() {}

func (s snapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := fmt.Fprint(w, uint64(s))
	return int64(n), err
}

func main() {
	id, _ := strconv.Atoi(os.Args[len(os.Args)-1]) // Open refuses an ID that is not a member's
	node, err := engine.Open(engine.Config{
		Node: wire.NodeID(id), Cluster: 7, Dir: fmt.Sprint("data-", id), Unattended: true,
		Members:         map[wire.NodeID]string{1: "127.0.0.1:7001", 2: "127.0.0.1:7002", 3: "127.0.0.1:7003"},
		NewStateMachine: func(wire.GroupID) engine.StateMachine { return &store{} },
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	for ; node.Err() == nil && ctx.Err() == nil; time.Sleep(time.Second) {
		if ticket, err := node.Group(1).Do(ctx, []byte("next")); err == nil {
			fmt.Printf("node %d drew ticket %s\n", id, ticket)
		}
	}
	if err := node.Close(); err != nil {
		log.Fatal(err)
	}
}
