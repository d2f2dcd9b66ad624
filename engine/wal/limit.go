package wal

import "path/filepath"

// LimitSegments makes the log take less of a disk that is nearly full. New segments have at most the given size, and
// only one spare is kept. A size of 0 ends that. Before Replay, a limit removes the spares at once. Afterwards,
// LimitSegments is safe to call from any goroutine.
func (l controls) LimitSegments(bytes int64) {
	if bytes != 0 {
		bytes = max(bytes&^4095, segmentBytesMin)
	}
	// A spare of an earlier size may have been finished since the last call.
	if l.segmentLimit.Swap(bytes) != 0 || bytes != 0 {
		l.spareManager.removeSurplus()
	}
}

// capped returns the size that a new segment gets in place of the given one.
func (l *Log) capped(size int64) int64 {
	if limit := l.segmentLimit.Load(); limit != 0 {
		return min(size, limit)
	}
	return size
}

// limitedSegments replaces Config.HoldMax while the segments are limited.
const limitedSegments = 12

// holdBytes returns the size of the log above which it lists its Holders.
func (l *Log) holdBytes() int64 {
	usual := int64(l.c.HoldMax) * l.c.SegmentBytes
	if limit := l.segmentLimit.Load(); limit != 0 {
		return min(usual, limitedSegments*limit)
	}
	return usual
}

// nextSize returns the size of the segment that follows the active one.
func (l *Log) nextSize() int64 { return l.capped(l.c.after(l.active.size)) }

// keepsSpare reports whether a file of the given size is worth keeping beside the given number of spares.
func (l *Log) keepsSpare(size int64, spares int) bool {
	if l.segmentLimit.Load() != 0 && spares > 0 {
		return false
	}
	return size == l.capped(l.c.SegmentBytes) && spares < l.c.SparesMax
}

// removeSurplus removes the spares that are no longer worth keeping. The next Replay deals with a file that remains.
func (k *spareManager) removeSurplus() {
	for _, name := range k.takeSurplus() {
		_ = k.l.c.FS.Remove(filepath.Join(k.l.c.Dir, name))
	}
}

func (k *spareManager) takeSurplus() (names []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.started && !k.l.c.Foreground { // Replay has yet to list them
		all, _ := k.l.c.FS.List(k.l.c.Dir)
		for _, name := range all {
			if _, ok := parseName(name, sparePrefix); ok {
				names = append(names, name)
			}
		}
		return names
	}
	kept := k.spares[:0]
	for _, s := range k.spares {
		next := s.size == k.asked && len(kept) == 0 && s.size == k.l.capped(s.size)
		if next || k.l.keepsSpare(s.size, len(kept)) {
			kept = append(kept, s)
			continue
		}
		names = append(names, s.name)
		k.l.stats.spare.Add(-1)
		k.l.stats.size.Add(-s.size)
	}
	k.spares = kept
	return names
}
