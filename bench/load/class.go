package load

import hdrhistogram "github.com/HdrHistogram/hdrhistogram-go"

// Class selects some of a load's operations.
type Class struct {
	Name  string // see workload.Op; "read" or "write" for an operation without one
	Place int    // the node beside which the client was placed, or 0
}

// Classes holds the response times of the measured operations that have a name or a place.
type Classes map[Class]*hdrhistogram.Histogram

// classesMax limits the classes of a process, because each histogram takes about 184 KB.
const classesMax = 128

func (all Classes) of(c Class) *hdrhistogram.Histogram {
	if h := all[c]; h != nil {
		return h
	}
	return all[all.admit(c)]
}

// admit returns the class that counts c's operations, and adds it if it is new.
func (all Classes) admit(c Class) Class {
	if all[c] == nil && len(all) >= classesMax {
		c.Name = "other"
	}
	if all[c] == nil {
		all[c] = NewHistogram()
	}
	return c
}

func (all Classes) pack() map[Class]Packed {
	packed := map[Class]Packed{}
	for c, h := range all {
		packed[c] = Pack(h)
	}
	return packed
}

// Place returns the node beside which a client is placed, or 0.
func (c *Config) Place(client int) int {
	if len(c.Places) == 0 {
		return 0
	}
	return c.Places[client%len(c.Places)]
}

// recordClasses adds a submission that has ended to its classes. The caller holds ledgerMu, unless the workers have
// returned.
func (r *run) recordClasses(f *submission, acked bool) {
	place := r.config.Place(f.driver.number)
	if place == 0 && r.workload == nil {
		return
	}
	from, kinds := f.firstMeasured(r.measure.Load()), f.readCursor()
	for i := range f.count {
		c, due := Class{"write", place}, f.sent
		if kinds.isRead(uint32(i)) {
			c.Name = "read"
		}
		named := r.workload != nil && f.operations[i].Name != ""
		if named {
			c.Name = f.operations[i].Name
		}
		if r.open {
			due = f.intended[i]
		}
		switch {
		case i < from || !named && place == 0:
		case acked:
			put(r.classes.of(c), f.done-due, 1)
		default:
			r.failedByClass[r.classes.admit(c)]++
		}
	}
}
