package diskkv

import "github.com/cockroachdb/pebble"

// filterBits is the size of a table's Bloom filter, for each key.
const filterBits = 10

// wholeKeys is Pebble's default order, with the Split that SeekPrefixGE needs. Filters hold whole keys with or without it.
var wholeKeys = func() *pebble.Comparer {
	c := *pebble.DefaultComparer
	c.Split = func(key []byte) int { return len(key) }
	return &c
}()

// lookups chooses between two ways to read a key. Pebble's Get stops at the first level that has the key, but ignores the
// filters of the last level, so an absent key costs a block. An iterator uses all filters, but searches every level. New keys
// tend to come in runs, so the iterator serves the lookup that follows an absent key.
type lookups struct {
	filtered bool             // a batch is running, and the filters fit into the cache
	absent   bool             // the last lookup found nothing
	iterator *pebble.Iterator // nil until the batch needs it
}

func (d *database) BeginBatch(records uint64) {
	// A filter that is not cached takes far longer to read than the block that it saves.
	share := d.memory.blocks.MaxSize() / max(d.memory.buffers.Stores.Load(), 1)
	d.lookups.filtered = records*filterBits/8 <= uint64(share/4)
}

func (d *database) EndBatch() {
	d.lookups.filtered = false
	if it := d.lookups.iterator; it != nil {
		d.lookups.iterator = nil
		d.call(func() { _ = d.files.reportRead(it.Close()) })
	}
}

func (d *database) Get(dst, key []byte) (value []byte, err error) {
	switch {
	case !d.lookups.filtered || !d.lookups.absent:
		value, err = d.reader(d.db).Get(dst, key)
	case d.inBubble:
		value, err = d.seekOutside(dst, key)
	default:
		value, err = d.seek(dst, key)
	}
	d.lookups.absent = len(value) == len(dst)
	return value, err
}

// seek is Get with the batch's iterator.
func (d *database) seek(dst, key []byte) ([]byte, error) {
	if d.lookups.iterator == nil {
		d.lookups.iterator, _ = d.db.NewIter(&pebble.IterOptions{UseL6Filters: true}) // its error is always nil
	}
	it := d.lookups.iterator
	if it.SeekPrefixGE(key) {
		dst = append(dst, it.Value()...)
	}
	return dst, failed(d.files.reportRead(it.Error()))
}

// seekOutside is apart from Get because it allocates.
func (d *database) seekOutside(dst, key []byte) (_ []byte, err error) {
	d.call(func() { dst, err = d.seek(dst, key) })
	return dst, err
}
