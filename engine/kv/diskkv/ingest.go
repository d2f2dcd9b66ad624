package diskkv

import (
	"bytes"
	"cmp"
	"errors"
	"iter"

	"github.com/cockroachdb/pebble/sstable"
)

// ingestName is the name under which Pebble reads files.ingesting. No such file exists.
const ingestName = "ingest"

// Ingest builds a table in memory, which Pebble copies into its directory and adds to the last level. Pebble cannot be
// given a file to link instead, because the checksums of a table include the name that Pebble has yet to choose.
func (d *database) Ingest(puts iter.Seq2[[]byte, []byte], size int) error {
	return d.do(func() error {
		d.writing.Lock()
		defer d.writing.Unlock()
		table := tableBuffer{bytes.NewBuffer(make([]byte, 0, size+size/16))}
		o := options(d.files, false).EnsureDefaults()
		w := sstable.NewWriter(table, o.MakeWriterOptions(len(o.Levels)-1, sstable.TableFormatPebblev2))
		for key, value := range puts {
			if isLarge(key, value) {
				value = d.appender.add(value)
			}
			if w.Set(key, value) != nil { // Close returns the error
				break
			}
		}
		err := cmp.Or(d.appender.sync(), w.Close())
		if err == nil {
			d.files.ingesting = table.Bytes()
			err = d.db.Ingest([]string{ingestName})
			d.files.ingesting = nil
		}
		return d.files.report(err)
	})
}

// Link fails, which makes Pebble copy the table that it ingests.
func (*files) Link(_, _ string) error { return errors.ErrUnsupported }

// tableBuffer implements objstorage.Writable.
type tableBuffer struct{ *bytes.Buffer }

func (t tableBuffer) Write(p []byte) error { _, err := t.Buffer.Write(p); return err }
func (tableBuffer) Finish() error          { return nil }
func (tableBuffer) Abort()                 {}
